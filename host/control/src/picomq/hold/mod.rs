//! Operator holds, which stop Aedile from deleting an object or a stream's data.
//!
//! Each hold is a key under [`PREFIX`] in the replicated key-value map. It applies until an
//! operator removes the key, or the leader does so on expiry. Checking a delete therefore
//! needs only a view and no clock, and several operators can hold the same target
//! independently. PicoMQ's own cleaner ignores holds.
//!
//! # Key layout
//! - `object/<id>/…` protects the object and its parts.
//! - `stream/<id>/…` protects every object that contains data from the stream.
//!
//! A hold applies even if its value cannot be parsed.

mod index;
pub(crate) mod lost;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use aedile_clock::SharedClock;
use aedile_log::Log;
use aedile_state::{Command, ObjectId, Operation, Registry, State, StreamId};
use serde::{Deserialize, Serialize};

pub use self::index::HoldIndex;
pub use self::lost::LostHolds;
use crate::ControlError;
use crate::keys::confirm::write_keys;
use crate::model::entropy::nonce;
use crate::model::spelling::nearest;

/// The key prefix of holds.
pub const PREFIX: &str = "aedile/hold/";
/// The format version of stored values.
const VERSION: u32 = 1;

/// The target of a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "kind", content = "id", rename_all = "kebab-case")]
pub enum Target {
    /// One object.
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    Object(#[serde(serialize_with = "number")] ObjectId),
    /// Every object that contains data from a stream.
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    Stream(#[serde(serialize_with = "number_of_stream")] StreamId),
}

fn number<S: serde::Serializer>(id: &ObjectId, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(id.0)
}

fn number_of_stream<S: serde::Serializer>(id: &StreamId, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64(id.0)
}

impl Target {
    fn prefix(self) -> String {
        match self {
            Self::Object(id) => format!("{PREFIX}object/{id}/"),
            Self::Stream(id) => format!("{PREFIX}stream/{id}/"),
        }
    }

    /// Parses a target, which may also be a stream name: `stream:/orders`. A topic
    /// gives one target for each partition.
    ///
    /// # Errors
    /// Fails if the syntax is invalid or no stream has that name.
    pub fn resolve(text: &str, state: &State) -> Result<Vec<Self>, String> {
        let error = match text.parse() {
            Ok(target) => return Ok(vec![target]),
            Err(error) => error,
        };
        let name = match text.strip_prefix("stream:") {
            Some(name) if !name.is_empty() => name,
            None if text.starts_with('/') => text,
            _ => return Err(error),
        };
        let registry = Registry::of(state);
        let streams = registry.streams(name);
        if streams.is_empty() {
            let hint = registry
                .problem()
                .unwrap_or("a deleted stream has only its id, as in stream:7");
            return Err(format!(
                "no stream is named `{}`: {hint}",
                name.escape_debug()
            ));
        }
        Ok(streams.into_iter().map(Self::Stream).collect())
    }

    /// The stream's name; `None` for an object or an unnamed stream.
    pub fn name(self, registry: &Registry) -> Option<&str> {
        match self {
            Self::Stream(id) => registry.name(id),
            Self::Object(_) => None,
        }
    }

    /// A display label, such as `stream 7 (/orders)`.
    pub fn label(self, registry: &Registry) -> String {
        match self.name(registry) {
            Some(name) => format!("{self} ({})", name.escape_debug()),
            None => self.to_string(),
        }
    }

    /// Checks that the target can be held. An object need not be in the catalog: it may be an
    /// orphan, a composite's part or a noncurrent version.
    ///
    /// # Errors
    /// Fails if the id has not been allocated.
    pub fn check(self, state: &State) -> Result<(), String> {
        match self {
            Self::Object(id) if id >= state.next_object_id() => Err(format!(
                "no object has had the id {id} yet; the next id is {}",
                state.next_object_id()
            )),
            Self::Stream(id) if id >= state.next_stream_id() => Err(format!(
                "stream {id} does not exist yet; the next id is {}",
                state.next_stream_id()
            )),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(id) => write!(f, "object {id}"),
            Self::Stream(id) => write!(f, "stream {id}"),
        }
    }
}

impl FromStr for Target {
    type Err = String;

    /// `46` or `object:46`, or `stream:7`.
    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, id) = text.split_once(':').unwrap_or(("object", text));
        let shown = text.escape_debug();
        let wanted = "expected an object id such as 46, or a stream such as stream:7";
        let Ok(id) = id.parse() else {
            return Err(format!(
                "`{shown}` is neither an object nor a stream: {wanted}"
            ));
        };
        match kind {
            "object" => Ok(Self::Object(ObjectId(id))),
            "stream" => Ok(Self::Stream(StreamId(id))),
            _ => {
                let near = nearest(kind, ["object", "stream"]);
                Err(match near {
                    Some(near) => format!("`{shown}`: did you mean `{near}:{id}`?"),
                    None => format!("`{shown}` is neither an object nor a stream: {wanted}"),
                })
            }
        }
    }
}

/// A hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Hold {
    /// The hold's key in the key-value map.
    pub key: String,
    /// The protected object or stream.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub target: Target,
    /// Who placed the hold; empty if the value cannot be parsed.
    pub who: String,
    /// The reason for the hold; may be empty.
    pub why: String,
    /// The creation time, in Unix milliseconds by the database clock.
    pub since: i64,
    /// The expiry time in Unix milliseconds, if the hold expires.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub until: Option<i64>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredHold {
    v: u32,
    who: String,
    why: String,
    at_ms: i64,
    until_ms: Option<i64>,
}

impl Hold {
    fn read(key: &str, value: &[u8]) -> Option<Self> {
        let (kind, rest) = key.strip_prefix(PREFIX)?.split_once('/')?;
        let id = rest.split('/').next()?.parse().ok()?;
        let target = match kind {
            "object" => Target::Object(ObjectId(id)),
            "stream" => Target::Stream(StreamId(id)),
            _ => return None,
        };
        let form = serde_json::from_slice(value).ok();
        let form: StoredHold = form
            .filter(|form: &StoredHold| form.v == VERSION)
            .unwrap_or_default();
        Some(Self {
            key: key.to_owned(),
            target,
            who: form.who,
            why: form.why,
            since: form.at_ms,
            until: form.until_ms,
        })
    }

    /// A message confirming this hold's release. Other holds on the target may remain.
    pub fn released(&self) -> String {
        let why = match self.why.as_str() {
            "" => String::new(),
            why => format!(" (\"{why}\")"),
        };
        format!("{} no longer holds {}{why}", self.holder(), self.target)
    }

    fn holder(&self) -> &str {
        match self.who.as_str() {
            "" => "somebody",
            who => who,
        }
    }

    /// A message naming the hold's target, owner and reason.
    pub fn reason(&self) -> String {
        let who = self.holder();
        let why = match self.why.as_str() {
            "" => String::new(),
            why => format!(": {why}"),
        };
        format!("{} is held by {who}{why}", self.target)
    }
}

/// Returns all holds, sorted by target and then by creation time.
pub fn holds(state: &State) -> Vec<Hold> {
    let mut holds: Vec<Hold> = state
        .kv_scan(PREFIX, None)
        .filter_map(|(key, value)| Hold::read(key, value))
        .collect();
    holds.sort_by(|one, other| (one.target, &one.key).cmp(&(other.target, &other.key)));
    holds
}

/// Whether any hold is in force.
pub fn any(state: &State) -> bool {
    state.kv_scan(PREFIX, None).next().is_some()
}

/// The holds of all these targets.
///
/// # Errors
/// None of them is held; see [`of`].
pub fn of_all(state: &State, targets: &[Target]) -> Result<Vec<Hold>, String> {
    let mut found = holds(state);
    found.retain(|hold| targets.contains(&hold.target));
    match targets.first() {
        Some(&target) if found.is_empty() => of(state, target),
        _ => Ok(found),
    }
}

/// The reason for a hold on `target`, if there is one.
pub fn held(state: &State, target: Target) -> Option<String> {
    // Fast path: there are usually no holds.
    state.kv_scan(PREFIX, None).next()?;
    let prefix = target.prefix();
    let (key, value) = state.kv_scan(&prefix, None).next()?;
    Some(Hold::read(key, value)?.reason())
}

/// A view's holds, indexed by target.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    /// The held objects, each with the reason.
    pub objects: BTreeMap<ObjectId, String>,
    /// The held streams, each with the reason.
    pub streams: Arc<BTreeMap<StreamId, String>>,
}

impl Holds {
    /// Reads the holds in `state`.
    pub fn of(state: &State) -> Self {
        let mut objects = BTreeMap::new();
        let mut streams = BTreeMap::new();
        for hold in holds(state) {
            let reason = hold.reason();
            match hold.target {
                Target::Object(id) => objects.entry(id).or_insert(reason),
                Target::Stream(id) => streams.entry(id).or_insert(reason),
            };
        }
        let streams = Arc::new(streams);
        Self { objects, streams }
    }

    /// The marked objects that are held directly, with the reasons.
    pub fn marked(&self, state: &State) -> Vec<(ObjectId, Operation, String)> {
        let marked = self.objects.iter().filter_map(|(&id, reason)| {
            let (_, operation) = state.mark(id)?;
            Some((id, operation, reason.clone()))
        });
        marked
            .filter(|(_, operation, _)| *operation != Operation::KeepData)
            .collect()
    }

    /// Whether nothing is held.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.streams.is_empty()
    }
}

/// Places a hold and returns its creation time in Unix milliseconds.
///
/// # Errors
/// Fails if the log does not confirm the write.
pub async fn add(
    log: &Log,
    clock: &SharedClock,
    target: Target,
    (who, why): (&str, &str),
    until: Option<i64>,
) -> Result<i64, ControlError> {
    let at = log.database_now().await?.0;
    let (key, value) = entry(target, (who, why), (at, until), nonce(clock));
    let put = Command::PutKvIfAbsent { key, value };
    write_keys(log, vec![put]).await?;
    Ok(at)
}

/// The key and value of a hold that lasts from `at` to `until`.
pub fn entry(
    target: Target,
    (who, why): (&str, &str),
    (at, until): (i64, Option<i64>),
    nonce: u64,
) -> (String, Vec<u8>) {
    let form = StoredHold {
        v: VERSION,
        who: who.to_owned(),
        why: why.to_owned(),
        at_ms: at,
        until_ms: until,
    };
    let key = format!("{}{:020}-{nonce:016x}", target.prefix(), at.max(0));
    (key, serde_json::to_vec(&form).unwrap_or_default())
}

/// Releases these holds.
///
/// # Errors
/// Fails if the log does not confirm the write.
pub async fn remove(log: &Log, holds: &[Hold]) -> Result<(), ControlError> {
    write_keys(log, holds.iter().map(release).collect()).await
}

/// The command that ends a hold.
pub fn release(hold: &Hold) -> Command {
    Command::DeleteKv {
        key: hold.key.clone(),
    }
}

/// Returns the holds on `target`.
///
/// # Errors
/// Fails if there are none. The message suggests a similar held target, if any.
pub fn of(state: &State, target: Target) -> Result<Vec<Hold>, String> {
    let all = holds(state);
    let found: Vec<Hold> = all
        .iter()
        .filter(|hold| hold.target == target)
        .cloned()
        .collect();
    if !found.is_empty() {
        return Ok(found);
    }
    let text = target.to_string();
    let held = Vec::from_iter(all.iter().map(|hold| hold.target.to_string()));
    Err(match nearest(&text, held.iter().map(String::as_str)) {
        Some(near) => format!("{text} is not held; did you mean {near}?"),
        None => format!("{text} is not held; see `aedile hold list`"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(state: &mut State, key: &str, value: &str) {
        let key = format!("{PREFIX}{key}");
        let value = value.as_bytes().to_vec();
        state
            .apply(&Command::PutKv { key, value })
            .expect("accepted");
    }

    #[test]
    fn a_release_says_who_held_it_and_why() {
        let mut hold = Hold {
            key: String::new(),
            target: Target::Stream(StreamId(11)),
            who: "ann".to_owned(),
            why: "OPS-7".to_owned(),
            since: 0,
            until: None,
        };
        assert_eq!(hold.released(), "ann no longer holds stream 11 (\"OPS-7\")");
        hold.who.clear();
        hold.why.clear();
        assert_eq!(hold.released(), "somebody no longer holds stream 11");
    }

    #[test]
    fn targets_parse_and_typos_get_suggestions() {
        assert_eq!("46".parse(), Ok(Target::Object(ObjectId(46))));
        assert_eq!("object:46".parse(), Ok(Target::Object(ObjectId(46))));
        assert_eq!("stream:7".parse(), Ok(Target::Stream(StreamId(7))));
        for (text, part) in [
            ("strem:7", "did you mean `stream:7`"),
            ("objects:7", "did you mean `object:7`"),
            ("bucket:7", "stream:7"),
            ("", "neither"),
            ("-1", "neither"),
            ("stream:", "neither"),
        ] {
            let error = text.parse::<Target>().expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn a_value_that_cannot_be_read_holds_all_the_same() {
        let mut state = State::new();
        let one = Target::Object(ObjectId(4));
        let other = Target::Object(ObjectId(46));
        assert_eq!(held(&state, one), None);
        put(&mut state, "object/46/1", "?");
        put(
            &mut state,
            "stream/7/1",
            r#"{"v":1,"who":"ann","why":"OPS-7","at_ms":5,"until_ms":null}"#,
        );
        put(&mut state, "else", "?");
        assert_eq!(held(&state, one), None, "46 begins with 4");
        let reason = held(&state, other).expect("held");
        assert_eq!(reason, "object 46 is held by somebody");
        let stream = held(&state, Target::Stream(StreamId(7))).expect("held");
        assert_eq!(stream, "stream 7 is held by ann: OPS-7");
        let all = Holds::of(&state);
        assert_eq!((all.objects.len(), all.streams.len()), (1, 1));
        assert_eq!(of(&state, other).map(|found| found.len()), Ok(1));
        let near = of(&state, Target::Object(ObjectId(45))).expect_err("not held");
        assert!(near.contains("did you mean object 46"), "{near}");
    }

    #[test]
    fn only_what_is_there_can_be_held() {
        let state = State::new();
        for target in [Target::Object(ObjectId(0)), Target::Stream(StreamId(0))] {
            let error = target.check(&state).expect_err("nothing is there");
            assert!(error.contains("yet"), "{error}");
        }
    }
}

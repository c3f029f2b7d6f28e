//! Gives a recovered stream its name and content type.

use aedile_log::Log;
use aedile_state::names::{self, RECOVERED_PREFIX};
use aedile_state::{Command, NameRecord, Registry, State, Value};
use serde::Serialize;

use super::online::{CATCH_UP, check_name, propose};
use crate::connection::with_log;
use crate::{Cluster, Error};

const CONTENT_TYPE_BYTES: usize = 255;

/// A request to rename a stream that a restore has named `/recovered/<id>`.
#[derive(Clone, Debug)]
pub struct Rename {
    /// Its present name, or its id.
    pub from: String,
    /// Its new name.
    pub to: String,
    /// Its content type. By default it is unchanged.
    pub content_type: Option<String>,
    /// Rename it. Otherwise the request is only checked.
    pub write: bool,
}

impl Rename {
    /// A request that only checks.
    pub fn new(from: &str, to: &str) -> Self {
        Self {
            from: from.to_owned(),
            to: to.to_owned(),
            content_type: None,
            write: false,
        }
    }
}

/// The result of a rename or of its preview.
#[derive(Debug, Serialize)]
pub struct Renamed {
    /// The old name.
    pub from: String,
    /// The new name.
    pub to: String,
    /// Whether this is more than a preview.
    pub written: bool,
    /// Anything that needs attention.
    pub warnings: Vec<String>,
}

impl Cluster {
    /// Renames a recovered stream. It is safe to interrupt and to repeat.
    ///
    /// # Errors
    /// The stream is not a recovered one, the name is invalid or in use, or the database fails.
    pub async fn rename(&self, request: &Rename) -> Result<Renamed, Error> {
        let from = match request.from.trim_start_matches("stream:").parse::<u64>() {
            Ok(id) => format!("{RECOVERED_PREFIX}{id}"),
            Err(_) => format!("/{}", request.from.trim_start_matches('/')),
        };
        let to = check_name(&request.to).map_err(Error::Invalid)?;
        let is_valid = |text: &str| {
            text.contains('/')
                && text.len() <= CONTENT_TYPE_BYTES
                && text.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        };
        if !request.content_type.as_deref().is_none_or(is_valid) {
            return Err(Error::setting("content-type")(
                "write a media type, such as application/json".to_owned(),
            ));
        }
        let warnings = with_log(self, async |log| rename(log, &from, &to, request).await).await?;
        Ok(Renamed {
            warnings,
            from,
            to,
            written: request.write,
        })
    }
}

/// Returns the warnings.
async fn rename(log: &Log, from: &str, to: &str, request: &Rename) -> Result<Vec<String>, Error> {
    let refuse = |reason: String| {
        Error::Precondition(format!("cannot rename `{}`: {reason}", from.escape_debug()))
    };
    let in_use = || refuse(format!("the name `{to}` is in use"));
    if !from.starts_with(RECOVERED_PREFIX) {
        return Err(refuse(format!(
            "only the streams below {RECOVERED_PREFIX} can be renamed"
        )));
    }
    let state = log.catch_up(CATCH_UP).await?.state.clone();
    let old = names::records_of(&state, from);
    let Some((old_key, _)) = old.last().cloned() else {
        return Err(refuse("no stream has that name".to_owned()));
    };
    let mut records = names::renamed(old, to, request.content_type.as_deref()).map_err(refuse)?;
    let (key, mut value) = records.pop().unwrap_or_default();
    let mut warnings = Vec::new();
    let mut topic_key = None;
    match kafka_topic(&state, &key, &value) {
        Ok(None) => {}
        Ok(Some((key, record))) => (topic_key, value) = (Some(key), record),
        Err(reason) => warnings.push(format!(
            "Kafka clients will not find the stream, because {reason}; give it another topic with \
             PicoMQ's `PATCH /_streams`"
        )),
    }
    // An interrupted attempt has left the same record.
    if key == old_key || Registry::contains(&state, to) && state.kv_get(&key) != Some(&value[..]) {
        return Err(in_use());
    }
    if !request.write {
        return Ok(warnings);
    }
    let claim = Command::PutKvIfAbsent {
        key,
        value: value.clone(),
    };
    if propose(log, vec![claim]).await? != [Value::Bytes(Some(value))] {
        return Err(in_use());
    }
    let mut commands: Vec<_> = records
        .into_iter()
        .map(|(key, value)| Command::PutKv { key, value })
        .collect();
    commands.extend(topic_key.map(|key| Command::PutKvIfAbsent {
        key,
        value: to.into(),
    }));
    commands.push(Command::DeleteKv { key: old_key });
    propose(log, commands).await?;
    Ok(warnings)
}

/// Gives a name record the Kafka topic that PicoMQ 0.1.1 derives when it creates a stream. Returns the
/// topic's key and the new record; `None` in other versions, or if the stream has a topic.
fn kafka_topic(
    state: &State,
    name: &str,
    record: &[u8],
) -> Result<Option<(String, Vec<u8>)>, String> {
    let is_plain = name.starts_with('/') && !names::has_envelopes(record);
    let parsed = NameRecord::parse(state.dialect(), record)
        .filter(|name| is_plain && name.topic() == Some(""));
    let Some(parsed) = parsed else {
        return Ok(None);
    };
    let topic = NameRecord::default_topic(name).ok_or("its name is not a valid topic")?;
    let key = format!("idx/topic/{topic}");
    if state
        .kv_get(&key)
        .is_some_and(|owner| owner != name.as_bytes())
    {
        return Err(format!("the topic `{topic}` is in use"));
    }
    Ok(Some((key, parsed.with_topic(&topic))))
}

//! Describes the difference between two final states.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use aedile_control::model::report::operation_name;
use aedile_engine::wit::StreamRecord;
use aedile_guard::backend::{Simulated, SimulatedStream, World, fingerprint};
use aedile_state::names::records_of;
use aedile_state::{Description, State, StreamId};

/// Longest value that is shown, in bytes.
const SHOWN: usize = 64;

/// Returns the first difference, if any. Ignores the order of marks in the destroyed queue, and the ids
/// of the streams that a run has created: a fault can make a plugin create one again.
pub(crate) fn difference(one: &World, other: &World) -> Option<String> {
    let a = &one.view.state;
    let b = &other.view.state;
    appended(one, other)
        .or_else(|| first("key", keys(one), keys(other)))
        .or_else(|| first("the mark of object", marks(a), marks(b)))
        .or_else(|| {
            let objects = |state: &State| {
                state
                    .objects_after(None)
                    .map(|o| (o.id.0, format!("{o:?}")))
                    .collect()
            };
            first("object", objects(a), objects(b))
        })
        .or_else(|| first("stream", streams(one), streams(other)))
        .or_else(|| first("reservation", reservations(a), reservations(b)))
        .or_else(|| {
            let nodes = |state: &State| {
                state
                    .nodes_after(None)
                    .map(|(id, n)| (id.0, format!("{n:?}")))
                    .collect()
            };
            first("node", nodes(a), nodes(b))
        })
        .or_else(|| {
            let moves = |state: &State| {
                let moves = state.transfers();
                moves
                    .map(|(id, from, to)| (id.0, format!("from {from} to {to}")))
                    .collect()
            };
            first("the transfer of stream", moves(a), moves(b))
        })
        .or_else(|| first("the bytes of object", gone(one), gone(other)))
        .or_else(|| first("resource", resources(one), resources(other)))
}

/// The first simulated record that differs.
fn appended(one: &World, other: &World) -> Option<String> {
    let none = SimulatedStream::default();
    let [one, other] = [one, other].map(|world| {
        BTreeMap::from_iter(
            world
                .streams
                .iter()
                .map(|(&id, stream)| (Label::of(world, id), stream)),
        )
    });
    let labels = BTreeSet::from_iter(one.keys().chain(other.keys()));
    labels.into_iter().find_map(|label| {
        let [mut expected, mut found] = [&one, &other]
            .map(|streams| streams.get(label).copied().unwrap_or(&none).records_from(0));
        let mut pairs = std::iter::repeat_with(|| (expected.next(), found.next()));
        let (expected, found) =
            pairs.find(|(expected, found)| expected != found || expected.is_none())?;
        let listed = |record: Option<&StreamRecord>| {
            record
                .into_iter()
                .map(|record| {
                    let body = shown(record.body.as_deref().unwrap_or_default());
                    let hash = fingerprint(format!("{record:?}").as_bytes()) as u32;
                    (record.offset, format!("{body} ({hash:08x})"))
                })
                .collect::<Vec<_>>()
        };
        first(
            &format!("the record of stream {label:?} at offset"),
            listed(expected),
            listed(found),
        )
    })
}

/// Sorted keys with their display values.
type Listed<K> = Vec<(K, String)>;

/// How a stream is recognised in another run.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Label<'a> {
    Captured(StreamId),
    Created(&'a str),
}

impl<'a> Label<'a> {
    fn of(world: &'a World, id: StreamId) -> Self {
        (world.created.get(&id)).map_or(Self::Captured(id), |name| Self::Created(name))
    }
}

impl Debug for Label<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Captured(id) => write!(f, "{id}"),
            Self::Created(name) => write!(f, "{name:?}"),
        }
    }
}

fn streams(world: &World) -> Listed<Label<'_>> {
    let state = &world.view.state;
    let mut streams: Vec<_> = state
        .streams_after(None)
        .map(|stream| {
            let label = Label::of(world, stream.id);
            let text = match label {
                Label::Captured(_) => format!("{stream:?}"),
                Label::Created(name) => {
                    let settings = Description::of(state, name).ok().flatten();
                    let content_type = settings
                        .map(|settings| settings.content_type)
                        .unwrap_or_default();
                    format!(
                        "{content_type} with offsets {} to {}",
                        stream.start_offset, stream.end_offset
                    )
                }
            };
            (label, text)
        })
        .collect();
    streams.sort();
    streams
}

fn keys(world: &World) -> Listed<String> {
    let state = &world.view.state;
    let names = world
        .created
        .values()
        .flat_map(|name| records_of(state, name));
    let names = BTreeMap::from_iter(names);
    let entries = state.kv_scan("", None);
    entries
        .filter(|(key, _)| !names.contains_key(*key))
        .map(|(key, value)| (key.to_owned(), shown(value)))
        .collect()
}

fn marks(state: &State) -> Listed<u64> {
    let marks = state.marks_after(None);
    let mut marks: Vec<_> = marks
        .map(|(_, id, operation)| (id.0, operation_name(operation).to_owned()))
        .collect();
    marks.sort_unstable();
    marks
}

fn reservations(state: &State) -> Listed<u64> {
    let all = state.reservations_after(None);
    all.map(|(id, deadline)| (id.0, format!("until {deadline}")))
        .collect()
}

fn gone(world: &World) -> Listed<u64> {
    let mut gone: Vec<_> = world
        .gone
        .iter()
        .map(|id| (id.0, "deleted".to_owned()))
        .collect();
    gone.sort_unstable();
    gone
}

fn resources(world: &World) -> Listed<String> {
    let describe = |state: &Simulated| match state {
        Simulated::Removed => "deleted".to_owned(),
        Simulated::Written(bytes) => shown(bytes),
        Simulated::Copied { source, .. } => format!("a copy of {}", source.key()),
    };
    let created = BTreeSet::from_iter(world.created.keys().map(|id| format!("stream {id}")));
    let all = (world.overlay.resources.iter()).filter(|(name, _)| !created.contains(*name));
    all.map(|(name, state)| (name.clone(), describe(state)))
        .collect()
}

/// States are compared by this text, so a truncated value includes a hash of the whole.
fn shown(value: &[u8]) -> String {
    let cut = &value[..value.len().min(SHOWN)];
    let more = if cut.len() < value.len() {
        format!("… ({:016x})", fingerprint(value))
    } else {
        String::new()
    };
    match std::str::from_utf8(cut) {
        Ok(text) => format!("\"{}{more}\"", text.escape_debug()),
        Err(_) => format!("{cut:02x?}{more}"),
    }
}

fn first<K: Ord + Debug>(what: &str, one: Listed<K>, other: Listed<K>) -> Option<String> {
    let mut one = one.into_iter().peekable();
    let mut other = other.into_iter().peekable();
    loop {
        let order = match (one.peek(), other.peek()) {
            (None, None) => return None,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((a, _)), Some((b, _))) => a.cmp(b),
        };
        match order {
            Ordering::Less => {
                let (key, value) = one.next()?;
                return Some(format!("{what} {key:?} is missing instead of {value}"));
            }
            Ordering::Greater => {
                let (key, value) = other.next()?;
                return Some(format!("{what} {key:?} is {value} instead of missing"));
            }
            Ordering::Equal => {
                let ((key, value), (_, found)) = (one.next()?, other.next()?);
                if value != found {
                    return Some(format!("{what} {key:?} is {found} instead of {value}"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aedile_log::View;
    use aedile_state::{Command, ObjectId, Operation};
    use aedile_tests_support::catalog::world as testing;

    use super::*;

    fn world(state: State) -> World {
        World {
            view: Arc::new(View { index: 1, state }),
            ..World::default()
        }
    }

    #[test]
    fn first_difference_is_reported() {
        let mut made = testing::World::new();
        made.marked(2, Operation::Delete);
        let before = world(made.state.clone());
        assert_eq!(difference(&before, &before), None);
        let put = |key: &str, value: &[u8]| {
            let mut state = made.state.clone();
            state
                .apply(&Command::PutKv {
                    key: key.to_owned(),
                    value: value.to_vec(),
                })
                .expect("a key can be put");
            world(state)
        };
        let one = put("a", b"1");
        let two = put("a", b"2");
        for (a, b, expected) in [
            (&one, &two, "key \"a\" is \"2\" instead of \"1\""),
            (&before, &two, "key \"a\" is \"2\" instead of missing"),
            (&two, &before, "key \"a\" is missing instead of \"2\""),
        ] {
            assert_eq!(difference(a, b).as_deref(), Some(expected));
        }
        let mut cleaned = made.clone();
        cleaned.clean(&[ObjectId(1)]);
        let text = difference(&before, &world(cleaned.state)).expect("a mark went");
        assert!(text.contains("the mark of object 1 is missing"), "{text}");
        let mut deleted = before.clone();
        deleted.gone.insert(ObjectId(1));
        let text = difference(&before, &deleted).expect("bytes went");
        assert!(text.contains("the bytes of object 1"), "{text}");
    }
}

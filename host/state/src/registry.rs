//! Stream names, as PicoMQ stores them in the key-value map.
//!
//! There are two layouts, both big-endian:
//!
//! | key | value |
//! |---|---|
//! | `/<name>` | version 1, stream id, ... |
//! | `topic/<canonical name>` | version 1 or 2, 16-byte topic id, name as first spelled, ... |
//! | `log/partition/<topic id>/<index>`, `log/group/<name in hex>` | version 1, stream id, ... |
//! | `idx/sid/<stream id>` | the key that names the stream |

use std::collections::{BTreeMap, BTreeSet};

use crate::{State, StreamId};

/// The key prefixes that PicoMQ itself uses.
pub const PICOMQ_PREFIXES: &[&str] = &[
    "/",
    "auth/",
    "idx/",
    "log/",
    "producer/",
    "producers/",
    "stream_seq/",
    "topic/",
    "topic-id/",
];

/// The names of a state's streams.
///
/// A stream or topic is named `/like/this`; all partitions of a topic share its name.
/// Any other registered stream, such as a consumer group's log, is named by its key.
#[derive(Clone, Debug, Default)]
pub struct Registry {
    names: BTreeMap<StreamId, BTreeSet<String>>,
    has_topics: bool,
    problem: Option<String>,
}

impl Registry {
    /// Reads the registry. Linear in the number of keys.
    pub fn of(state: &State) -> Self {
        let mut registry = Self::default();
        let mut topics = BTreeMap::new();
        for (key, value) in state.kv_scan("topic/", None) {
            registry.has_topics = true;
            match topic(value) {
                Some((id, name)) => drop(topics.insert(format!("log/partition/{id:032x}"), name)),
                None => registry.unreadable(key),
            }
        }
        for (key, value) in state.kv_scan("/", None).chain(state.kv_scan("log/", None)) {
            registry.has_topics |= !key.starts_with('/');
            let topic = key
                .rsplit_once('/')
                .and_then(|(parent, _)| topics.get(parent));
            let name = topic.copied().unwrap_or(key).to_owned();
            match stream(value) {
                Some(id) => drop(registry.names.entry(id).or_default().insert(name)),
                None => registry.unreadable(key),
            }
        }
        for (key, _) in state.kv_scan("idx/sid/", None) {
            match key["idx/sid/".len()..].parse().map(StreamId) {
                Ok(id) => drop(
                    registry
                        .names
                        .entry(id)
                        .or_insert_with(|| [key.to_owned()].into()),
                ),
                Err(_) => registry.unreadable(key),
            }
        }
        // An unknown key may be a name in a newer layout. The pre-release layout is
        // final, so there such keys matter only if no name was found at all.
        if registry.names.is_empty() || registry.has_topics || !state.dialect().is_prerelease() {
            let mut keys = state.kv_scan("", None).map(|(key, _)| key);
            if let Some(key) =
                keys.find(|key| !key.starts_with("aedile/") && !Self::is_picomq_key(key))
            {
                registry.unreadable(key);
            }
        }
        registry
    }

    fn unreadable(&mut self, key: &str) {
        self.problem.get_or_insert_with(|| {
            format!("key {key:?} is not in a known layout of the name registry")
        });
    }

    /// Whether the key is under one of [`PICOMQ_PREFIXES`].
    pub fn is_picomq_key(key: &str) -> bool {
        PICOMQ_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Why the names may be incomplete. If so, no stream can be called unnamed.
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Whether the registry uses the layout with topics and partitions.
    pub fn has_topics(&self) -> bool {
        self.has_topics
    }

    /// Looks up one name as PicoMQ would, without reading the whole registry. `None` if it
    /// does not lead to this stream; otherwise the partition, where the name is a topic's.
    pub fn partition(state: &State, name: &str, id: StreamId) -> Option<Option<u32>> {
        let Some(record) = state.kv_get(&topic_key(name)) else {
            return (name.starts_with('/') && stream(state.kv_get(name)?) == Some(id))
                .then_some(None);
        };
        let prefix = format!("log/partition/{:032x}/", topic(record)?.0);
        let (key, _) = state
            .kv_scan(&prefix, None)
            .find(|(_, value)| stream(value) == Some(id))?;
        key[prefix.len()..].parse().ok().map(Some)
    }

    /// Whether this name is registered, even if it has no stream yet.
    pub fn contains(state: &State, name: &str) -> bool {
        let name = name.strip_prefix('/').unwrap_or(name);
        let keys = [format!("/{name}"), topic_key(name)];
        keys.iter().any(|key| state.kv_get(key).is_some())
    }

    /// The first of a stream's names.
    pub fn name(&self, stream: StreamId) -> Option<&str> {
        self.names.get(&stream)?.first().map(String::as_str)
    }

    /// Every stream with each of its names, in order.
    pub fn iter(&self) -> impl Iterator<Item = (StreamId, &str)> {
        self.names
            .iter()
            .flat_map(|(&id, names)| names.iter().map(move |name| (id, name.as_str())))
    }

    /// The streams with this name. The leading slash is optional, and in topic names
    /// dots and slashes are equivalent, as in PicoMQ.
    pub fn streams(&self, name: &str) -> BTreeSet<StreamId> {
        let canonical = |name: &str| {
            let name = name.strip_prefix('/').unwrap_or(name);
            if self.has_topics {
                name.replace('/', ".")
            } else {
                name.to_owned()
            }
        };
        let wanted = canonical(name);
        self.iter()
            .filter(|(_, name)| canonical(name) == wanted)
            .map(|(id, _)| id)
            .collect()
    }
}

fn topic_key(name: &str) -> String {
    let name = name.strip_prefix('/').unwrap_or(name);
    format!("topic/{}", name.replace('/', "."))
}

fn stream(value: &[u8]) -> Option<StreamId> {
    let [1, rest @ ..] = value else { return None };
    Some(StreamId(u64::from_be_bytes(*rest.first_chunk()?)))
}

/// A topic's id and name.
fn topic(value: &[u8]) -> Option<(u128, &str)> {
    let [1 | 2, rest @ ..] = value else {
        return None;
    };
    let (id, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let name = rest.get(..u32::from_be_bytes(*length) as usize)?;
    Some((u128::from_be_bytes(*id), str::from_utf8(name).ok()?))
}

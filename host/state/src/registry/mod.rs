//! Stream names, as PicoMQ stores them in the key-value map.
//!
//! There are two layouts, both big-endian:
//!
//! | key | value |
//! |---|---|
//! | `/<name>` | version 1, stream id, ... |
//! | `topic/<canonical name>` | version 1 to 3, 16-byte topic id, name as first spelled, ... |
//! | `log/partition/<topic id>/<index>`, `log/group/<name in hex>` | version 1, stream id, ... |
//! | `idx/sid/<stream id>` | the key that names the stream |

pub(crate) mod description;
pub(crate) mod name_record;
pub mod records;

use std::collections::{BTreeMap, BTreeSet};

use self::records::{NEWEST_TOPIC_VERSION, STREAM_VERSION, topic_key};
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
/// A stream or topic is named `/like/this`, in its [canonical](Self::canonical) form; all
/// partitions of a topic share its name. PicoMQ's [internal](Self::internal_name) streams,
/// such as a consumer group's log, are named by their keys and have no leading slash.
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
                Some((id, name)) => {
                    topics.insert(format!("log/partition/{id:032x}"), registry.canonical(name));
                }
                None => registry.unreadable_record(key, value, NEWEST_TOPIC_VERSION),
            }
        }
        for (key, value) in state.kv_scan("/", None).chain(state.kv_scan("log/", None)) {
            registry.has_topics |= !key.starts_with('/');
            let topic = key
                .rsplit_once('/')
                .and_then(|(parent, _)| topics.get(parent));
            let name = match topic {
                Some(name) => name.clone(),
                // PicoMQ reserves names that start with an underscore.
                None if key.starts_with("/_") => key[1..].to_owned(),
                None => key.to_owned(),
            };
            match stream(value) {
                Some(id) => drop(registry.names.entry(id).or_default().insert(name)),
                None => registry.unreadable_record(key, value, STREAM_VERSION),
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

    fn unreadable_record(&mut self, key: &str, value: &[u8], newest: u8) {
        match value.first().filter(|&&version| version > newest) {
            Some(version) if self.problem.is_none() => {
                self.problem = Some(format!(
                    "key {key:?} of the name registry has record version {version}, but this \
                     version of Aedile reads up to {newest}"
                ));
            }
            _ => self.unreadable(key),
        }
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

    /// The name that identifies a stream as one of PicoMQ's own, if it has such a name.
    pub fn internal_name(&self, stream: StreamId) -> Option<&str> {
        let mut names = self.names.get(&stream)?.iter().map(String::as_str);
        names.find(|name| !name.starts_with('/'))
    }

    /// The form in which names and name prefixes are compared. It has a leading slash. Where
    /// topics exist, PicoMQ treats dots and slashes as one separator, so dots become slashes.
    pub fn canonical(&self, name: &str) -> String {
        let name = name.strip_prefix('/').unwrap_or(name);
        if self.has_topics {
            format!("/{}", name.replace('.', "/"))
        } else {
            format!("/{name}")
        }
    }

    /// Every stream with each of its names, in order.
    pub fn iter(&self) -> impl Iterator<Item = (StreamId, &str)> {
        self.names
            .iter()
            .flat_map(|(&id, names)| names.iter().map(move |name| (id, name.as_str())))
    }

    /// The streams with this name, in any spelling that has the same
    /// [canonical](Self::canonical) form.
    pub fn streams(&self, name: &str) -> BTreeSet<StreamId> {
        let wanted = self.canonical(name);
        self.iter()
            .filter(|(_, name)| self.canonical(name) == wanted)
            .map(|(id, _)| id)
            .collect()
    }
}

/// The stream in a record of a known version.
fn stream(value: &[u8]) -> Option<StreamId> {
    match value {
        [STREAM_VERSION, ..] => records::stream_of(value),
        _ => None,
    }
}

/// The id and the name in a topic record of a known version.
fn topic(value: &[u8]) -> Option<(u128, &str)> {
    match value {
        [1..=NEWEST_TOPIC_VERSION, ..] => records::topic_of(value),
        _ => None,
    }
}

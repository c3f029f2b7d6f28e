//! Persistent records of objects that repeatedly failed to delete.
//!
//! When an object exhausts its retries, the leader parks it in the replicated key-value map
//! with the reason. Its mark stays in the destroyed queue but is hidden from plugins on
//! every node, across handovers and restarts, until an operator retries or forgets it.
//!
//! # Key layout under [`PREFIX`]
//! - `chunk/NNNNNNNN`: up to [`CHUNK`] objects as JSON, written in batches by the leader
//!   only. If overlapping leaders lose an entry, that object goes through its retries
//!   again.
//! - `request/…`: one operator request per key, never overwritten. The current or next
//!   leader applies and removes it in one log row.
//!
//! Plugins cannot write these keys. An unparsable value is reported and never overwritten,
//! and its objects are retried.

mod ask;
mod edit;
mod index;
mod list;
mod request;
#[cfg(test)]
mod tests;

use aedile_state::{ObjectId, State};
pub use ask::{ask, is_conflict};
pub use edit::{Edit, edit};
pub use index::ParkedIndex;
pub use list::{Listed, ParkedList};
pub use request::{Asked, Request};
use serde::{Deserialize, Serialize};

pub use crate::model::report::ParkedProblem;

/// The key prefix of parked records.
pub const PREFIX: &str = "aedile/parked/";
/// Maximum objects per key.
pub const CHUNK: usize = 1000;
/// Maximum number of chunks. Objects that do not fit are retried hourly.
const CHUNKS: usize = 100;
/// The format version of stored values.
const VERSION: u32 = 1;

const CHUNK_PREFIX: &str = "aedile/parked/chunk/";
const REQUEST_PREFIX: &str = "aedile/parked/request/";

/// A parked object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ParkedObject {
    /// The object id.
    pub id: u64,
    /// The reason for the last failure.
    pub reason: String,
    /// When the object was parked, in Unix milliseconds by the database clock.
    pub since: i64,
    /// The number of delete attempts.
    pub tries: u32,
}

/// One key's objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chunk {
    pub(crate) number: u32,
    pub(crate) objects: Vec<ParkedObject>,
}

/// The parked records of a view.
#[derive(Clone, Debug, Default)]
pub struct Parked {
    pub(crate) chunks: Vec<Chunk>,
    pub(crate) requests: Vec<(String, Request)>,
    /// Numbers of chunks whose value cannot be read.
    pub(crate) unreadable: Vec<u32>,
    /// Records that cannot be parsed.
    pub problems: Vec<ParkedProblem>,
}

/// A chunk's value. Objects that share a reason share its text.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredChunk {
    version: u32,
    reasons: Vec<String>,
    /// Object id, index into `reasons`, time parked, and attempts.
    objects: Vec<(u64, usize, i64, u32)>,
}

impl Parked {
    /// Parses the records in `state`.
    pub fn read(state: &State) -> Self {
        let mut parked = Self::default();
        for (key, value) in state.kv_scan(PREFIX, None) {
            if let Err(text) = parked.take(key, value) {
                parked.problems.push(ParkedProblem {
                    key: key.to_owned(),
                    text: format!(
                        "{text}; it was left unchanged. Fix the value, or remove the key to \
                         retry its objects"
                    ),
                });
            }
        }
        parked
    }

    fn take(&mut self, key: &str, value: &[u8]) -> Result<(), String> {
        if key.starts_with(REQUEST_PREFIX) {
            let request = Request::decode(value)?;
            self.requests.push((key.to_owned(), request));
            return Ok(());
        }
        let number = key
            .strip_prefix(CHUNK_PREFIX)
            .and_then(|number| number.parse().ok())
            .filter(|&number| chunk_key(number) == key)
            .ok_or_else(|| "unrecognised key".to_owned())?;
        match decode(value) {
            Ok(objects) => self.chunks.push(Chunk { number, objects }),
            Err(text) => {
                self.unreadable.push(number);
                return Err(text);
            }
        }
        Ok(())
    }

    /// The parked objects, in stored order.
    pub fn objects(&self) -> impl Iterator<Item = &ParkedObject> {
        self.chunks.iter().flat_map(|chunk| &chunk.objects)
    }

    /// Operator requests that the leader has not yet applied.
    pub fn requests(&self) -> impl Iterator<Item = &Request> {
        self.requests.iter().map(|(_, request)| request)
    }

    /// One object's entry.
    pub fn get(&self, id: ObjectId) -> Option<&ParkedObject> {
        self.objects().find(|parked| parked.id == id.0)
    }
}

fn chunk_key(number: u32) -> String {
    format!("{CHUNK_PREFIX}{number:08}")
}

fn decode(value: &[u8]) -> Result<Vec<ParkedObject>, String> {
    let form: StoredChunk = serde_json::from_slice(value)
        .map_err(|error| format!("the value is not a list of parked objects ({error})"))?;
    if form.version != VERSION {
        return Err(format!(
            "the value has format version {}, but this Aedile supports {VERSION}",
            form.version
        ));
    }
    form.objects
        .into_iter()
        .map(|(id, reason, since, tries)| {
            let reason = form
                .reasons
                .get(reason)
                .ok_or_else(|| format!("object {id} names reason {reason}, which is not listed"))?;
            Ok(ParkedObject {
                id,
                reason: reason.clone(),
                since,
                tries,
            })
        })
        .collect()
}

fn encode(objects: &[ParkedObject]) -> Vec<u8> {
    let mut reasons: Vec<String> = Vec::new();
    let mut numbers: std::collections::HashMap<&str, usize> = std::collections::HashMap::new();
    let rows = objects
        .iter()
        .map(|parked| {
            let number = *numbers.entry(&parked.reason).or_insert_with(|| {
                reasons.push(parked.reason.clone());
                reasons.len() - 1
            });
            (parked.id, number, parked.since, parked.tries)
        })
        .collect();
    let form = StoredChunk {
        version: VERSION,
        reasons,
        objects: rows,
    };
    serde_json::to_vec(&form).unwrap_or_default()
}

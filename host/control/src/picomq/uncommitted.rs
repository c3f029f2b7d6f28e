//! Orphans that hold, or may hold, the only copy of acknowledged records.
//!
//! PicoMQ uploads an object before it commits it. If the commit is lost after the records
//! have left the write-ahead log, the object looks like any other orphan, except that its
//! index runs past what the catalog knows. The sweep keeps such objects and records them in
//! the key-value map, so that every node and command can report them.
//!
//! The catalog can catch up in two ways. PicoMQ may recover the records from its write-ahead
//! log, which makes the object a duplicate. Or it gives their offsets to other records. It
//! recovers a stream before it closes or reopens it, so a finding made after that is permanent.

use std::collections::BTreeMap;

use aedile_state::{Command, ObjectId, State, StreamId, StreamState};
use aedile_storage::{Block, ObjectIndex, StorageError, Store};
use futures_util::{StreamExt as _, stream};
use serde::{Deserialize, Serialize};

use super::hold::{self, Target};

const KEY: &str = "aedile/orphans/uncommitted";
/// The most objects in the record, because every snapshot contains it.
const RECORDED: usize = 100;
const READ_CONCURRENCY: usize = 32;

/// What an orphan's index means for its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexVerdict {
    /// The object has no records that the catalog lacks. Committed end offsets never decrease,
    /// so this is final.
    Expendable,
    /// The store no longer has the object.
    Absent,
    /// The object must be kept.
    Uncommitted(Finding),
    /// A read failed with this error, so the object must be kept for now.
    Unread(String),
}

/// Why an object must be kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    evidence: String,
    /// Whether it stands even if the catalog catches up.
    permanent: bool,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let evidence = &self.evidence;
        write!(
            f,
            "it may be the only copy of acknowledged records: {evidence}"
        )
    }
}

/// Reads and judges the indexes of these objects, against a state that is newer than their
/// reservations. An object's size saves a request. Results are in input order.
pub async fn inspect(
    store: &Store,
    state: &State,
    objects: impl IntoIterator<Item = (ObjectId, Option<u64>)>,
) -> Vec<(ObjectId, IndexVerdict)> {
    let earlier = &Uncommitted::stored(state).objects;
    let objects: Vec<_> = objects.into_iter().map(|(id, size)| (id.0, size)).collect();
    let indexes = stream::iter(store.indexes(&objects, READ_CONCURRENCY).await);
    let verdicts = indexes.map(|(id, index)| verdict(store, state, id, index, earlier.get(&id)));
    verdicts.buffered(READ_CONCURRENCY).collect().await
}

/// Judges an object by its index, and by the finding that an `earlier` sweep has stored.
async fn verdict(
    store: &Store,
    state: &State,
    id: u64,
    index: Result<ObjectIndex, StorageError>,
    earlier: Option<&Finding>,
) -> (ObjectId, IndexVerdict) {
    let verdict = match index {
        Ok(index) => judge(store, state, id, index).await,
        Err(error) => Err(error),
    };
    let verdict = match (verdict, earlier) {
        (Ok(IndexVerdict::Absent), _) => IndexVerdict::Absent,
        (Ok(_), Some(finding)) if finding.permanent => IndexVerdict::Uncommitted(finding.clone()),
        (Ok(verdict), _) => verdict,
        (Err(_), Some(finding)) => IndexVerdict::Uncommitted(finding.clone()),
        (Err(error), None) => IndexVerdict::Unread(format!("its index cannot be read: {error}")),
    };
    (ObjectId(id), verdict)
}

async fn judge(
    store: &Store,
    state: &State,
    id: u64,
    index: ObjectIndex,
) -> Result<IndexVerdict, StorageError> {
    let blocks = match index {
        ObjectIndex::LastBlocks(blocks) => blocks,
        ObjectIndex::NoFooter => return Ok(IndexVerdict::Expendable),
        ObjectIndex::Absent => return Ok(IndexVerdict::Absent),
        ObjectIndex::Damaged(reason) => {
            return Ok(IndexVerdict::Uncommitted(Finding {
                evidence: format!("its index is damaged: {reason}"),
                permanent: false,
            }));
        }
    };
    let mut verdict = IndexVerdict::Expendable;
    for (stream, block) in blocks {
        match beyond_catalog(store, state, id, StreamId(stream), block).await? {
            Some(finding) if finding.permanent => return Ok(IndexVerdict::Uncommitted(finding)),
            Some(finding) => verdict = IndexVerdict::Uncommitted(finding),
            None => {}
        }
    }
    Ok(verdict)
}

/// Judges the last block that object `id` has of one stream.
async fn beyond_catalog(
    store: &Store,
    state: &State,
    id: u64,
    stream: StreamId,
    block: Block,
) -> Result<Option<Finding>, StorageError> {
    let Some(known) = state.stream(stream) else {
        if stream < state.next_stream_id() {
            return Ok(None);
        }
        return Ok(Some(Finding {
            evidence: format!("it has records of stream {stream}, which was never issued"),
            permanent: true,
        }));
    };
    if block.end_offset <= known.end_offset {
        return Ok(None);
    }
    let is_earlier = |epoch| epoch < known.epoch;
    Ok(Some(Finding {
        evidence: format!(
            "it has records of stream {stream} up to offset {}, but the catalog ended at {}",
            block.end_offset, known.end_offset
        ),
        permanent: known.state != StreamState::Opened
            || store
                .block_epoch(id, stream.0, block)
                .await?
                .is_some_and(is_earlier),
    }))
}

/// The orphans that the last complete sweep kept, because they may be the only copy of
/// acknowledged records.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Uncommitted {
    count: u64,
    /// The newest of them, by id.
    objects: BTreeMap<u64, Finding>,
}

impl Uncommitted {
    /// Reads the findings, without the objects that have since been committed or held.
    pub fn read(state: &State) -> Self {
        let mut found = Self::stored(state);
        let recorded = found.objects.len();
        found.objects.retain(|&id, _| {
            let id = ObjectId(id);
            !state.is_live(id) && hold::held(state, Target::Object(id)).is_none()
        });
        let resolved = recorded - found.objects.len();
        found.count = found.count.saturating_sub(resolved as u64);
        found
    }

    /// The number of objects.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// A sentence that counts the objects and explains the newest, if there are any.
    pub fn warning(&self) -> Option<String> {
        let (id, finding) = self.objects.last_key_value()?;
        Some(format!(
            "the sweep keeps orphans with uncommitted records ({}), such as object {id}: {finding}",
            self.count
        ))
    }

    /// What was found in an object, if it is recorded.
    pub fn get(&self, id: ObjectId) -> Option<&Finding> {
        self.objects.get(&id.0)
    }

    fn stored(state: &State) -> Self {
        let value = state.kv_get(KEY);
        let found = value.and_then(|value| serde_json::from_slice(value).ok());
        found.unwrap_or_default()
    }

    /// The command that records a sweep's findings, unless they are recorded already.
    pub fn record(state: &State, all: &BTreeMap<ObjectId, Finding>) -> Option<Command> {
        let newest = all.iter().rev().take(RECORDED);
        let found = Self {
            count: all.len() as u64,
            objects: newest
                .map(|(id, finding)| (id.0, finding.clone()))
                .collect(),
        };
        let key = KEY.to_owned();
        let stored = Self::stored(state);
        if (found.count, &found.objects) == (stored.count, &stored.objects) {
            return None;
        }
        Some(match found.count {
            0 => Command::DeleteKv { key },
            _ => Command::PutKv {
                key,
                value: serde_json::to_vec(&found).ok()?,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use aedile_tests_support::catalog::world::World;

    use super::*;

    #[test]
    fn findings_are_bounded_written_once_and_resolved_by_a_hold() {
        let mut world = World::new();
        let finding = Finding {
            evidence: String::new(),
            permanent: false,
        };
        let all: BTreeMap<_, _> = (0..150).map(|id| (ObjectId(id), finding.clone())).collect();
        assert_eq!(Uncommitted::record(&world.state, &BTreeMap::new()), None);
        world.apply(Uncommitted::record(&world.state, &all).expect("new findings"));
        assert_eq!(Uncommitted::record(&world.state, &all), None);
        world.apply(Command::PutKv {
            key: format!("{}object/149/a", hold::PREFIX),
            value: Vec::new(),
        });
        let found = Uncommitted::read(&world.state);
        assert_eq!((found.count, found.objects.len()), (149, 99));
        world.apply(Uncommitted::record(&world.state, &BTreeMap::new()).expect("a removal"));
        assert_eq!(world.state.kv_get(KEY), None);
    }
}

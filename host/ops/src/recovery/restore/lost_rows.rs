//! Finds acknowledged records that a starting PicoMQ node would discard, because the database has
//! lost the rows that created, opened or committed them. The archive may never have had those rows.
//!
//! The cluster may be running. So the uploads are read before the write-ahead log, which has their
//! records until their commit, and a suspicion is tested against a view that is read last.

use std::collections::{BTreeMap, BTreeSet};

use aedile_log::Reader;
use aedile_runtime::internal::{is_pending, node_epochs};
use aedile_state::{NodeId, ObjectId, State, Stream, StreamId, StreamState};
use aedile_storage::internal::{Layout, wal_prefix};
use aedile_storage::{KeyKind, StorageError, Store, key_kind};

use super::rebuild::STREAM_MARGIN;
use super::survey::{Object, layouts};
use super::versions::Version;
use super::wal::{Fate, Record, Wal};
use crate::Error;
use crate::recovery::{CONCURRENCY, Progress};

const PAGE: usize = 10_000;
/// The most that is read of one node's log. The lost rows are the newest, and so are their records.
const MAX_OBJECTS: usize = 2000;
const MAX_BYTES: u64 = 64 << 20;
/// How many of the newest reservations are examined.
const MAX_RESERVATIONS: usize = 1000;

/// The result of comparing a database with the write-ahead logs.
#[derive(Debug, Default)]
pub(crate) struct WalComparison {
    /// How many objects the logs have.
    pub(crate) listed: u64,
    /// How many of them were compared.
    pub(crate) compared: u64,
    /// The newest records that the database does not account for.
    pub(crate) discarded: Option<Discarded>,
}

/// Records that a starting node would discard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Discarded {
    /// When they were written, by the store's clock.
    pub(crate) written: i64,
    pub(crate) stream: StreamId,
    /// The offset after the last of them.
    pub(crate) end: u64,
}

/// Compares the database, of which `state` is a recent view, with each node's write-ahead log.
pub(crate) async fn compare_wal(
    data: &Store,
    wal: &Store,
    reader: &Reader,
    state: &State,
) -> Result<WalComparison, Error> {
    let uploads = uncommitted_uploads(data, state).await?;
    let mut state = state.clone();
    let mut comparison = WalComparison::default();
    // A node's registration can be lost too. Nodes are usually numbered in sequence.
    let known = node_epochs(&state).into_keys();
    for node in BTreeSet::from_iter(known.flat_map(|id| [id, id.saturating_add(1)])) {
        let log = NodeLog::read(wal, NodeId(node), &state).await?;
        comparison.listed += log.listed as u64;
        comparison.compared += log.wal.objects.len() as u64;
        if log.discarded(&uploads, &state).is_some() {
            state = reader.view().await?.state;
            comparison.discarded = comparison.discarded.max(log.discarded(&uploads, &state));
        }
    }
    Ok(comparison)
}

/// The blocks of the stored objects whose ids are still reserved.
async fn uncommitted_uploads(
    store: &Store,
    state: &State,
) -> Result<Vec<(ObjectId, Discarded)>, StorageError> {
    let reserved = Vec::from_iter(state.reservations_after(None).map(|(id, _)| id.0));
    let newest = &reserved[reserved.len().saturating_sub(MAX_RESERVATIONS)..];
    let mut objects = Vec::new();
    for (id, stored) in store.head_many(newest, CONCURRENCY).await {
        objects.extend(stored?.map(|stored| Object {
            id: ObjectId(id),
            size: stored.size,
            modified: stored.modified.0,
        }));
    }
    let found = layouts(store, &Vec::from_iter(&objects), &Progress::default()).await?;
    let mut uploads = Vec::new();
    for (object, (id, layout)) in objects.iter().zip(found) {
        let Layout::Blocks(entries) = layout else {
            continue;
        };
        for entry in entries {
            let records = Discarded {
                written: object.modified,
                stream: StreamId(entry.stream),
                end: entry.offsets.end,
            };
            uploads.push((id, records));
        }
    }
    Ok(uploads)
}

/// The newest part of one node's write-ahead log.
struct NodeLog {
    node: NodeId,
    wal: Wal,
    /// The number of objects in the whole log.
    listed: usize,
}

impl NodeLog {
    async fn read(store: &Store, node: NodeId, state: &State) -> Result<Self, Error> {
        let prefix = wal_prefix(node.0);
        let mut listing = Vec::new();
        let mut after = None;
        loop {
            let mut page = store.list(&prefix, after.as_deref(), PAGE).await?;
            let logged = page.iter().filter(|it| key_kind(&it.key) == KeyKind::Wal);
            listing.extend(logged.map(Version::from));
            if page.len() < PAGE {
                break;
            }
            after = page.pop().map(|stored| stored.key);
        }
        let mut wal = Wal::new(&listing)?;
        wal.exclude_other_histories(state);
        let listed = wal.objects.len();
        let mut first = listed;
        let mut bytes = 0;
        while first > listed.saturating_sub(MAX_OBJECTS) && bytes < MAX_BYTES {
            first -= 1;
            bytes += wal.objects[first].version.source.size;
        }
        wal.objects.drain(..first);
        wal.read(store, None).await?;
        Ok(Self { node, wal, listed })
    }

    fn discarded(&self, uploads: &[(ObjectId, Discarded)], state: &State) -> Option<Discarded> {
        self.without_open_stream(state)
            .max(self.without_commit(uploads, state))
    }

    fn has_open(&self, row: Stream) -> bool {
        (row.state, row.node) == (StreamState::Opened, self.node)
    }

    /// Records of a stream, or of a stream's epoch, that the database does not know.
    fn without_open_stream(&self, state: &State) -> Option<Discarded> {
        // A restore skips ids, and closes the streams whose log it has not seen.
        let is_restored = is_pending(state);
        let skipped = if is_restored { STREAM_MARGIN } else { 0 };
        let first_unissued = state.next_stream_id().0.saturating_sub(skipped);
        let is_unknown = |record: &&Record| {
            let entry = &record.block.entry;
            match state.stream(StreamId(entry.stream)) {
                None => entry.stream >= first_unissued,
                Some(row) if entry.offsets.end <= row.end_offset => false,
                Some(row) if is_restored && record.epoch == row.epoch => !self.has_open(row),
                Some(row) => record.epoch > row.epoch,
            }
        };
        let records = self.wal.records.iter();
        records
            .filter(|record| record.fate == Fate::Recoverable)
            .filter(is_unknown)
            .map(|record| Discarded {
                written: record.written,
                stream: StreamId(record.block.entry.stream),
                end: record.block.entry.offsets.end,
            })
            .max()
    }

    /// Uploaded records that have left the log, which a node trims only after their commit.
    fn without_commit(
        &self,
        uploads: &[(ObjectId, Discarded)],
        state: &State,
    ) -> Option<Discarded> {
        // Only the whole log of the node's present process shows that a record is absent.
        let is_whole = self.wal.objects.len() == self.listed && self.wal.warnings.is_empty();
        if !is_whole || self.wal.objects.last()?.process.epoch < state.node(self.node)?.epoch {
            return None;
        }
        let mut first_logged = BTreeMap::new();
        for entry in self.wal.records.iter().map(|record| &record.block.entry) {
            first_logged
                .entry(StreamId(entry.stream))
                .or_insert(entry.offsets.start);
        }
        let is_trimmed = |records: &Discarded| {
            let first = first_logged.get(&records.stream);
            state.stream(records.stream).is_some_and(|row| {
                self.has_open(row)
                    && records.end > row.end_offset
                    && first.is_none_or(|&first| first > row.end_offset)
            })
        };
        let uncommitted = uploads.iter().filter(|(id, _)| state.is_reserved(*id));
        uncommitted
            .map(|&(_, records)| records)
            .filter(is_trimmed)
            .max()
    }
}

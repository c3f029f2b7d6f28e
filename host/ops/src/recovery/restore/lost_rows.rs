//! Finds acknowledged records that a starting PicoMQ node would lose, because the database lacks
//! the rows that created, opened, named or committed them. The archive may never have had those rows.
//!
//! The cluster may be running. So the uploads are read before the write-ahead log, which has their
//! records until their commit, and a suspicion is tested against views that are read last.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_backup::archive::{is_pending, node_epochs};
use aedile_control::LeaseStatus;
use aedile_log::Reader;
use aedile_state::{NodeId, ObjectId, Registry, State, Stream, StreamId, StreamState};
use aedile_storage::source::Layout;
use aedile_storage::{StorageError, Store, wal_prefix};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::boundary::{Boundary, Owner};
use super::defect::Defect;
use super::inventory::{Object, layouts};
use super::rebuild::STREAM_MARGIN;
use super::versions::Version;
use super::wal::{Recoverability, Wal, list};
use super::{logs, refused};
use crate::Error;
use crate::recovery::patch::Stores;
use crate::recovery::{CONCURRENCY, Progress};

/// While the cluster runs, only this many of each log's newest objects are read.
const MAX_OBJECTS_WHILE_RUNNING: usize = 5000;
/// A node's registration can be lost too, and only a node's id leads to its keys. So this many ids
/// are tried from 0 and from each registered node's.
const PROBED_NODES: i32 = 32;
/// How many of the newest reservations are examined.
const MAX_RESERVATIONS: usize = 1000;
/// Time for a running node to finish an upload, or a deletion, which begins with the stream's name.
const SETTLING_TIME: Duration = Duration::from_secs(2);

/// The result of comparing a database with the write-ahead logs.
#[derive(Debug)]
pub(crate) struct WalComparison {
    /// The nodes that have a log.
    pub(crate) nodes: Vec<NodeId>,
    /// Why the logs of other nodes were not read.
    pub(crate) unread: Vec<String>,
    /// How many objects were not read, because the cluster is running.
    pub(crate) skipped: u64,
    /// Why nodes cannot recover their logs in full.
    pub(crate) defects: Vec<Defect>,
    /// The streams that would lose records, and when the last was written, by the store's clock.
    pub(crate) at_risk: BTreeMap<StreamId, i64>,
}

impl WalComparison {
    /// Whether any node is known to have a log.
    pub(crate) fn has_logs(&self) -> bool {
        !self.nodes.is_empty() || !self.unread.is_empty()
    }
}

/// Some stored records of a stream.
#[derive(Clone, Copy, Debug)]
struct Records {
    written: i64,
    stream: StreamId,
    /// The offset after the last of them.
    end: u64,
}

/// Compares the database, of which `state` is a recent view, with each node's write-ahead log.
pub(crate) async fn compare_wal(
    data: &Store,
    wal: &Store,
    reader: &Reader,
    state: &State,
) -> Result<WalComparison, Error> {
    let now = reader.database_now().await?.0;
    let mut leases = reader.lease_rows().await?.into_iter();
    let is_running = leases.any(|row| LeaseStatus::new(row, now).holder.is_some());
    let limit = if is_running {
        MAX_OBJECTS_WHILE_RUNNING
    } else {
        usize::MAX
    };

    let uploads = uncommitted_uploads(data, state).await?;
    let firsts = node_epochs(state).into_keys().chain([0]);
    let ids = BTreeSet::from_iter(firsts.flat_map(|id| id..=id.saturating_add(PROBED_NODES)));
    let listings = stream::iter(ids).map(|id| list(wal, wal_prefix(id)));
    let listings: Vec<_> = listings.buffered(CONCURRENCY).try_collect().await?;
    let mut logs = Vec::new();
    for listing in listings {
        logs.extend(NodeLog::read(wal, &listing, limit, state).await?);
    }
    let mut stores = BTreeMap::new();
    let mut unread = Vec::new();
    let is_found = |node, epoch| {
        logs.iter()
            .any(|log| log.node == node && log.epoch >= epoch)
    };
    for registered in logs::registered(state, wal, &is_found).await {
        match &registered.store {
            Ok(store) => {
                let listing = list(store, wal_prefix(registered.node.0)).await?;
                if let Some(log) = NodeLog::read(store, &listing, limit, state).await? {
                    logs.retain(|earlier| earlier.node != log.node);
                    stores.insert(log.node, store.clone());
                    logs.push(log);
                }
            }
            Err(reason) => unread.push(registered.unread(reason)),
        }
    }
    let mut defects = Vec::new();
    for log in logs.iter().filter(|log| !log.defects.is_empty()) {
        wal.clock().sleep(SETTLING_TIME).await;
        let store = stores.get(&log.node).unwrap_or(wal);
        defects.extend(log.lasting_defect(store, limit, state).await?);
    }

    let mut at_risk = streams_at_risk(&logs, &uploads, state);
    for delay in [Duration::ZERO, SETTLING_TIME] {
        if !at_risk.is_empty() {
            data.clock().sleep(delay).await;
            let remaining = streams_at_risk(&logs, &uploads, &reader.view().await?.state);
            at_risk.retain(|stream, _| remaining.contains_key(stream));
        }
    }
    let is_unexplained = at_risk.is_empty() && defects.iter().all(Defect::may_be_harmless);
    if is_unexplained && logs.iter().any(|log| log.missing_start(state).is_some()) {
        let latest = reader.view().await?.state;
        defects.extend(logs.iter().filter_map(|log| log.missing_start(&latest)));
    }
    Ok(WalComparison {
        nodes: logs.iter().map(|log| log.node).collect(),
        unread,
        skipped: logs.iter().map(|log| log.skipped as u64).sum(),
        defects,
        at_risk,
    })
}

fn streams_at_risk(
    logs: &[NodeLog],
    uploads: &[(ObjectId, Records)],
    state: &State,
) -> BTreeMap<StreamId, i64> {
    let registry = Registry::of(state);
    let mut lost = Vec::new();
    for log in logs {
        lost.extend(log.without_stream(state, &registry));
        lost.extend(log.without_commit(uploads, state));
    }
    lost.sort_by_key(|records| records.written);
    lost.iter()
        .map(|loss| (loss.stream, loss.written))
        .collect()
}

/// The blocks of the stored objects whose ids are still reserved.
async fn uncommitted_uploads(
    store: &Store,
    state: &State,
) -> Result<Vec<(ObjectId, Records)>, StorageError> {
    let reserved: Vec<_> = state.reservations_after(None).map(|(id, _)| id.0).collect();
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
            let records = Records {
                written: object.modified,
                stream: StreamId(entry.stream),
                end: entry.offsets.end,
            };
            uploads.push((id, records));
        }
    }
    Ok(uploads)
}

/// A summary of one node's write-ahead log.
struct NodeLog {
    node: NodeId,
    /// The epoch of the last process that has written it.
    epoch: i64,
    /// How many of its oldest objects were not read.
    skipped: usize,
    defects: Vec<Defect>,
    /// Whether it has uncommitted records that its node would not reach.
    has_unreachable: bool,
    first_offsets: BTreeMap<StreamId, u64>,
    /// Each stream's last recoverable records, with the stream's epoch.
    last_records: BTreeMap<StreamId, (i64, Records)>,
}

impl NodeLog {
    /// Reads the newest `limit` objects. `None` if there is none.
    async fn read(
        store: &Store,
        listing: &[Version],
        limit: usize,
        state: &State,
    ) -> Result<Option<Self>, Error> {
        let mut wal = Wal::new(listing)?;
        let boundary = Boundary::recorded_in(state);
        wal.remove_excluded(&boundary);
        let Some(process) = wal.objects.last().map(|object| object.process) else {
            return Ok(None);
        };
        let skipped = wal.objects.len().saturating_sub(limit);
        wal.objects.drain(..skipped);
        let mut first_offsets = BTreeMap::new();
        let mut last_records = BTreeMap::new();
        let mut has_unreachable = false;
        wal.scan(Stores::single(store), None, &mut |record| {
            let is_excluded = boundary.classify(record.write()) == Owner::Excluded;
            if is_excluded || refused::earlier_end(state, &record).is_some() {
                return;
            }
            let entry = record.block.entry;
            let stream = StreamId(entry.stream);
            first_offsets.entry(stream).or_insert(entry.offsets.start);
            if record.recoverability == Recoverability::Unreachable {
                has_unreachable |= match state.stream(stream) {
                    Some(row) => entry.offsets.end > row.end_offset,
                    None => stream >= state.next_stream_id(),
                };
            } else if record.recoverability == Recoverability::Recoverable {
                let records = Records {
                    written: record.written,
                    stream,
                    end: entry.offsets.end,
                };
                last_records.insert(stream, (record.epoch, records));
            }
        })
        .await?;
        Ok(Some(Self {
            node: process.node,
            epoch: process.epoch,
            skipped,
            defects: wal.defects,
            has_unreachable,
            first_offsets,
            last_records,
        }))
    }

    /// The worst defect that a second reading finds too. A trim or an upload in progress shows only once.
    async fn lasting_defect(
        &self,
        store: &Store,
        limit: usize,
        state: &State,
    ) -> Result<Option<Defect>, Error> {
        let listing = list(store, wal_prefix(self.node.0)).await?;
        let Some(again) = Self::read(store, &listing, limit, state).await? else {
            return Ok(None);
        };
        let is_repaired =
            |defect: &Defect| matches!(defect, Defect::Deleted(_)) && !again.has_unreachable;
        let lasting = again
            .defects
            .into_iter()
            .filter(|defect| self.defects.contains(defect) && !is_repaired(defect));
        Ok(lasting.min_by_key(Defect::may_be_harmless))
    }

    /// A gap between an open stream's committed records and its first in the log.
    fn missing_start(&self, state: &State) -> Option<Defect> {
        if self.skipped > 0 {
            return None;
        }
        self.first_offsets.iter().find_map(|(&stream, &first)| {
            let row = state.stream(stream)?;
            (self.has_open(row) && first > row.end_offset)
                .then_some(Defect::MissingStart(stream, row.end_offset..first))
        })
    }

    fn has_open(&self, row: Stream) -> bool {
        (row.state, row.node) == (StreamState::Opened, self.node)
    }

    /// Records whose stream, stream epoch or stream name the database does not know.
    fn without_stream(&self, state: &State, registry: &Registry) -> Vec<Records> {
        // A restore skips ids, and closes the streams whose log it has not seen.
        let is_restored = is_pending(state);
        let skipped_ids = if is_restored { STREAM_MARGIN } else { 0 };
        let first_unissued = StreamId(state.next_stream_id().0.saturating_sub(skipped_ids));
        // Later versions name a stream before they open it, so there its topic was deleted.
        let may_lose_names = !state.dialect().has_senders() && registry.problem().is_none();
        let is_unnamed = |id| may_lose_names && registry.name(id).is_none();
        let is_unknown = |&(epoch, records): &(i64, Records)| match state.stream(records.stream) {
            None => records.stream >= first_unissued,
            Some(row) if records.end <= row.end_offset => false,
            Some(row) if epoch != row.epoch => epoch > row.epoch,
            Some(row) if is_restored => !self.has_open(row),
            Some(row) => row.end_offset == 0 && is_unnamed(row.id),
        };
        let unknown = self.last_records.values().copied().filter(is_unknown);
        unknown.map(|(_, records)| records).collect()
    }

    /// Uploaded records that have left the log, which a node trims only after their commit.
    fn without_commit(&self, uploads: &[(ObjectId, Records)], state: &State) -> Vec<Records> {
        // Only the whole log of the node's present process shows that a record is absent.
        let is_superseded = state
            .node(self.node)
            .is_some_and(|registered| registered.epoch > self.epoch);
        if self.skipped > 0 || !self.defects.is_empty() || is_superseded {
            return Vec::new();
        }
        let is_trimmed = |records: &Records| {
            let first = self.first_offsets.get(&records.stream);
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
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use aedile_clock::SystemClock;
    use aedile_storage::StoreOptions;

    use super::*;

    #[tokio::test]
    async fn object_that_has_been_trimmed_is_not_damage() -> Result<(), Box<dyn std::error::Error>>
    {
        let root = tempfile::tempdir()?;
        let folder = root
            .path()
            .join("C4CA4238A0B923820DCC509A6F75849B/_kafka_picomq/1/1/wal");
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("0-10"), "unreadable")?;
        let uri = format!("-2@file://{}", root.path().display()).parse()?;
        let store = Store::open(&uri, StoreOptions::default(), Arc::new(SystemClock))?;
        let state = State::default();
        let listing = list(&store, wal_prefix(1)).await?;
        let log = NodeLog::read(&store, &listing, usize::MAX, &state)
            .await?
            .expect("a log");
        assert!(
            log.lasting_defect(&store, usize::MAX, &state)
                .await?
                .is_some()
        );

        // A busy node can trim during both readings, but not the same object.
        fs::rename(folder.join("0-10"), folder.join("10-20"))?;
        assert_eq!(log.lasting_defect(&store, usize::MAX, &state).await?, None);
        Ok(())
    }
}

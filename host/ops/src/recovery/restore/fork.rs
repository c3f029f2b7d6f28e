//! Finds out whether another history has written to the store, and from when on.
//!
//! A PicoMQ node that starts on an empty or outdated database issues stream and object ids again.
//! Nothing that it stores names its database, so its writes are recognised by their contradictions.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_backup::archive::node_epochs;
use aedile_state::{
    NodeId, ObjectId, ObjectRef, Registry, State, Stream, StreamId, is_composite, is_deleted,
};
use aedile_storage::source::{Layout, layout};
use aedile_storage::{IndexEntry, StorageError, Store};

use super::base::Origin;
use super::inventory::{Differences, Inventory, is_newer, layouts};
use super::streams::format_of;
use super::wal::{Process, Record, Recoverability, Wal};
use crate::recovery::Progress;

/// Evidence of another history.
#[derive(Debug)]
struct ForkEvidence {
    /// When the evidence was written, by the store's clock.
    time: i64,
    subject: Subject,
    /// Whether it rests on timestamps alone, so that an operator can overrule it.
    is_suspicion: bool,
    text: String,
}

#[derive(Clone, Copy, Debug)]
enum Subject {
    Process(Process),
    /// The current version of this object.
    Object(ObjectId),
}

/// Where the restored history ends and another begins.
#[derive(Debug)]
pub(super) struct Fork {
    /// The last time at which every write belonged to the restored history.
    pub(super) cut: i64,
    /// The first evidence.
    pub(super) evidence: String,
    /// The processes that have run on the other database.
    pub(super) processes: BTreeSet<Process>,
    /// The objects whose current versions they have written.
    pub(super) objects: BTreeSet<ObjectId>,
}

/// The evidence that counts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Certainty {
    Proven,
    /// Timestamps too, except up to a time until which the operator vouches for the store.
    SuspectedAfter(Option<i64>),
}

/// The processes whose logs may end with records that were refused after a takeover.
#[derive(Debug)]
pub(super) enum Takeovers {
    /// The store has no versions that would tell.
    Any,
    Only(BTreeSet<Process>),
}

impl Takeovers {
    /// The stalled node's object and the takeover's trim marker have the same key.
    pub(super) fn of(state: &State, inventory: &Inventory, wal: &Wal) -> Self {
        if !state.dialect().has_senders() {
            Self::Only(BTreeSet::new())
        } else if inventory.has_wal_versions {
            Self::Only(wal.rewritten.clone())
        } else {
            Self::Any
        }
    }

    /// Whether a range's records from this offset on may have been refused.
    fn explains(&self, range: &EpochRange, offset: u64) -> bool {
        let is_candidate = match self {
            Self::Any => true,
            Self::Only(processes) => processes.contains(&range.process),
        };
        is_candidate && offset >= range.uploaded_end
    }
}

/// The records that one process appended to a stream in one stream epoch.
#[derive(Debug)]
struct EpochRange {
    process: Process,
    epoch: i64,
    began: i64,
    offsets: Range<u64>,
    /// The end of those that the process itself has uploaded, and had therefore acknowledged.
    uploaded_end: u64,
}

impl EpochRange {
    /// Whether one history cannot have both this and a range of a process that started earlier.
    fn contradicts(&self, other: &Self, takeovers: &Takeovers) -> bool {
        let overlap = |lower: &Self, higher: &Self| {
            higher.offsets.start < lower.offsets.end
                && !takeovers.explains(lower, higher.offsets.start)
        };
        match self.epoch.cmp(&other.epoch) {
            Ordering::Equal => true,
            Ordering::Greater => overlap(other, self),
            // The stream may have moved to the older process, if that was still running.
            Ordering::Less => self.process.node == other.process.node || overlap(self, other),
        }
    }
}

fn epoch_ranges(records: &[Record]) -> BTreeMap<StreamId, Vec<EpochRange>> {
    let mut streams: BTreeMap<StreamId, Vec<EpochRange>> = BTreeMap::new();
    for record in records {
        let IndexEntry {
            stream, offsets, ..
        } = &record.block.entry;
        let is_uploaded = record.recoverability == Recoverability::Uploaded;
        let uploaded_end = if is_uploaded { offsets.end } else { 0 };
        let ranges = streams.entry(StreamId(*stream)).or_default();
        match ranges.last_mut() {
            Some(last) if (last.process, last.epoch) == (record.process, record.epoch) => {
                last.offsets.end = offsets.end;
                last.uploaded_end = last.uploaded_end.max(uploaded_end);
            }
            _ => ranges.push(EpochRange {
                process: record.process,
                epoch: record.epoch,
                began: record.written,
                offsets: offsets.clone(),
                uploaded_end,
            }),
        }
    }
    streams
}

/// The processes that a later one has contradicted, in a history that went on without them. The
/// database had lost their rows before those were archived.
pub(super) fn lost_processes(
    records: &[Record],
    state: &State,
    takeovers: &Takeovers,
) -> BTreeSet<Process> {
    let has_ended = |process: Process| {
        state
            .node(process.node)
            .is_some_and(|node| node.epoch > process.epoch)
    };
    let mut processes = BTreeSet::new();
    for ranges in epoch_ranges(records).values() {
        for known in ranges
            .iter()
            .filter(|logged| !logged.process.is_newer_than(state))
        {
            let earlier = ranges.iter().filter(|other| {
                other.process.epoch < known.process.epoch && has_ended(other.process)
            });
            processes.extend(
                earlier
                    .filter(|other| known.contradicts(other, takeovers))
                    .map(|other| other.process),
            );
        }
    }
    processes
}

/// What is examined for signs of a fork.
#[derive(Clone, Copy)]
pub(super) struct ForkDetector<'a> {
    pub(super) store: &'a Store,
    pub(super) origin: &'a Origin,
    pub(super) inventory: &'a Inventory,
    pub(super) wal: &'a Wal,
    pub(super) takeovers: &'a Takeovers,
    /// How the store differs from the origin's base.
    pub(super) differences: &'a Differences,
    pub(super) progress: &'a Progress,
}

impl ForkDetector<'_> {
    pub(super) async fn find(&self, certainty: Certainty) -> Result<Option<Fork>, StorageError> {
        let mut signs = self.in_wal();
        signs.extend(self.in_versions().await?);
        signs.extend(self.in_old_objects().await?);
        signs.extend(self.in_new_objects());
        let until = match certainty {
            Certainty::Proven => Some(i64::MAX),
            Certainty::SuspectedAfter(until) => until,
        };
        signs.retain(|sign| !sign.is_suspicion || Some(sign.time) > until);
        let Some(first) = signs
            .iter()
            .min_by_key(|sign| (sign.time, sign.is_suspicion))
        else {
            return Ok(None);
        };
        let (mut processes, mut objects) = (BTreeSet::new(), BTreeSet::new());
        for sign in &signs {
            match sign.subject {
                Subject::Process(process) => processes.insert(process),
                Subject::Object(id) => objects.insert(id),
            };
        }
        let has_own_times = self.is_original()
            || self
                .wal
                .objects
                .iter()
                .any(|object| !object.version.is_current());
        let mut cut = self.origin.known_until();
        if has_own_times && self.wal.is_complete_since(&self.origin.latest) {
            // A starting node uploads objects before it writes to its own log.
            let own = self
                .wal
                .objects
                .iter()
                .filter(|object| !processes.contains(&object.process));
            let writes = own
                .map(|object| object.version.written)
                .filter(|time| *time <= first.time);
            cut = writes.fold(cut, i64::max);
        }
        if let Some(until) = until {
            cut = cut.max(until.min(first.time - 1));
        }
        Ok(Some(Fork {
            cut,
            evidence: first.text.clone(),
            processes,
            objects,
        }))
    }

    /// The processes that are known to have run on another database.
    fn rivals(&self) -> impl Iterator<Item = Process> {
        let epochs = self.origin.rivals.iter().flat_map(node_epochs);
        let processes = epochs.map(|(node, epoch)| Process {
            node: NodeId(node),
            epoch,
        });
        processes.filter(|process| process.is_newer_than(&self.origin.latest))
    }

    /// The processes that started after the archive's last file was written. A copy of a store has
    /// none, because all its files are new.
    fn restarts(&self) -> Vec<Process> {
        let written = self
            .origin
            .archived
            .as_ref()
            .map_or(i64::MAX, |archived| archived.written);
        let all = self.wal.processes().into_keys().chain(self.rivals());
        all.filter(|rival| rival.is_newer_than(&self.origin.latest) && rival.epoch > written)
            .collect()
    }

    fn is_original(&self) -> bool {
        !self.restarts().is_empty()
    }

    /// Processes that have reused a stream's offsets or epochs.
    fn in_wal(&self) -> Vec<ForkEvidence> {
        let latest = &self.origin.latest;
        let starts = self.wal.processes();
        let sign = |process: Process, is_suspicion, what: &str| ForkEvidence {
            time: starts.get(&process).copied().unwrap_or(process.epoch),
            subject: Subject::Process(process),
            is_suspicion,
            text: format!("node {} {what}", process.node),
        };
        let mut signs: Vec<_> = self
            .rivals()
            .map(|rival| sign(rival, false, "has registered in the other database"))
            .collect();
        let uploads = self.uploads();
        for (stream, ranges) in epoch_ranges(&self.wal.records) {
            for range in ranges
                .iter()
                .filter(|logged| logged.process.is_newer_than(latest))
            {
                let repeats =
                    |row: Stream| range.epoch <= row.epoch || range.offsets.start < row.end_offset;
                let mut earlier = ranges
                    .iter()
                    .filter(|other| other.process.epoch < range.process.epoch);
                let is_proven = is_deleted(latest, stream) && !self.origin.was_restored
                    || latest.stream(stream).is_some_and(repeats)
                    || earlier.any(|other| range.contradicts(other, self.takeovers));
                let mut uploads = uploads.get(&stream).into_iter().flatten();
                let last_upload = self.differences.last_upload(stream);
                let may_be_refused = last_upload.is_some_and(|(epoch, _)| epoch > range.epoch)
                    && self.takeovers.explains(range, range.offsets.start);
                let is_suspect = !may_be_refused
                    && uploads.any(|&(time, end)| time < range.began && end > range.offsets.start);
                if is_proven || is_suspect {
                    let what = format!("has reused the offsets or the epoch of stream {stream}");
                    signs.push(sign(range.process, !is_proven, &what));
                }
            }
        }
        signs
    }

    /// When each stream's unknown blocks were uploaded and where they end, if those times are real.
    fn uploads(&self) -> BTreeMap<StreamId, Vec<(i64, u64)>> {
        let mut streams: BTreeMap<_, Vec<_>> = BTreeMap::new();
        if self.is_original() {
            for (object, entry) in self.differences.blocks(self.inventory) {
                streams
                    .entry(StreamId(entry.stream))
                    .or_default()
                    .push((object.modified, entry.offsets.end));
            }
        }
        streams
    }

    /// Ids under which two different objects were uploaded.
    async fn in_versions(&self) -> Result<Vec<ForkEvidence>, StorageError> {
        let known_until = self.origin.known_until();
        let mut signs = Vec::new();
        for &id in self.inventory.versions.keys() {
            let versions = self.inventory.versions_since(id, known_until);
            for later in versions.iter().skip(1) {
                if !later.equals(self.store, &versions[0]).await?
                    && !matches!(layout(self.store, &later.source).await?, Layout::Invalid(_))
                {
                    signs.push(overwritten(id, later.written));
                    break;
                }
            }
        }
        Ok(signs)
    }

    /// Objects that were written under ids which the restored history had used.
    async fn in_old_objects(&self) -> Result<Vec<ForkEvidence>, StorageError> {
        let Origin {
            latest, archived, ..
        } = self.origin;
        let is_original = self.is_original();
        let mut signs = Vec::new();
        let mut doubtful = Vec::new();
        for object in &self.inventory.objects {
            let id = object.id;
            let is_late = archived.as_ref().is_some_and(|archived| {
                object.modified > archived.written && !is_newer(&archived.history.state, id)
            });
            let is_committed_late = || {
                latest.is_live(id)
                    && archived
                        .as_ref()
                        .is_some_and(|archived| !archived.history.state.is_live(id))
            };
            if is_late && is_original && !is_committed_late() {
                let text = format!(
                    "object {id} was written after the last backup, although its id is older"
                );
                signs.push(ForkEvidence {
                    is_suspicion: true,
                    text,
                    ..overwritten(id, object.modified)
                });
            }
            if is_late && latest.is_live(id) || self.differences.missing.contains(&id) {
                doubtful.push(object);
            }
        }
        let found = layouts(self.store, &doubtful, self.progress).await?;
        for (object, (id, layout)) in doubtful.into_iter().zip(found) {
            let committed = latest.object(id).or_else(|| self.origin.base.object(id));
            if committed
                .is_some_and(|committed| is_another_object(&committed, object.size, &layout))
            {
                signs.push(overwritten(id, object.modified));
            }
        }
        Ok(signs)
    }

    /// Uploads whose records were appended in a stream epoch that had ended.
    fn in_new_objects(&self) -> Vec<ForkEvidence> {
        let latest = &self.origin.latest;
        let restarts = self.restarts();
        if restarts.is_empty() {
            return Vec::new();
        }
        let registry = Registry::of(latest);
        let signs =
            self.differences
                .last_batches
                .iter()
                .filter_map(|(&stream, (object, batch))| {
                    let row = latest.stream(stream)?;
                    let appended = format_of(latest, &registry, stream).server_time(batch);
                    let follows_restart = |process: &Process| {
                        // Listings may give whole seconds.
                        let since_start = process.epoch..object.modified + 1000;
                        process.node == row.node
                            && appended.is_some_and(|time| since_start.contains(&time))
                    };
                    let is_stale = batch.epoch < row.epoch && batch.offsets.end > row.end_offset
                        || batch.epoch <= row.epoch && restarts.iter().any(follows_restart);
                    is_stale.then(|| ForkEvidence {
                        is_suspicion: true,
                        text: format!(
                            "object {} has new records of stream {stream} from an old epoch",
                            object.id
                        ),
                        ..overwritten(object.id, object.modified)
                    })
                });
        signs.collect()
    }
}

fn overwritten(id: ObjectId, time: i64) -> ForkEvidence {
    ForkEvidence {
        time,
        subject: Subject::Object(id),
        is_suspicion: false,
        text: format!("object {id} was overwritten"),
    }
}

/// Whether a valid object is not the one that was committed under its id.
fn is_another_object(committed: &ObjectRef, size: u64, layout: &Layout) -> bool {
    match layout {
        Layout::Invalid(_) => false,
        Layout::Links(_) => !is_composite(committed.attributes),
        Layout::Blocks(entries) | Layout::Filler(entries) => {
            let ends = BTreeSet::from_iter(
                entries
                    .iter()
                    .map(|entry| (entry.stream, entry.offsets.end)),
            );
            let mut ranges = committed
                .ranges
                .iter()
                .filter(|range| range.start_offset < range.end_offset);
            is_composite(committed.attributes)
                || committed.size > 0 && committed.size != size
                || ranges.any(|range| !ends.contains(&(range.stream.0, range.end_offset)))
        }
    }
}

//! Sorts what has been read by stream, and counts what is set aside. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_backup::archive::RecordPosition;
use aedile_state::{NodeId, ObjectId, State, StreamId};
use aedile_storage::source::{Layout, Source};
use aedile_storage::{IndexEntry, KeyKind, key_kind};

use super::boundary::{Boundary, Owner};
use super::inventory::{Differences, Inventory, Object};
use super::refused;
use super::revived::Revived;
use super::versions::Version;
use super::wal::{Record, Recoverability, Wal};
use crate::format;
use crate::recovery::blocks::Block;

/// What is known of a stream beyond the catalog and the current objects.
#[derive(Debug, Default)]
pub(super) struct StreamSources {
    /// Its records in the write-ahead log.
    pub(super) wal: Vec<Record>,
    /// Its blocks in noncurrent versions.
    pub(super) versions: Vec<Block>,
    /// The end of the offsets that were issued, including those whose records are not restored.
    pub(super) end: u64,
    /// The highest epoch of any record.
    pub(super) epoch: Option<i64>,
    /// The nodes that would recover refused records if the stream were open on them.
    pub(super) refused_on: BTreeSet<NodeId>,
    /// Where its refused records begin.
    pub(super) refused: Vec<RecordPosition>,
}

/// The sources of every stream that has any.
#[derive(Debug, Default)]
pub(super) struct Sources(BTreeMap<StreamId, StreamSources>);

/// The writes after the cut, and those to streams that are deleted again.
#[derive(Debug, Default)]
pub(super) struct SetAside {
    pub(super) objects: BTreeSet<ObjectId>,
    /// The current objects of the write-ahead log that have any of them, with their times.
    pub(super) wal: Vec<(Source, i64)>,
    /// The offsets of a fork's records, by its own stream ids.
    pub(super) foreign: BTreeMap<StreamId, Vec<Range<u64>>>,
    /// The other offsets. The restored history may have the same records elsewhere.
    pub(super) own: BTreeMap<StreamId, Vec<Range<u64>>>,
}

impl SetAside {
    pub(super) fn add_object(&mut self, id: ObjectId, layout: &Layout, is_foreign: bool) {
        self.objects.insert(id);
        if let Layout::Blocks(entries) = layout {
            entries
                .iter()
                .for_each(|entry| self.add_offsets(entry, is_foreign));
        }
    }

    /// Adds each log that has new records of these streams. It is saved whole, because a reader
    /// stops at a missing object.
    pub(super) fn add_logs_of(&mut self, revived: &[Revived], streams: &Sources, wal: &Wal) {
        let mut processes = BTreeSet::new();
        for stream in revived {
            let logged = streams
                .get(stream.row.id)
                .into_iter()
                .flat_map(|sources| &sources.wal);
            let new = logged.filter(|record| record.block.entry.offsets.end > stream.first_new);
            processes.extend(new.map(|record| record.process));
        }
        let saved = BTreeSet::from_iter(self.wal.iter().map(|(source, _)| source.key.clone()));
        for object in &wal.objects {
            let Version {
                source, written, ..
            } = &object.version;
            let is_needed = processes.contains(&object.process) && object.version.is_current();
            if is_needed && !saved.contains(&source.key) {
                self.wal.push((source.clone(), *written));
            }
        }
    }

    fn add_record(&mut self, record: &Record, owner: Owner) {
        let Block { source, entry } = &record.block;
        self.add_offsets(entry, owner == Owner::OtherHistory);
        let is_current = source.version.is_none() && key_kind(&source.key) == KeyKind::Wal;
        if is_current && self.wal.last().is_none_or(|(last, _)| last != source) {
            self.wal.push((source.clone(), record.written));
        }
    }

    fn add_offsets(&mut self, entry: &IndexEntry, is_foreign: bool) {
        let streams = if is_foreign {
            &mut self.foreign
        } else {
            &mut self.own
        };
        let offsets = streams.entry(StreamId(entry.stream)).or_default();
        offsets.push(entry.offsets.clone());
    }
}

impl Sources {
    pub(super) fn get(&self, id: StreamId) -> Option<&StreamSources> {
        self.0.get(&id)
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (StreamId, &StreamSources)> {
        self.0.iter().map(|(&id, sources)| (id, sources))
    }

    /// The offsets that a stream's sources have.
    pub(super) fn offsets(&self, id: StreamId) -> impl Iterator<Item = Range<u64>> {
        let blocks = self.get(id).into_iter().flat_map(|sources| {
            let logged = sources.wal.iter().map(|record| &record.block);
            logged.chain(&sources.versions)
        });
        blocks.map(|block| block.entry.offsets.clone())
    }

    /// Notes that a block's offsets were issued, and returns its stream's entry.
    fn issued(&mut self, entry: &IndexEntry) -> &mut StreamSources {
        let sources = self.0.entry(StreamId(entry.stream)).or_default();
        sources.end = sources.end.max(entry.offsets.end);
        sources
    }

    /// Gives each stream its records in the write-ahead log, and sets the others aside. Returns a
    /// warning for each stream that has refused records.
    pub(super) fn add_log(
        &mut self,
        records: Vec<Record>,
        latest: &State,
        differences: &Differences,
        boundary: &Boundary,
        set_aside: &mut SetAside,
    ) -> Vec<String> {
        let mut streams: BTreeMap<StreamId, Vec<Record>> = BTreeMap::new();
        for record in records {
            let owner = boundary.classify(record.write());
            if matches!(owner, Owner::AfterCut | Owner::OtherHistory) {
                set_aside.add_record(&record, owner);
            }
            if matches!(owner, Owner::Restored | Owner::AfterCut) {
                let id = StreamId(record.block.entry.stream);
                streams.entry(id).or_default().push(record);
            }
        }
        let mut warnings = Vec::new();
        for (id, mut records) in streams {
            let is_own = |object: &Object| boundary.classify(object.write()) != Owner::OtherHistory;
            let uploaded = differences
                .last_batches
                .get(&id)
                .filter(|(object, _)| is_own(object));
            let uploaded = uploaded.and(differences.last_upload(id));
            let refused = refused::extract(&mut records, latest, uploaded);
            warnings.extend(self.add_refused(id, &refused));
            for record in records {
                let sources = self.issued(&record.block.entry);
                sources.epoch = sources.epoch.max(Some(record.epoch));
                if boundary.classify(record.write()) == Owner::Restored {
                    sources.wal.push(record);
                }
            }
        }
        warnings
    }

    fn add_refused(&mut self, id: StreamId, refused: &[Record]) -> Option<String> {
        let node = refused.first()?.process.node;
        let recoverable = refused
            .iter()
            .filter(|record| record.recoverability == Recoverability::Recoverable);
        let sources = self.0.entry(id).or_default();
        sources
            .refused_on
            .extend(recoverable.map(|record| record.process.node));
        for position in refused.iter().map(Record::position) {
            if !sources.refused.iter().any(|from| from.covers(&position)) {
                sources.refused.push(position);
            }
        }
        let offsets = refused.iter().map(|record| &record.block.entry.offsets);
        Some(format!(
            "the log of node {node} has {} of stream {id} from an epoch that had ended, as after a \
             failover. PicoMQ refuses those, so they are not restored",
            format::count(offsets.map(|range| range.end - range.start).sum(), "record")
        ))
    }

    /// Notes the offsets and epochs in those wanted objects that the base does not know.
    pub(super) fn add_uploads(
        &mut self,
        differences: &Differences,
        inventory: &Inventory,
        is_wanted: impl Fn(&Object) -> bool,
    ) {
        for (_, entry) in differences
            .blocks(inventory)
            .filter(|(object, _)| is_wanted(object))
        {
            self.issued(entry);
        }
        for (&stream, (object, batch)) in &differences.last_batches {
            if is_wanted(object) {
                let sources = self.0.entry(stream).or_default();
                sources.epoch = sources.epoch.max(Some(batch.epoch));
            }
        }
    }

    pub(super) fn add_versions(
        &mut self,
        versions: impl Iterator<Item = ((Version, Owner), Layout)>,
    ) {
        for ((version, owner), layout) in versions {
            let Layout::Blocks(entries) = layout else {
                continue;
            };
            for entry in entries {
                let sources = self.issued(&entry);
                if owner == Owner::Restored {
                    let source = version.source.clone();
                    sources.versions.push(Block { source, entry });
                }
            }
        }
    }

    /// Adds further copies of offsets that are known to have been issued.
    pub(super) fn add_copies(&mut self, id: StreamId, blocks: impl Iterator<Item = Block>) {
        self.0.entry(id).or_default().versions.extend(blocks);
    }
}

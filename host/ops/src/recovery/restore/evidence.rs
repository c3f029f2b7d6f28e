//! Reads the store, and separates the restored history's data from the rest.

use std::collections::{BTreeMap, BTreeSet};

use aedile_runtime::internal::{Excluded, Lineage};
use aedile_state::{ObjectId, StreamId};
use aedile_storage::internal::{IndexEntry, Layout, Source, layout};
use aedile_storage::{StorageError, Store};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::base::{Origin, choice};
use super::fork::{Fork, Inquiry, forgotten};
use super::report::{Base, Restore};
use super::select::{Pieces, overlapped, select};
use super::survey::{CLOCK_SKEW_MS, Differences, Survey, layouts};
use super::wal::{Record, Wal};
use crate::recovery::blocks::Block;
use crate::recovery::patch::Stores;
use crate::recovery::{CONCURRENCY, Progress};
use crate::{Error, format};

/// Everything that a restore has read.
#[derive(Debug)]
pub(super) struct Evidence {
    pub(super) origin: Origin,
    /// Without what is set aside.
    pub(super) survey: Survey,
    pub(super) wal: Wal,
    pub(super) differences: Differences,
    pub(super) streams: BTreeMap<StreamId, Remains>,
    pub(super) pieces: BTreeMap<StreamId, Pieces>,
    /// The time after which writes are set aside, if any are.
    pub(super) cut: Option<i64>,
    /// The evidence of another history.
    pub(super) fork: Option<String>,
    /// The current objects that are set aside.
    pub(super) quarantined: BTreeSet<ObjectId>,
    /// The current objects of the write-ahead log that have records which are set aside.
    pub(super) quarantined_wal: Vec<Source>,
    /// What later restores must ignore.
    pub(super) excluded: Excluded,
    pub(super) warnings: Vec<String>,
}

/// What is known of a stream beyond the catalog and the current objects.
#[derive(Debug, Default)]
pub(super) struct Remains {
    /// Its records in the write-ahead log.
    pub(super) wal: Vec<Record>,
    /// Its blocks in noncurrent versions.
    pub(super) versions: Vec<Block>,
    /// The end of the offsets that were issued, including those whose records are not restored.
    pub(super) end: u64,
    /// The highest epoch of any record.
    pub(super) epoch: Option<i64>,
}

impl Evidence {
    pub(super) async fn read(
        stores: Stores<'_>,
        origin: Origin,
        mut survey: Survey,
        mut wal: Wal,
        request: &Restore,
        progress: &Progress,
    ) -> Result<Self, Error> {
        let excluded = Lineage::of(&origin.latest).excluded;
        survey.exclude(&excluded);
        wal.exclude_other_histories(&origin.latest);
        let mut evidence = Self {
            differences: survey.compare(stores.data, &origin.base, progress).await?,
            origin,
            survey,
            wal,
            streams: BTreeMap::new(),
            pieces: BTreeMap::new(),
            cut: None,
            fork: None,
            quarantined: BTreeSet::new(),
            quarantined_wal: Vec::new(),
            excluded,
            warnings: Vec::new(),
        };
        let fork = evidence.find_fork(stores, request, progress).await?;
        evidence.cut = fork.iter().map(|it| it.cut).chain(request.until).min();
        evidence.sort_wal(fork.as_ref(), request.until);
        evidence.note_uploads(fork.as_ref());
        progress.set("reading noncurrent versions");
        evidence.read_versions(stores.data, fork.as_ref()).await?;
        if let Some(cut) = evidence.cut {
            evidence.set_aside(cut, fork.as_ref());
            evidence.differences = evidence
                .survey
                .compare(stores.data, &evidence.origin.base, progress)
                .await?;
            evidence.note_uploads(None);
        }
        evidence.select(stores.data, progress).await?;
        evidence.warn(fork);
        Ok(evidence)
    }

    /// The time from which deleted versions may have records that the base lacks. Without a base,
    /// they would bring back everything that was ever deleted.
    fn since(&self) -> Option<i64> {
        let time = match self.origin.source {
            Base::Archive { time, .. } => time,
            Base::Bucket if !self.survey.has_overwrites() => return None,
            _ => self
                .origin
                .before_restart()
                .as_ref()
                .unwrap_or(&self.origin)
                .known_until(),
        };
        Some(time.saturating_sub(CLOCK_SKEW_MS))
    }

    async fn find_fork(
        &mut self,
        stores: Stores<'_>,
        request: &Restore,
        progress: &Progress,
    ) -> Result<Option<Fork>, Error> {
        progress.set("reading the write-ahead log");
        // A node that starts on another database deletes the log without uploading it.
        let archived = self.origin.before_restart();
        let known = &archived.as_ref().unwrap_or(&self.origin).latest;
        let has_restarted = self
            .wal
            .processes()
            .keys()
            .any(|it| it.is_newer_than(known));
        let needs_history =
            has_restarted || request.until.is_some() || self.survey.has_overwrites();
        let since = if needs_history { self.since() } else { None };
        self.wal.read(stores.wal, since).await?;
        let inquiry = Inquiry {
            store: stores.data,
            origin: &self.origin,
            survey: &self.survey,
            wal: &self.wal,
            differences: &self.differences,
            progress,
        };
        // A database that has lost only unarchived rows continues the archive, but the store tells.
        if let Some((origin, chain)) = archived.as_ref().zip(self.survey.chains.last())
            && let Some(fork) = (Inquiry { origin, ..inquiry }).find(Some(i64::MAX)).await?
        {
            return Err(choice(chain, &fork.evidence));
        }
        Ok(inquiry.find(request.until).await?)
    }

    /// Gives each stream its records in the write-ahead log, and sets the others aside.
    fn sort_wal(&mut self, fork: Option<&Fork>, until: Option<i64>) {
        let forgotten = forgotten(&self.wal, &self.origin.latest);
        self.wal
            .records
            .retain(|record| !forgotten.contains(&record.process));
        self.warnings.extend(forgotten.iter().map(|process| {
            format!(
                "the records that node {} logged in its epoch {} are not restored: the database lost \
                 their history, and their offsets have been issued again",
                process.node, process.epoch
            )
        }));
        for record in std::mem::take(&mut self.wal.records) {
            if fork.is_none_or(|fork| fork.trusts(&record, &self.origin)) {
                let remains = issued(&mut self.streams, &record.block.entry);
                remains.epoch = remains.epoch.max(Some(record.epoch));
                if until.is_none_or(|until| record.written <= until) {
                    remains.wal.push(record);
                    continue;
                }
            }
            let source = record.block.source;
            if source.version.is_none() && self.quarantined_wal.last() != Some(&source) {
                self.quarantined_wal.push(source);
            }
        }
    }

    /// Notes the offsets and epochs in the objects that the base does not know.
    fn note_uploads(&mut self, fork: Option<&Fork>) {
        let is_own = |id, written| fork.is_none_or(|it| written <= it.cut && !it.has_written(id));
        for (object, entry) in self.differences.blocks(&self.survey) {
            if is_own(object.id, object.modified) {
                issued(&mut self.streams, entry);
            }
        }
        for (&stream, (object, batch)) in &self.differences.last_batches {
            if is_own(object.id, object.modified) {
                let remains = self.streams.entry(stream).or_default();
                remains.epoch = remains.epoch.max(Some(batch.epoch));
            }
        }
    }

    /// Reads the indexes of the restored history's objects that were deleted or overwritten.
    async fn read_versions(
        &mut self,
        store: &Store,
        fork: Option<&Fork>,
    ) -> Result<(), StorageError> {
        let since = self.since().unwrap_or(i64::MAX);
        let known_until = self.origin.known_until();
        let base = &self.origin.base;
        let mut wanted = Vec::new();
        for &id in self.survey.versions.keys() {
            let mut versions = self.survey.versions_since(id, known_until).into_iter();
            let Some(version) = versions.next().filter(|it| !it.is_current()) else {
                continue;
            };
            let is_own = fork.is_none_or(|it| version.written <= it.cut)
                && !base.has_other_size(id, version.source.size);
            if is_own && (base.is_live(id) || version.replaced >= since) {
                wanted.push(version);
            }
        }
        let reads = stream::iter(0..wanted.len()).map(|at| layout(store, &wanted[at].source));
        let found: Vec<Layout> = match reads.buffered(CONCURRENCY).try_collect().await {
            Err(error @ StorageError::Denied { .. }) if self.cut.is_none() => {
                self.warnings
                    .push(format!("noncurrent versions were not used: {error}"));
                return Ok(());
            }
            found => found?,
        };
        for (version, layout) in wanted.into_iter().zip(found) {
            let Layout::Blocks(entries) = layout else {
                continue;
            };
            for entry in entries {
                let remains = issued(&mut self.streams, &entry);
                if self.cut.is_none_or(|cut| version.written <= cut) {
                    remains.versions.push(Block {
                        source: version.source.clone(),
                        entry,
                    });
                }
            }
        }
        Ok(())
    }

    /// Removes what was written after `cut` from the survey, and excludes it for good.
    fn set_aside(&mut self, cut: i64, fork: Option<&Fork>) {
        let Survey {
            objects, versions, ..
        } = &mut self.survey;
        let removed = objects.extract_if(.., |object| {
            let is_known = self.origin.base.is_live(object.id)
                || self.differences.parts.contains(&object.id.0);
            fork.is_some_and(|it| it.has_written(object.id)) || object.modified > cut && !is_known
        });
        self.quarantined = removed.map(|object| object.id).collect();

        let kept_below = |id: ObjectId| objects.partition_point(|object| object.id < id);
        let mut ids = self.quarantined.clone();
        for (&id, versions) in &*versions {
            let is_kept = objects
                .get(kept_below(id))
                .is_some_and(|object| object.id == id);
            if !is_kept && versions.iter().any(|version| version.written > cut) {
                ids.insert(id);
            }
        }
        let ids = Vec::from_iter(ids);
        let ranges = ids.chunk_by(|one, next| kept_below(*one) == kept_below(*next));
        self.excluded
            .objects
            .extend(ranges.map(|ids| (ids[0].0, ids[ids.len() - 1].0)));
        let processes = self.wal.processes().into_keys();
        self.excluded
            .wal_epochs
            .extend(processes.map(|it| (it.node.0, it.epoch)));
    }

    /// Chooses each stream's objects. Records that have turned up replace their fillers.
    async fn select(&mut self, store: &Store, progress: &Progress) -> Result<(), StorageError> {
        self.pieces = select(&self.origin.base, &self.differences);
        let contested = overlapped(&self.pieces).into_iter();
        let contested = Vec::from_iter(contested.filter_map(|id| self.survey.get(id)));
        let mut fillers = layouts(store, &contested, progress).await?;
        fillers.retain(|(_, layout)| matches!(layout, Layout::Filler(_)));
        if !fillers.is_empty() {
            self.differences
                .missing
                .extend(fillers.iter().map(|(id, _)| *id));
            self.pieces = select(&self.origin.base, &self.differences);
        }
        Ok(())
    }

    fn warn(&mut self, fork: Option<Fork>) {
        self.warnings.append(&mut self.origin.warnings);
        self.warnings.append(&mut self.survey.warnings);
        self.warnings
            .extend(self.wal.defects.iter().map(ToString::to_string));
        let mut restarts = self.wal.processes();
        restarts.retain(|it, _| {
            it.is_newer_than(&self.origin.latest) && self.origin.source != Base::Bucket
        });
        let Some(first) = restarts.values().min() else {
            self.fork = fork.map(|it| it.evidence);
            return;
        };
        let nodes = BTreeSet::from_iter(restarts.keys().map(|it| format!("node {}", it.node)));
        let mut text = format!(
            "PicoMQ has started after the last known row ({}, by {})",
            Vec::from_iter(nodes).join(", "),
            format::time(*first)
        );
        let has_versions =
            self.survey.has_wal_versions && self.wal.is_complete_since(&self.origin.latest);
        if fork.is_none() {
            text += ". That is taken for an ordinary restart; if it was on another database and took \
                     writes, streams may get its records: pass --until with a time before that start";
        }
        if !has_versions {
            text += ". A start on another database deletes the write-ahead log, and the store has no \
                     complete versions of it: the newest records may be lost, and their offsets issued again";
        }
        self.warnings.push(text);
        self.fork = fork.map(|it| it.evidence);
    }
}

/// Notes that a block's offsets were issued, and returns its stream's entry.
fn issued<'a>(streams: &'a mut BTreeMap<StreamId, Remains>, entry: &IndexEntry) -> &'a mut Remains {
    let remains = streams.entry(StreamId(entry.stream)).or_default();
    remains.end = remains.end.max(entry.offsets.end);
    remains
}

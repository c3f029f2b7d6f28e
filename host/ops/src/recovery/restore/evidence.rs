//! Reads the store in stages, and separates the restored history's data from the rest.
//!
//! The first stage finds the [`Boundary`]. What the later ones read depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_backup::archive::{Excluded, Lineage, RestoreRecord, is_pending};
use aedile_state::{ObjectId, State, StreamId, is_deleted};
use aedile_storage::source::{Layout, layout};
use aedile_storage::{StorageError, Store};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::base::{Origin, Refusal};
use super::boundary::{Boundary, Owner};
use super::fork::{Certainty, Fork, ForkDetector, Takeovers, lost_processes};
use super::inventory::{CLOCK_SKEW_MS, Differences, Inventory, Object, layouts};
use super::rebuild::OBJECT_MARGIN;
use super::refused;
use super::report::Base;
use super::select::{Pieces, overlapped, select};
use super::sources::{SetAside, Sources};
use super::versions::Version;
use super::wal::{Record, Wal};
use crate::recovery::patch::Stores;
use crate::recovery::{CONCURRENCY, Offsets, Progress, offsets};
use crate::{Error, format};

/// Everything that a restore has read.
#[derive(Debug)]
pub(super) struct Evidence {
    pub(super) origin: Origin,
    /// Without what is set aside.
    pub(super) inventory: Inventory,
    pub(super) wal: Wal,
    pub(super) differences: Differences,
    pub(super) boundary: Boundary,
    pub(super) streams: Sources,
    pub(super) pieces: BTreeMap<StreamId, Pieces>,
    pub(super) set_aside: SetAside,
    /// Whether the store has every log object that was written since the last known state.
    pub(super) has_whole_log: bool,
    /// What later restores must ignore.
    pub(super) excluded: Excluded,
    pub(super) warnings: Vec<String>,
}

impl Evidence {
    pub(super) async fn read(
        stores: Stores<'_>,
        mut origin: Origin,
        mut inventory: Inventory,
        mut wal: Wal,
        progress: &Progress,
    ) -> Result<Self, Refusal> {
        let store = stores.data;
        let mut boundary = Boundary::recorded_in(&origin.latest);
        boundary.add_copies(&Lineage::of(&origin.latest).restores);
        if let Some(successor) = &origin.successor {
            boundary.add_copies(&Lineage::of(&successor.state).restores);
        }
        inventory.remove_excluded(&boundary);
        wal.remove_excluded(&boundary);
        let mut differences = inventory.compare(store, &origin.base, progress).await?;
        let since = versions_since(&origin, &inventory);
        progress.set("reading the write-ahead log");
        let log_since = since.filter(|_| needs_log_history(&origin, &inventory, &wal));
        wal.read(stores, log_since).await?;
        let takeovers = Takeovers::of(&origin.latest, &inventory, &wal);
        let detector = ForkDetector {
            store,
            origin: &origin,
            inventory: &inventory,
            wal: &wal,
            takeovers: &takeovers,
            differences: &differences,
            progress,
        };
        boundary.fork = find_fork(detector).await?;
        boundary.lost = lost_processes(&wal.records, &origin.latest, &takeovers);
        boundary.until = origin.until;

        let has_whole_log = inventory.has_wal_versions && wal.is_complete_since(&origin.latest);
        let mut streams = Sources::default();
        let mut set_aside = SetAside::default();
        let mut warnings = Vec::new();
        let records = std::mem::take(&mut wal.records);
        let refusals = streams.add_log(
            records,
            &origin.latest,
            &differences,
            &boundary,
            &mut set_aside,
        );
        set_aside.add_logs_of(&origin.revived, &streams, &wal);
        progress.set("reading noncurrent versions");
        let versions = own_versions(&origin, &inventory, &boundary, since);
        match layouts_of_versions(store, &versions).await {
            Ok(found) => streams.add_versions(versions.into_iter().zip(found)),
            Err(error @ StorageError::Denied { .. }) if boundary.cut().is_none() => {
                warnings.push(format!("noncurrent versions were not used: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
        let mut excluded = boundary.excluded.clone();
        (excluded.refused).extend(streams.iter().flat_map(|(_, sources)| &sources.refused));
        if boundary.cut().is_some() {
            let owner =
                |object: &Object| boundary.classify(differences.write(&origin.base, object));
            streams.add_uploads(&differences, &inventory, |object| {
                owner(object) == Owner::AfterCut
            });
            let removed = inventory
                .objects
                .extract_if(.., |object| owner(object) != Owner::Restored);
            let removed = Vec::from_iter(removed);
            let found = layouts(store, &Vec::from_iter(&removed), progress).await?;
            for (object, (id, layout)) in removed.iter().zip(found) {
                // The log has counted a fork's records. Its objects can also hold copies of others.
                let is_foreign = owner(object) == Owner::OtherHistory && !has_whole_log;
                set_aside.add_object(id, &layout, is_foreign);
            }
            exclude(
                &mut excluded,
                &set_aside.objects,
                &inventory,
                &wal,
                &boundary,
            );
            differences = inventory.compare(store, &origin.base, progress).await?;
        }
        streams.add_uploads(&differences, &inventory, |_| true);
        let pieces =
            choose_pieces(store, &origin.base, &inventory, &mut differences, progress).await?;

        warnings.append(&mut origin.warnings);
        warnings.append(&mut inventory.warnings);
        warnings.extend(refusals);
        let mut evidence = Self {
            origin,
            inventory,
            wal,
            differences,
            boundary,
            streams,
            pieces,
            set_aside,
            has_whole_log,
            excluded,
            warnings,
        };
        evidence.warn();
        evidence
            .search_older_logs(stores, &takeovers, progress)
            .await?;
        Ok(evidence)
    }

    /// The newest known state of the restored history, and whether that is the database's.
    pub(super) fn newest(&self) -> (&State, bool) {
        match &self.origin.successor {
            Some(later) if later.is_restored || self.boundary.fork.is_none() => {
                (&later.state, later.chain.is_none())
            }
            _ => (&self.origin.latest, self.origin.is_database),
        }
    }

    /// Whether the store has writes of the restored history that a state of it cannot account for.
    pub(super) fn is_ahead_of(&self, state: &State) -> bool {
        // An interrupted restore leaves objects beyond the ids that it skips.
        let next = state.next_object_id().0;
        let next_ids = next..next.saturating_add(OBJECT_MARGIN);
        let is_unknown = |id: StreamId, epoch| match state.stream(id) {
            Some(row) => epoch > Some(row.epoch),
            None => id >= state.next_stream_id(),
        };
        (self.inventory.objects.iter()).any(|object| next_ids.contains(&object.id.0))
            || (self.streams.iter()).any(|(id, sources)| is_unknown(id, sources.epoch))
            || (self.wal.processes().keys()).any(|process| process.is_newer_than(state))
    }

    /// Looks for the records of gaps in the versions of the log that were deleted before the base.
    async fn search_older_logs(
        &mut self,
        stores: Stores<'_>,
        takeovers: &Takeovers,
        progress: &Progress,
    ) -> Result<(), Error> {
        if !self.inventory.has_wal_versions {
            return Ok(());
        }
        let gaps = self.gaps();
        if gaps.is_empty() {
            return Ok(());
        }
        progress.set("searching older versions of the write-ahead log");
        let mut found = Vec::new();
        let mut keep = |record: Record| {
            let entry = &record.block.entry;
            let mut gaps = gaps.get(&StreamId(entry.stream)).into_iter().flatten();
            if gaps.any(|gap| gap.start < entry.offsets.end && entry.offsets.start < gap.end) {
                found.push(record);
            }
        };
        // Versions expire, so this part of the log is expected to have defects.
        let defects = self.wal.defects.clone();
        match self.wal.scan(stores, Some(i64::MIN), &mut keep).await {
            Err(error) if matches!(error.backend(), Some(StorageError::Denied { .. })) => {
                (self.warnings).push(format!("older versions of the log were not used: {error}"));
            }
            scanned => scanned?,
        }
        self.wal.defects = defects;
        let latest = &self.origin.latest;
        let lost = lost_processes(&found, latest, takeovers);
        let mut streams: BTreeMap<StreamId, Vec<Record>> = BTreeMap::new();
        for record in found {
            let is_own = self.boundary.classify(record.write()) == Owner::Restored;
            if is_own && !lost.contains(&record.process) {
                let id = StreamId(record.block.entry.stream);
                streams.entry(id).or_default().push(record);
            }
        }
        for (id, mut records) in streams {
            refused::extract(&mut records, latest, self.differences.last_upload(id));
            self.streams
                .add_copies(id, records.into_iter().map(|record| record.block));
        }
        Ok(())
    }

    /// The offsets for which no source is known. A stream that the base lacks may have been trimmed
    /// up to its first known record.
    fn gaps(&self) -> BTreeMap<StreamId, Vec<Offsets>> {
        let Origin { base, latest, .. } = &self.origin;
        let known = base.streams_after(None).map(|row| row.id);
        let ids = BTreeSet::from_iter(known.chain(self.streams.iter().map(|(id, _)| id)));
        let mut gaps = BTreeMap::new();
        for id in ids.into_iter().filter(|&id| !is_deleted(base, id)) {
            let pieces = self.pieces.get(&id).into_iter().flat_map(Pieces::chosen);
            let mut found: Vec<Range<u64>> = pieces.map(|piece| piece.offsets.clone()).collect();
            found.extend(self.streams.offsets(id));
            found.extend(self.set_aside.own.get(&id).into_iter().flatten().cloned());
            let first = found.iter().map(|offsets| offsets.start).min();
            let start = base.stream(id).map(|row| row.start_offset).or(first);
            let rows = [base, latest]
                .into_iter()
                .filter_map(|state| state.stream(id));
            let end = (rows.map(|row| row.end_offset))
                .chain(found.iter().map(|offsets| offsets.end))
                .max();
            let missing = offsets::gaps(start.unwrap_or(0)..end.unwrap_or(0), found.into_iter());
            if !missing.is_empty() {
                gaps.insert(id, missing);
            }
        }
        gaps
    }

    fn warn(&mut self) {
        self.warnings.extend(self.boundary.lost.iter().map(|process| {
            format!(
                "the records that node {} logged in its epoch {} are not restored: the database lost \
                 their history, and their offsets have been issued again",
                process.node, process.epoch
            )
        }));
        self.warnings
            .extend(self.wal.defects.iter().map(ToString::to_string));
        let is_later =
            |restore: &&RestoreRecord| self.origin.until.is_some_and(|until| until < restore.time);
        let restores = Lineage::of(self.newest().0).restores;
        if let Some(restore) = restores
            .iter()
            .filter(is_later)
            .find(|restore| restore.objects_written > 0)
        {
            self.warnings.push(format!(
                "--until does not apply to the records that the restore of {} has copied",
                format::time(restore.time)
            ));
        }
        let restores = Lineage::of(&self.origin.latest).restores;
        let mut cuts = restores
            .iter()
            .filter(is_later)
            .filter(|restore| restore.until.is_some());
        if let Some(chain) = cuts.find_map(|restore| restore.chain) {
            self.warnings.push(format!(
                "what an earlier --until has set aside stays so; to replace its time, add --chain {chain}"
            ));
        }
        let mut restarts = self.wal.processes();
        restarts.retain(|process, _| {
            process.is_newer_than(self.newest().0) && self.origin.source != Base::Bucket
        });
        let Some(first) = restarts.values().min() else {
            return;
        };
        let nodes = BTreeSet::from_iter(
            restarts
                .keys()
                .map(|process| format!("node {}", process.node)),
        );
        let mut text = format!(
            "PicoMQ has started after the last known row ({}, by {})",
            Vec::from_iter(nodes).join(", "),
            format::time(*first)
        );
        match (&self.boundary.fork, self.has_whole_log) {
            (Some(_), true) => return,
            (Some(_), false) => {}
            (None, _) => {
                text += ". That is taken for an ordinary restart; if it was on another database and \
                         took writes, streams may get its records: pass --until with a time before \
                         that start";
            }
        }
        if !self.has_whole_log {
            text += ". A start on another database deletes the write-ahead log, and the store has no \
                     complete versions of it: the newest records may be lost, and their offsets issued again";
        }
        self.warnings.push(text);
    }
}

/// The time from which deleted versions may have records that the base lacks. Without a base,
/// they would bring back everything that was ever deleted.
fn versions_since(origin: &Origin, inventory: &Inventory) -> Option<i64> {
    let time = match origin.source {
        Base::Archive { time, .. } => time,
        Base::Bucket if !inventory.has_overwrites() => return None,
        _ => (origin.before_restart().as_ref().unwrap_or(origin)).known_until(),
    };
    Some(time.saturating_sub(CLOCK_SKEW_MS))
}

/// Whether the current objects of the log are not enough. A node that starts on another database
/// deletes its log without uploading it.
fn needs_log_history(origin: &Origin, inventory: &Inventory, wal: &Wal) -> bool {
    let archived = origin.before_restart();
    let known = &archived.as_ref().unwrap_or(origin).latest;
    let has_restarted = wal
        .processes()
        .keys()
        .any(|process| process.is_newer_than(known));
    has_restarted || origin.until.is_some() || inventory.has_overwrites()
}

async fn find_fork(detector: ForkDetector<'_>) -> Result<Option<Fork>, Refusal> {
    let origin = detector.origin;
    // A database that has lost only unarchived rows continues the archive, but the store tells.
    if let Some((origin, chain)) = origin.before_restart().as_ref().zip(origin.chain)
        && let Some(fork) = (ForkDetector { origin, ..detector })
            .find(Certainty::Proven)
            .await?
    {
        let evidence = fork.evidence;
        return Err(Refusal::Fork { chain, evidence });
    }
    let fork = detector
        .find(Certainty::SuspectedAfter(origin.until))
        .await?;
    let is_in_use = (origin.successor.as_ref())
        .is_some_and(|successor| successor.is_restored && !is_pending(&successor.state));
    if is_in_use && fork.is_some() && origin.until.is_none() {
        return Err(Refusal::Other(Error::Precondition(
            "this chain has been restored, and the cluster has run on the result. Its writes would be \
             set aside with those of the fork: omit --chain or, if you intend that, add --until"
                .to_owned(),
        )));
    }
    Ok(fork)
}

/// The versions that have replaced nothing of the restored history, and were deleted or overwritten.
fn own_versions(
    origin: &Origin,
    inventory: &Inventory,
    boundary: &Boundary,
    since: Option<i64>,
) -> Vec<(Version, Owner)> {
    let (base, known_until) = (&origin.base, origin.known_until());
    let own = |&id: &ObjectId| {
        let version = inventory
            .versions_since(id, known_until)
            .into_iter()
            .next()?;
        let owner = boundary.classify(version.write(id));
        let is_own = matches!(owner, Owner::Restored | Owner::AfterCut)
            && !base.has_other_size(id, version.source.size);
        let is_needed = base.is_live(id) || since.is_some_and(|since| version.replaced >= since);
        (is_own && is_needed && !version.is_current()).then_some((version, owner))
    };
    inventory.versions.keys().filter_map(own).collect()
}

async fn layouts_of_versions(
    store: &Store,
    versions: &[(Version, Owner)],
) -> Result<Vec<Layout>, StorageError> {
    let reads = stream::iter(0..versions.len()).map(|at| layout(store, &versions[at].0.source));
    reads.buffered(CONCURRENCY).try_collect().await
}

/// Excludes what is set aside for good. `inventory` has only the objects that are kept.
fn exclude(
    excluded: &mut Excluded,
    set_aside: &BTreeSet<ObjectId>,
    inventory: &Inventory,
    wal: &Wal,
    boundary: &Boundary,
) {
    let mut ids = set_aside.clone();
    for (&id, versions) in &inventory.versions {
        let is_late = |version: &Version| boundary.classify(version.write(id)) != Owner::Restored;
        if inventory.get(id).is_none() && versions.iter().any(is_late) {
            ids.insert(id);
        }
    }
    let ids = Vec::from_iter(ids);
    let kept_below = |id: ObjectId| inventory.objects.partition_point(|object| object.id < id);
    let ranges = ids.chunk_by(|one, next| kept_below(*one) == kept_below(*next));
    (excluded.objects).extend(ranges.map(|ids| (ids[0].0, ids[ids.len() - 1].0)));
    let processes = wal.processes().into_keys();
    (excluded.wal_epochs).extend(processes.map(|process| (process.node.0, process.epoch)));
}

/// Chooses each stream's objects. Records that have turned up replace their fillers.
async fn choose_pieces(
    store: &Store,
    base: &State,
    inventory: &Inventory,
    differences: &mut Differences,
    progress: &Progress,
) -> Result<BTreeMap<StreamId, Pieces>, StorageError> {
    let pieces = select(base, differences);
    let contested = overlapped(&pieces).into_iter();
    let contested: Vec<_> = contested.filter_map(|id| inventory.get(id)).collect();
    let mut fillers = layouts(store, &contested, progress).await?;
    fillers.retain(|(_, layout)| matches!(layout, Layout::Filler(_)));
    if fillers.is_empty() {
        return Ok(pieces);
    }
    differences
        .missing
        .extend(fillers.iter().map(|(id, _)| *id));
    Ok(select(base, differences))
}

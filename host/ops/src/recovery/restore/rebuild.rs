//! Rolls a base forward to what the store holds. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use aedile_runtime::hold::{self, Target};
use aedile_runtime::internal::{
    Chain, GENERATION_KEY, Lineage, STALE_RESTORE, STORE_KEY, generation, is_pending, node_epochs,
    supersedes,
};
use aedile_state::internal::Repair;
use aedile_state::{
    NodeId, ObjectId, ObjectKind, ObjectRef, Operation, Range, Ranges, Registry, State, Stream,
    StreamId,
};
use aedile_storage::internal::Layout;

use super::evidence::Evidence;
use super::report::{Base, LeftOut, Restore, RestoreOutcome, RestoreReport};
use super::select::{is_deleted, partly_used};
use super::streams::{self, LeadingVersions, format_of};
use super::survey::is_newer;
use crate::recovery::filler::Format;
use crate::recovery::names;
use crate::recovery::patch::{NewObject, too_long};
use crate::{Error, format};

/// Who holds the objects that a restore leaves out. Releasing this target releases them all.
pub const RESTORE_HOLDER: &str = "restore";

/// Ids to skip beyond the evidence, for those that were issued but left no trace.
const OBJECT_MARGIN: u64 = 10_000;
pub(super) const STREAM_MARGIN: u64 = 1000;
const PRODUCER_MARGIN: u64 = 1_000_000;

/// What a restore takes from its surroundings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context {
    pub(super) bucket: i16,
    pub(super) now: i64,
    pub(super) nonce: u64,
}

/// What a restore will write.
pub(super) struct Plan {
    /// The restored state, as yet without the uploads.
    pub(super) repair: Repair,
    pub(super) report: RestoreReport,
    /// New objects. They get the last ids before the next one, in this order.
    pub(super) uploads: Vec<(Stream, Vec<NewObject>)>,
    /// Why `--trim-gaps` is needed.
    unfillable: Option<String>,
    unreadable: Option<String>,
}

impl Plan {
    /// Fails unless the operator has agreed to everything that goes beyond writing the database.
    pub(super) fn check_consent(&self, request: &Restore) -> Result<(), Error> {
        let RestoreReport {
            fork,
            cut,
            objects_written,
            ..
        } = &self.report;
        if !request.accept_loss
            && let Some(reason) = &self.unreadable
        {
            return Err(Error::Unsafe(format!(
                "nothing was restored: {reason}. Make it readable, or add --accept-loss to restore without it"
            )));
        }
        if self.report.needs_accept_loss && !request.accept_loss {
            let reason = match (fork, cut) {
                (Some(evidence), _) => format!(
                    "PicoMQ has used the store with another database ({evidence}), so its writes must be set aside"
                ),
                (None, Some(cut)) => {
                    format!("everything after {} would be set aside", format::time(*cut))
                }
                (None, None) if *objects_written == 0 => {
                    "a consumer group's log must be trimmed past a gap".to_owned()
                }
                (None, None) => format!(
                    "{} must be written, to copy records or to fill gaps",
                    format::count(*objects_written, "data object")
                ),
            };
            return Err(Error::Precondition(format!(
                "nothing was restored: {reason}. Preview it without --yes, then add --accept-loss. \
                 For a rehearsal, do that only on a copy of the store"
            )));
        }
        match &self.unfillable {
            Some(reason) if !request.trim_gaps => Err(Error::Precondition(reason.clone())),
            _ => Ok(()),
        }
    }
}

/// Fails if the base is an unused restore, and the cluster has since issued ids that it skipped.
pub(super) fn check_skipped_ids(evidence: &Evidence) -> Result<(), Error> {
    let base = &evidence.origin.base;
    let next = base.next_stream_id();
    let mut skipped = evidence
        .streams
        .range(StreamId(next.0.saturating_sub(STREAM_MARGIN))..next);
    if is_pending(base) && skipped.next().is_some() {
        return Err(Error::Unsafe(STALE_RESTORE.to_owned()));
    }
    Ok(())
}

/// The attributes of a data object in this bucket.
pub(super) fn attributes(bucket: i16) -> u32 {
    u32::from(bucket.cast_unsigned()) << 2
}

struct Rebuild<'a> {
    evidence: &'a Evidence,
    base: &'a State,
    latest: &'a State,
    context: Context,
    repair: Repair,
    report: RestoreReport,
    uploads: Vec<(Stream, Vec<NewObject>)>,
    unfillable: Option<String>,
    changed: bool,
}

/// The outcome is `Unchanged` if the restored state adds nothing to the database.
pub(super) fn rebuild(evidence: &Evidence, request: &Restore, context: Context) -> Plan {
    let Evidence { origin, survey, .. } = evidence;
    let generations = survey.chains.iter().map(|chain| chain.generation);
    let report = RestoreReport {
        outcome: RestoreOutcome::Preview,
        base: origin.source.clone(),
        dialect: origin.base.dialect().to_string(),
        generation: generations
            .fold(generation(&origin.latest), u64::max)
            .saturating_add(1),
        objects_added: 0,
        objects_removed: 0,
        objects_written: 0,
        fork: evidence.fork.clone(),
        cut: evidence.cut,
        needs_accept_loss: evidence.cut.is_some() || origin.unreadable.is_some(),
        left_out: Vec::new(),
        streams: Vec::new(),
        next_object_id: 0,
        next_stream_id: 0,
        saved: None,
        damaged_wal: evidence.wal.damaged_keys(),
        warnings: evidence.warnings.clone(),
    };
    // A damaged chain can reach further than the database, which must then supersede it.
    let is_current = match (&origin.source, survey.chains.last()) {
        (&Base::Database { index }, Some(chain)) => {
            chain.end().row <= index || supersedes(&origin.base, chain)
        }
        (source, _) => matches!(source, Base::Database { .. }),
    };
    let mut rebuild = Rebuild {
        evidence,
        base: &origin.base,
        latest: &origin.latest,
        context,
        repair: Repair::new(&origin.base),
        report,
        uploads: Vec::new(),
        unfillable: None,
        changed: !is_current,
    };
    let registry = Registry::of(&origin.latest);
    let leading = match request.accept_loss || request.at.is_some() || evidence.cut.is_some() {
        true => LeadingVersions::Copied,
        false => LeadingVersions::Ignored,
    };
    rebuild.carry_over();
    rebuild.streams(&registry, leading);
    rebuild.objects();
    rebuild.names(&registry);
    rebuild.finish()
}

impl Rebuild<'_> {
    /// Keeps what must not go back in time: the nodes' epochs and the holds.
    fn carry_over(&mut self) {
        for (node, epoch) in node_epochs(self.latest) {
            self.repair.ensure_node(NodeId(node), epoch);
        }
        for process in self.evidence.wal.processes().keys() {
            self.repair.ensure_node(process.node, process.epoch);
        }
        for (key, value) in self.latest.kv_scan(hold::PREFIX, None) {
            self.repair.set_key(key, Some(value));
        }
    }

    fn streams(&mut self, latest_names: &Registry, leading: LeadingVersions) {
        let Self {
            evidence,
            base,
            latest,
            ..
        } = *self;
        let base_names = Registry::of(base);
        let known = base
            .streams_after(None)
            .chain(latest.streams_after(None))
            .map(|stream| stream.id);
        let ids: BTreeSet<_> = known.chain(evidence.streams.keys().copied()).collect();
        for id in ids.into_iter().filter(|&id| !is_deleted(base, id)) {
            let format = match base_names.name(id) {
                Some(_) => format_of(base, &base_names, id),
                None => format_of(latest, latest_names, id),
            };
            let restored = streams::restore(evidence, id, format, leading);
            let is_known = base.stream(id).or(latest.stream(id)).is_some();
            let is_empty = restored.report.readable.start == restored.report.readable.end;
            if restored.has_ignored_versions {
                self.report.warnings.push(format!(
                    "the first records of stream {id} are only in deleted versions, as after a trim; --accept-loss copies them back"
                ));
            }
            if !is_known && is_empty && restored.has_ignored_versions {
                continue;
            }
            match restored.patch.unfillable {
                Some(_) if format == Format::Internal => self.report.needs_accept_loss = true,
                Some(gap) => self
                    .report
                    .warnings
                    .push(self.unfillable.insert(too_long(id.0, gap)).clone()),
                None => {}
            }
            if base.stream(id) != Some(restored.row) {
                self.repair.set_stream(restored.row);
                self.changed = true;
            }
            if !restored.patch.objects.is_empty() {
                self.report.objects_written += restored.patch.objects.len() as u64;
                self.report.needs_accept_loss = true;
                self.uploads.push((restored.row, restored.patch.objects));
            }
            self.report.streams.push(restored.report);
        }
    }

    fn objects(&mut self) {
        let base = self.base;
        let Evidence {
            differences,
            pieces,
            ..
        } = self.evidence;
        let all = || {
            pieces
                .iter()
                .flat_map(|(&stream, pieces)| pieces.all.iter().map(move |piece| (stream, piece)))
        };
        let replaced: BTreeSet<_> = all()
            .filter(|(_, it)| it.known && !it.chosen)
            .map(|(_, it)| it.object)
            .collect();
        let mut added: BTreeMap<ObjectId, (Vec<Range>, Vec<u64>)> = BTreeMap::new();
        for (stream, piece) in
            all().filter(|(_, it)| it.chosen && (!it.known || replaced.contains(&it.object)))
        {
            let (ranges, sizes) = added.entry(piece.object).or_default();
            ranges.push(Range {
                stream,
                start_offset: piece.offsets.start,
                end_offset: piece.offsets.end,
            });
            sizes.push(piece.bytes);
        }
        for &id in differences.missing.union(&replaced) {
            self.repair.remove_object(id);
            self.report.objects_removed += u64::from(!added.contains_key(&id));
        }
        let mut reuses_old_object = false;
        for (id, (ranges, sizes)) in added {
            self.repair.add_object(&self.entry(id, ranges), &sizes);
            self.report.objects_added += u64::from(!base.is_live(id));
            reuses_old_object |= !base.is_live(id) && !is_newer(base, id);
        }
        for id in partly_used(pieces).keys() {
            self.report.warnings.push(format!(
                "only some ranges of object {id} are used; PicoMQ may be unable to compact it"
            ));
        }
        // The old object may be a part of a composite that is to be deleted with its parts.
        let stale = |id, operation| {
            self.evidence.survey.get(id).is_none()
                || reuses_old_object && operation == Operation::DeepDelete
        };
        let marks = base
            .marks_after(None)
            .filter(|&(_, id, operation)| stale(id, operation));
        self.repair
            .remove_marks(&marks.map(|(_, id, _)| id).collect::<Vec<_>>());
        self.hold_left_out(&replaced);
        self.changed |= self.report.objects_added + self.report.objects_removed > 0;
    }

    /// The catalog entry of a stored object that serves these ranges.
    fn entry(&self, id: ObjectId, ranges: Vec<Range>) -> ObjectRef {
        let Evidence {
            survey,
            differences,
            ..
        } = self.evidence;
        let ranges = Ranges::Many(ranges.into());
        if let Some(known) = self.base.object(id) {
            return ObjectRef { ranges, ..known };
        }
        let is_shared = match differences.unknown.get(&id) {
            Some(Layout::Blocks(blocks)) => blocks
                .iter()
                .any(|block| block.stream != ranges[0].stream.0),
            _ => false,
        };
        let kind = if is_shared || ranges.len() > 1 {
            ObjectKind::StreamSet
        } else {
            ObjectKind::Stream
        };
        // This node will compact it.
        let state = self.repair.state();
        let owners = ranges
            .iter()
            .filter_map(|range| Some(state.stream(range.stream)?.node));
        let mut nodes = owners.chain(state.nodes_after(None).map(|(node, _)| node));
        let (size, written) = survey
            .get(id)
            .map_or((0, 0), |object| (object.size, object.modified));
        ObjectRef {
            id,
            kind,
            node: nodes.find(|node| *node != NodeId::NONE).or(Some(NodeId(1))),
            size,
            attributes: attributes(self.context.bucket),
            committed_ms: written,
            data_ms: written,
            ranges: ranges.clone(),
        }
    }

    /// Holds the objects that this restore turns into orphans. Older orphans stay as they were.
    fn hold_left_out(&mut self, replaced: &BTreeSet<ObjectId>) {
        let base = self.base;
        let Evidence {
            differences,
            quarantined,
            ..
        } = self.evidence;
        let Context { now, nonce, .. } = self.context;
        let mut held: BTreeSet<Target> = hold::holds(self.latest)
            .iter()
            .map(|hold| hold.target)
            .collect();
        let unknown = differences
            .unknown
            .keys()
            .filter(|&&id| is_newer(base, id) || base.is_live(id));
        for &id in unknown.chain(replaced).chain(quarantined) {
            if self.repair.state().is_live(id) || !held.insert(Target::Object(id)) {
                continue;
            }
            // An expired reservation would hand the object to PicoMQ's cleaner.
            self.repair.end_reservation(id);
            let reason = match differences.unknown.get(&id) {
                _ if quarantined.contains(&id) => {
                    "it was written after the restored history ends".to_owned()
                }
                Some(Layout::Filler(_)) => "it is a filler of an earlier restore".to_owned(),
                Some(Layout::Invalid(reason)) => reason.clone(),
                Some(Layout::Links(_)) => {
                    "it is a composite, and its parts are used instead".to_owned()
                }
                Some(Layout::Blocks(blocks))
                    if blocks
                        .iter()
                        .all(|it| is_deleted(base, StreamId(it.stream))) =>
                {
                    "its streams were deleted".to_owned()
                }
                _ => "its records were trimmed, or overlap those of other objects".to_owned(),
            };
            let (key, value) = hold::entry(
                Target::Object(id),
                (RESTORE_HOLDER, &reason),
                (now, None),
                nonce,
            );
            self.repair.set_key(&key, Some(&value));
            self.report.left_out.push(LeftOut { id: id.0, reason });
            self.changed = true;
        }
    }

    /// Names the streams whose names are newer than the base.
    fn names(&mut self, latest_names: &Registry) {
        let base = self.base;
        let nonce = self.context.nonce;
        let generation = self.report.generation;
        let base_names = Registry::of(base);
        for (id, name) in latest_names.iter() {
            if base_names.name(id).is_none() && !Registry::contains(self.repair.state(), name) {
                let key = if name.starts_with('_') {
                    format!("/{name}")
                } else {
                    name.to_owned()
                };
                if base.kv_get(&key).is_none() {
                    for (key, value) in names::records_of(self.latest, &key) {
                        self.repair.set_key(&key, Some(&value));
                    }
                }
            }
        }
        let registry = Registry::of(self.repair.state());
        for stream in &mut self.report.streams {
            let id = StreamId(stream.id);
            stream.name = registry.name(id).map(str::to_owned);
            let has_grown = base
                .stream(id)
                .is_none_or(|row| row.end_offset < stream.readable.end && row.end_offset == 0);
            if stream.name.is_some() || !has_grown {
                continue;
            }
            let mut name = format!("{}{id}", names::RECOVERED_PREFIX);
            if Registry::contains(base, &name) {
                name = format!("{name}-{generation}");
            }
            match names::new_name(base, &name, id, u128::from(nonce) << 64 | u128::from(id.0)) {
                Ok(records) => {
                    records
                        .iter()
                        .for_each(|(key, value)| self.repair.set_key(key, Some(value)));
                    stream.name = Some(name);
                }
                Err(reason) => self
                    .report
                    .warnings
                    .push(format!("stream {id} has no name, because {reason}")),
            }
            self.changed = true;
        }
    }

    fn finish(mut self) -> Plan {
        let has_new_ids = self.evidence.survey.next_id > self.base.next_object_id().0;
        if self.changed || self.report.needs_accept_loss || has_new_ids {
            self.skip_ids();
            self.begin_history();
        } else {
            self.report.outcome = RestoreOutcome::Unchanged;
            self.report.generation = generation(self.base);
        }
        self.report.next_object_id = self.repair.state().next_object_id().0;
        self.report.next_stream_id = self.repair.state().next_stream_id().0;
        Plan {
            repair: self.repair,
            report: self.report,
            uploads: self.uploads,
            unfillable: self.unfillable,
            unreadable: self.evidence.origin.unreadable.clone(),
        }
    }

    fn skip_ids(&mut self) {
        let Evidence {
            streams, survey, ..
        } = self.evidence;
        let after_streams = streams.keys().next_back().map_or(0, |id| id.0 + 1);
        let object = survey.next_id.max(self.latest.next_object_id().0);
        self.repair.skip_ids(
            after_streams.max(self.latest.next_stream_id().0) + STREAM_MARGIN,
            object.saturating_add(OBJECT_MARGIN + self.report.objects_written),
            self.latest
                .next_producer_id()
                .saturating_add(PRODUCER_MARGIN),
        );
    }

    fn begin_history(&mut self) {
        let lineage = Lineage {
            supersedes: self.evidence.survey.chains.last().map(Chain::end),
            restored_epochs: Some(node_epochs(self.repair.state())),
            excluded: self.evidence.excluded.clone(),
        };
        self.repair.set_key(Lineage::KEY, Some(&lineage.encode()));
        self.repair.set_key(
            GENERATION_KEY,
            Some(self.report.generation.to_string().as_bytes()),
        );
        for (key, record) in names::restarted_ttls(self.repair.state(), self.context.now) {
            self.repair.set_key(&key, Some(&record));
        }
        // The store may have a new address, so nodes verify it again.
        self.repair.set_key(STORE_KEY, None);
    }
}

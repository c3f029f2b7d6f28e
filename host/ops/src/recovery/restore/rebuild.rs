//! Rolls a base forward to what the store holds. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use aedile_runtime::hold::{self, Target};
use aedile_runtime::internal::{GENERATION_KEY, STORE_KEY};
use aedile_state::internal::Repair;
use aedile_state::{
    NodeId, ObjectId, ObjectKind, ObjectRef, Operation, Range, Ranges, Registry, State, Stream,
    StreamId, StreamState,
};
use aedile_storage::internal::Layout;

use super::report::{Base, LeftOut, RestoreOutcome, RestoreReport, RestoredStream};
use super::select::{Pieces, is_deleted, partly_used, select};
use super::survey::{Differences, Survey, is_newer};
use super::wal::Wal;
use crate::recovery::{names, offsets};

/// Who holds the objects that a restore leaves out. Releasing this target releases them all.
pub const RESTORE_HOLDER: &str = "restore";

/// Ids to skip beyond the evidence, for those that were issued but left no trace.
const OBJECT_MARGIN: u64 = 10_000;
const STREAM_MARGIN: u64 = 1000;
const PRODUCER_MARGIN: u64 = 1_000_000;

/// Everything that a restore has read.
pub(super) struct Evidence<'a> {
    pub(super) base: &'a State,
    pub(super) source: Base,
    pub(super) survey: &'a Survey,
    pub(super) differences: &'a Differences,
    pub(super) wal: &'a Wal,
    pub(super) generation: u64,
    pub(super) bucket: i16,
    pub(super) now: i64,
    pub(super) nonce: u64,
}

struct Rebuild<'a> {
    evidence: Evidence<'a>,
    pieces: BTreeMap<StreamId, Pieces>,
    repair: Repair,
    report: RestoreReport,
    changed: bool,
}

/// Returns the restored state. The outcome is `Unchanged` if it adds nothing to the database.
pub(super) fn rebuild(evidence: Evidence<'_>) -> (Repair, RestoreReport) {
    let base = evidence.base;
    let report = RestoreReport {
        outcome: RestoreOutcome::Preview,
        base: evidence.source.clone(),
        dialect: base.dialect().to_string(),
        generation: evidence.generation,
        objects_added: 0,
        objects_removed: 0,
        left_out: Vec::new(),
        streams: Vec::new(),
        next_object_id: 0,
        next_stream_id: 0,
        saved: None,
        warnings: [&evidence.survey.warnings[..], &evidence.wal.warnings].concat(),
    };
    let mut rebuild = Rebuild {
        pieces: select(base, evidence.differences),
        repair: Repair::new(base),
        changed: !matches!(evidence.source, Base::Database { .. }),
        evidence,
        report,
    };
    rebuild.streams();
    rebuild.objects();
    rebuild.names();
    rebuild.finish()
}

impl Rebuild<'_> {
    fn streams(&mut self) {
        let Evidence { base, wal, .. } = self.evidence;
        for (&node, &epoch) in &wal.nodes {
            self.repair.ensure_node(node, epoch);
        }
        let known = base.streams_after(None).map(|stream| stream.id);
        let ids: BTreeSet<_> = known
            .chain(self.pieces.keys().chain(wal.streams.keys()).copied())
            .collect();
        for id in ids.into_iter().filter(|&id| !is_deleted(base, id)) {
            let (stream, report) = self.stream(id);
            if base.stream(id) != Some(stream) {
                self.repair.set_stream(stream);
                self.changed = true;
            }
            self.report.streams.push(report);
        }
    }

    fn stream(&mut self, id: StreamId) -> (Stream, RestoredStream) {
        let new = Stream {
            id,
            epoch: 0,
            start_offset: 0,
            end_offset: 0,
            state: StreamState::Closed,
            node: NodeId::NONE,
        };
        let mut stream = self.evidence.base.stream(id).unwrap_or(new);
        let none = Pieces::default();
        let pieces = self.pieces.get(&id).unwrap_or(&none);
        // No offset that was ever stored is issued again, even if its records are unusable.
        stream.end_offset = pieces
            .all
            .iter()
            .map(|piece| piece.offsets.end)
            .fold(stream.end_offset, u64::max);

        let runs = self
            .evidence
            .wal
            .streams
            .get(&id)
            .map_or(&[][..], Vec::as_slice);
        let mut pending: Vec<_> = runs
            .iter()
            .filter(|run| run.offsets.end > stream.end_offset)
            .collect();
        pending.sort_by_key(|run| (std::cmp::Reverse(run.epoch), run.offsets.start));
        let mut end = stream.end_offset;
        if let Some(run) = pending.first() {
            // A node recovers only the streams that are open on it, and only from their end.
            stream.end_offset = stream.end_offset.max(run.offsets.start);
            (stream.state, stream.node, end) = (StreamState::Opened, run.node, run.offsets.end);
        }
        for run in pending.iter().filter(|run| run.offsets.end > end) {
            let lost = offsets::Offsets::from(run.offsets.clone());
            self.report.warnings.push(format!(
                "stream {id}: PicoMQ will discard the offsets {lost} in the write-ahead log of node {}, which do not continue the stream",
                run.node
            ));
        }
        stream.epoch = runs
            .iter()
            .map(|run| run.epoch)
            .fold(stream.epoch, i64::max);
        if end > 0 {
            stream.epoch = stream.epoch.max(0);
        }

        let gaps = offsets::gaps(
            stream.start_offset..stream.end_offset,
            pieces.chosen().map(|piece| piece.offsets.clone()),
        );
        // Readers start at the first record that exists.
        if let Some(first) = gaps.first().filter(|gap| gap.start == stream.start_offset) {
            stream.start_offset = first.end;
        }
        let report = RestoredStream {
            id: id.0,
            name: None,
            readable: (stream.start_offset..end).into(),
            in_wal: end - stream.end_offset,
            wal_node: pending.first().map(|run| run.node.0),
            gaps,
        };
        (stream, report)
    }

    fn objects(&mut self) {
        let Evidence {
            base, differences, ..
        } = self.evidence;
        let all = || {
            self.pieces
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
        for id in partly_used(&self.pieces).keys() {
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
            base,
            survey,
            differences,
            bucket,
            ..
        } = self.evidence;
        let ranges = Ranges::Many(ranges.into());
        if let Some(known) = base.object(id) {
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
            attributes: u32::from(bucket.cast_unsigned()) << 2,
            committed_ms: written,
            data_ms: written,
            ranges: ranges.clone(),
        }
    }

    /// Holds the objects that this restore turns into orphans. Older orphans stay as they were.
    fn hold_left_out(&mut self, replaced: &BTreeSet<ObjectId>) {
        let Evidence {
            base,
            differences,
            now,
            nonce,
            ..
        } = self.evidence;
        let held: BTreeSet<Target> = hold::holds(base).iter().map(|hold| hold.target).collect();
        let unknown = differences
            .unknown
            .keys()
            .filter(|&&id| is_newer(base, id) || base.is_live(id));
        for &id in unknown.chain(replaced) {
            if self.repair.state().is_live(id) || held.contains(&Target::Object(id)) {
                continue;
            }
            let reason = match differences.unknown.get(&id) {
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
    fn names(&mut self) {
        let Evidence {
            base,
            nonce,
            generation,
            ..
        } = self.evidence;
        let registry = Registry::of(base);
        for stream in &mut self.report.streams {
            let id = StreamId(stream.id);
            stream.name = registry.name(id).map(str::to_owned);
            let has_grown = base
                .stream(id)
                .is_none_or(|row| row.end_offset < stream.readable.end && row.end_offset == 0);
            if stream.name.is_some() || !has_grown {
                continue;
            }
            let mut name = format!("/recovered/{id}");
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

    fn finish(mut self) -> (Repair, RestoreReport) {
        let Evidence {
            base,
            survey,
            generation,
            ..
        } = self.evidence;
        if self.changed || survey.next_id > base.next_object_id().0 {
            let after_streams = self.report.streams.last().map_or(0, |stream| stream.id + 1);
            // A deleted stream can have the highest id.
            let stream = after_streams.max(base.next_stream_id().0) + STREAM_MARGIN;
            let object = survey
                .next_id
                .max(base.next_object_id().0)
                .saturating_add(OBJECT_MARGIN);
            self.repair.skip_ids(
                stream,
                object,
                base.next_producer_id().saturating_add(PRODUCER_MARGIN),
            );
            self.repair
                .set_key(GENERATION_KEY, Some(generation.to_string().as_bytes()));
            for (key, record) in names::restarted_ttls(base, self.evidence.now) {
                self.repair.set_key(&key, Some(&record));
            }
            // The store may have a new address, so nodes verify it again.
            self.repair.set_key(STORE_KEY, None);
        } else {
            self.report.outcome = RestoreOutcome::Unchanged;
            self.report.generation = aedile_runtime::internal::generation(base);
        }
        self.report.next_object_id = self.repair.state().next_object_id().0;
        self.report.next_stream_id = self.repair.state().next_stream_id().0;
        (self.repair, self.report)
    }
}

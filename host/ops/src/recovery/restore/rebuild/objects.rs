//! Gives the restored catalog the chosen objects, and holds those that are left out.

use std::collections::{BTreeMap, BTreeSet};

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_state::{
    NodeId, ObjectId, ObjectKind, ObjectRef, Operation, Range, Ranges, StreamId, is_deleted,
};
use aedile_storage::source::Layout;

use super::{Context, RESTORE_HOLDER, Rebuild, attributes};
use crate::recovery::restore::evidence::Evidence;
use crate::recovery::restore::inventory::is_newer;
use crate::recovery::restore::report::LeftOut;
use crate::recovery::restore::select::partly_used;

impl Rebuild<'_> {
    pub(super) fn objects(&mut self) {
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
            .filter(|(_, candidate)| candidate.known && !candidate.chosen)
            .map(|(_, candidate)| candidate.object)
            .collect();
        let mut added: BTreeMap<ObjectId, (Vec<Range>, Vec<u64>)> = BTreeMap::new();
        for (stream, piece) in all().filter(|(_, candidate)| {
            candidate.chosen && (!candidate.known || replaced.contains(&candidate.object))
        }) {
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
        let partly_used = partly_used(pieces);
        for id in partly_used.keys() {
            self.report.warnings.push(format!(
                "only some ranges of object {id} are used; PicoMQ may be unable to compact it"
            ));
        }
        // The old object may be a part of a composite that is to be deleted with its parts.
        let stale = |id, operation| {
            self.evidence.inventory.get(id).is_none()
                || reuses_old_object && operation == Operation::DeepDelete
        };
        let marks = base
            .marks_after(None)
            .filter(|&(_, id, operation)| stale(id, operation));
        self.repair
            .remove_marks(&marks.map(|(_, id, _)| id).collect::<Vec<_>>());
        self.release_reused(|id| !partly_used.contains_key(&id));
        self.hold_left_out(&replaced);
        self.changed |= self.report.objects_added + self.report.objects_removed > 0;
    }

    /// The catalog entry of a stored object that serves these ranges.
    fn entry(&self, id: ObjectId, ranges: Vec<Range>) -> ObjectRef {
        let Evidence {
            inventory,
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
        let (size, written) = inventory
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

    /// Releases earlier restores' holds on the objects that this one puts back to use. PicoMQ will
    /// compact and delete them, which loses nothing.
    fn release_reused(&mut self, is_wholly_used: impl Fn(ObjectId) -> bool) {
        for hold in hold::holds(self.repair.state()) {
            if let Target::Object(id) = hold.target
                && hold.who == RESTORE_HOLDER
                && self.repair.state().is_live(id)
                && !self.newest.is_live(id)
                && is_wholly_used(id)
            {
                self.repair.set_key(&hold.key, None);
            }
        }
    }

    /// Holds the objects that this restore turns into orphans. Older orphans stay as they were.
    fn hold_left_out(&mut self, replaced: &BTreeSet<ObjectId>) {
        let base = self.base;
        let Evidence {
            differences,
            set_aside,
            ..
        } = self.evidence;
        let quarantined = &set_aside.objects;
        let Context { now, nonce, .. } = self.context;
        let mut held: BTreeSet<Target> = hold::holds(self.newest)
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
                        .all(|block| is_deleted(base, StreamId(block.stream))) =>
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
}

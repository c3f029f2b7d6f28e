//! Divides live bytes among streams, and finds those that can no longer be read.

use std::cmp::Reverse;
use std::collections::HashMap;

use aedile_control::model::ranges::range_sizes;
use aedile_state::{ObjectId, ObjectKind, Operation, Registry, State, StreamId};
use foldhash::fast::RandomState;

use super::classify::Classifier;
use super::{LiveUsage, RangeUsage, StreamUsage};

#[derive(Debug, Default)]
pub(super) struct Streams {
    /// Each stream's stored and trimmed bytes.
    sizes: HashMap<StreamId, (RangeUsage, RangeUsage), RandomState>,
    trimmed: RangeUsage,
    dead: RangeUsage,
}

impl Streams {
    /// Spreads `size` stored bytes over the ranges of the live object `id`. Returns whether
    /// the `trimmed` plugin would remove that object.
    pub(super) fn add(&mut self, rules: &Classifier, id: ObjectId, size: u64) -> bool {
        let state = &rules.state;
        let Some(object) = state.object(id) else {
            return false;
        };
        // Recorded sizes do not describe a composite's part, or a damaged object.
        let recorded = state.range_sizes(id).filter(|sizes| {
            let rest = sizes
                .iter()
                .try_fold(size, |rest, &part| rest.checked_sub(part));
            rest.is_some()
        });
        let (sizes, shared) = range_sizes(size, &object.ranges, recorded);
        let divided = shared || (sizes.len() > 1 && recorded.is_none());
        let mut removable = false;
        for (range, bytes) in object.ranges.iter().zip(sizes) {
            let Some(stream) = state.stream(range.stream) else {
                grow(&mut self.dead, bytes, shared);
                continue;
            };
            let (stored, trimmed) = self.sizes.entry(stream.id).or_default();
            grow(stored, bytes, shared);
            if stream.start_offset <= range.start_offset {
                continue;
            }
            let whole = range.end_offset <= stream.start_offset;
            let below = if whole {
                bytes
            } else {
                let offsets = |end: u64| u128::from(end - range.start_offset);
                (u128::from(bytes) * offsets(stream.start_offset) / offsets(range.end_offset))
                    as u64
            };
            grow(trimmed, below, divided || !whole);
            grow(&mut self.trimmed, below, divided || !whole);
            removable = whole && !rules.holds.streams.contains_key(&stream.id);
        }
        removable && object.kind == ObjectKind::Stream && !rules.is_held(id, Operation::DeepDelete)
    }

    /// The totals, with the `limit` largest streams.
    pub(super) fn report(self, state: &State, limit: usize) -> LiveUsage {
        let mut sizes: Vec<_> = self.sizes.into_iter().collect();
        sizes.sort_unstable_by_key(|&(id, (stored, _))| (Reverse(stored.bytes), id));
        let registry = Registry::of(state);
        let largest = sizes
            .iter()
            .take(limit)
            .map(|&(id, (stored, trimmed))| StreamUsage {
                id: id.0,
                name: registry.name(id).map(str::to_owned),
                bytes: stored.bytes,
                trimmed_bytes: trimmed.bytes,
                estimated: stored.estimated || trimmed.estimated,
            });
        LiveUsage {
            trimmed: self.trimmed,
            dead: self.dead,
            stream_count: sizes.len() as u64,
            streams: largest.collect(),
        }
    }
}

fn grow(total: &mut RangeUsage, bytes: u64, estimated: bool) {
    total.bytes = total.bytes.saturating_add(bytes);
    total.estimated |= estimated;
}

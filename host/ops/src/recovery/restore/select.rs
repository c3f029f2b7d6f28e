//! Chooses the objects that serve each stream. PicoMQ cannot read ranges that overlap.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aedile_state::{ObjectId, State, StreamId, is_deleted};
use aedile_storage::source::Layout;

use super::inventory::Differences;
use crate::recovery::offsets::cover;

/// Consecutive records of one stream in one object.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    pub(super) object: ObjectId,
    pub(super) offsets: Range<u64>,
    pub(super) bytes: u64,
    /// Whether the base has it.
    pub(super) known: bool,
    pub(super) chosen: bool,
}

/// A stream's pieces that end above its start offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Pieces {
    start: u64,
    pub(super) all: Vec<Piece>,
}

impl Pieces {
    pub(super) fn chosen(&self) -> impl Iterator<Item = &Piece> {
        self.all.iter().filter(|piece| piece.chosen)
    }

    fn covered(&self) -> u64 {
        self.chosen()
            .map(|piece| piece.offsets.end - piece.offsets.start.max(self.start))
            .sum()
    }

    /// Prefers the base's objects and then older ones, because a compaction may not have finished.
    fn choose(&mut self, excluded: &BTreeSet<ObjectId>) {
        let ranges = self.all.iter().map(|piece| {
            if excluded.contains(&piece.object) {
                (0..0, 0)
            } else if piece.known {
                (piece.offsets.clone(), 0)
            } else {
                (piece.offsets.clone(), piece.object.0.saturating_add(1))
            }
        });
        let chosen = cover(&ranges.collect::<Vec<_>>(), self.start);
        self.all.iter_mut().for_each(|piece| piece.chosen = false);
        chosen.into_iter().for_each(|at| self.all[at].chosen = true);
    }
}

/// The pieces of every stream that has any.
pub(super) fn select(base: &State, differences: &Differences) -> BTreeMap<StreamId, Pieces> {
    let mut streams = collect(base, differences);
    let mut excluded = BTreeSet::new();
    // The base's own choice stands wherever there is no alternative.
    for pieces in streams
        .values_mut()
        .filter(|pieces| pieces.all.iter().any(|piece| !piece.known))
    {
        pieces.choose(&excluded);
    }
    // PicoMQ compacts a shared object by its index, not by its catalog entry. So an object is
    // used whole or not at all, unless that would lose records.
    for (object, its_streams) in partly_used(&streams) {
        excluded.insert(object);
        let without = its_streams.iter().map(|stream| {
            let mut pieces = streams[stream].clone();
            pieces.choose(&excluded);
            (pieces.covered() >= streams[stream].covered()).then_some((*stream, pieces))
        });
        match without.collect::<Option<Vec<_>>>() {
            Some(without) => streams.extend(without),
            None => drop(excluded.remove(&object)),
        }
    }
    streams
}

fn collect(base: &State, differences: &Differences) -> BTreeMap<StreamId, Pieces> {
    let mut streams: BTreeMap<StreamId, Pieces> = BTreeMap::new();
    let mut add = |stream: StreamId, piece: Piece| {
        let start = base.stream(stream).map_or(0, |row| row.start_offset);
        if is_deleted(base, stream) || piece.offsets.end <= start.max(piece.offsets.start) {
            return;
        }
        let pieces = &mut streams
            .entry(stream)
            .or_insert(Pieces {
                start,
                all: Vec::new(),
            })
            .all;
        let continues = |last: &&mut Piece| {
            last.object == piece.object && last.offsets.end == piece.offsets.start
        };
        match pieces.last_mut().filter(continues) {
            Some(last) => {
                (last.offsets.end, last.bytes) = (piece.offsets.end, last.bytes + piece.bytes)
            }
            None => pieces.push(piece),
        }
    };
    for object in base
        .objects_after(None)
        .filter(|object| !differences.missing.contains(&object.id))
    {
        let sizes = base.range_sizes(object.id).unwrap_or_default();
        for (at, range) in object.ranges.iter().enumerate() {
            let offsets = range.start_offset..range.end_offset;
            let bytes = sizes.get(at).copied().unwrap_or(0);
            add(
                range.stream,
                Piece {
                    object: object.id,
                    offsets,
                    bytes,
                    known: true,
                    chosen: true,
                },
            );
        }
    }
    for (&object, layout) in &differences.unknown {
        // A composite's parts are ordinary objects, and stand in for it.
        let Layout::Blocks(blocks) = layout else {
            continue;
        };
        for block in blocks {
            let offsets = block.offsets.clone();
            let bytes = block.bytes.end - block.bytes.start;
            add(
                StreamId(block.stream),
                Piece {
                    object,
                    offsets,
                    bytes,
                    known: false,
                    chosen: false,
                },
            );
        }
    }
    streams
}

/// The objects that have both chosen and rejected pieces, with their streams.
pub(super) fn partly_used(
    streams: &BTreeMap<StreamId, Pieces>,
) -> BTreeMap<ObjectId, BTreeSet<StreamId>> {
    let all = || {
        streams
            .iter()
            .flat_map(|(&stream, pieces)| pieces.all.iter().map(move |piece| (stream, piece)))
    };
    let rejected: BTreeSet<_> = all()
        .filter(|(_, piece)| !piece.chosen)
        .map(|(_, piece)| piece.object)
        .collect();
    let mut partly: BTreeMap<ObjectId, BTreeSet<StreamId>> = BTreeMap::new();
    for (stream, piece) in
        all().filter(|(_, piece)| piece.chosen && rejected.contains(&piece.object))
    {
        partly.entry(piece.object).or_default().insert(stream);
    }
    partly
}

/// The base's objects that were chosen over another object's piece of the same offsets.
pub(super) fn overlapped(streams: &BTreeMap<StreamId, Pieces>) -> BTreeSet<ObjectId> {
    let mut objects = BTreeSet::new();
    for pieces in streams
        .values()
        .filter(|pieces| pieces.all.iter().any(|piece| !piece.chosen))
    {
        let mut known: Vec<_> = pieces.chosen().filter(|piece| piece.known).collect();
        known.sort_by_key(|piece| piece.offsets.end);
        for rejected in pieces.all.iter().filter(|piece| !piece.chosen) {
            let first = known.partition_point(|piece| piece.offsets.end <= rejected.offsets.start);
            let overlapping = known[first..]
                .iter()
                .take_while(|candidate| candidate.offsets.start < rejected.offsets.end);
            objects.extend(overlapping.map(|piece| piece.object));
        }
    }
    objects
}

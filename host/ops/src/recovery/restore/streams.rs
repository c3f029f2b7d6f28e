//! Decides where a restored stream ends, and which source serves each of its offsets.

use std::ops::Range;

use aedile_state::{NodeId, Registry, State, Stream, StreamId, StreamState};

use super::evidence::Evidence;
use super::report::RestoredStream;
use super::sources::StreamSources;
use super::wal::{Record, Recoverability};
use crate::recovery::blocks::Block;
use crate::recovery::filler::Format;
use crate::recovery::offsets;
use crate::recovery::patch::Patch;

/// The encoding of a stream's records.
pub(super) fn format_of(state: &State, registry: &Registry, id: StreamId) -> Format {
    if registry.internal_name(id).is_some() {
        return Format::Internal;
    }
    Format::of(
        state.dialect(),
        registry.name(id).and_then(|name| state.kv_get(name)),
    )
}

/// What becomes of deleted versions at the start of a stream, which a trim may have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeadingVersions {
    Copied,
    Ignored,
}

/// A stream as it will be restored.
#[derive(Debug)]
pub(super) struct Restored {
    pub(super) row: Stream,
    pub(super) patch: Patch,
    pub(super) report: RestoredStream,
    /// Whether [`LeadingVersions::Copied`] would have restored more.
    pub(super) has_ignored_versions: bool,
}

pub(super) fn restore(
    evidence: &Evidence,
    id: StreamId,
    format: Format,
    leading: LeadingVersions,
) -> Restored {
    let nothing = StreamSources::default();
    let sources = evidence.streams.get(id).unwrap_or(&nothing);
    let pieces = evidence
        .pieces
        .get(&id)
        .into_iter()
        .flat_map(|pieces| pieces.chosen());
    let stored: Vec<_> = pieces.map(|piece| piece.offsets.clone()).collect();
    let mut row = evidence.origin.base.stream(id).unwrap_or(Stream {
        id,
        epoch: 0,
        start_offset: 0,
        end_offset: 0,
        state: StreamState::Closed,
        node: NodeId::NONE,
    });
    let deleted = evidence.origin.deleted.get(&id).copied();
    if let Some(latest) = evidence.origin.latest.stream(id).or(deleted) {
        row = Stream {
            start_offset: row.start_offset,
            ..latest
        };
    }
    let has_taken_over = sources.epoch > Some(row.epoch);
    let committed = stored
        .iter()
        .map(|range| range.end)
        .fold(row.end_offset, u64::max);
    // No offset that was ever stored is issued again, even if its records are unusable.
    let end = committed.max(sources.end);
    row.end_offset = end;
    row.epoch = row.epoch.max(sources.epoch.unwrap_or(row.epoch));
    if end > 0 {
        row.epoch = row.epoch.max(0);
    }
    let mut wal_node = None;
    if evidence.boundary.cut().is_some() {
        // A node discards the log of every stream that is not open on it.
        row.state = StreamState::Closed;
    } else if let Some((node, start)) = recoverable_tail(&sources.wal, committed..end) {
        row.end_offset = start;
        row.state = StreamState::Opened;
        row.node = node;
        wal_node = Some(node.0);
    } else if sources.refused_on.contains(&row.node) && has_taken_over {
        row.state = StreamState::Closed;
    }

    let whole = row.start_offset..row.end_offset;
    let mut blocks = salvage(sources, whole.clone(), &stored);
    let count = blocks.len();
    if leading == LeadingVersions::Ignored {
        let first = stored
            .iter()
            .map(|range| range.start)
            .chain(first_discarded(sources, evidence, id))
            .min();
        blocks.retain(|block| first.is_some_and(|first| block.entry.offsets.end > first));
    }
    let patch = Patch::new(whole, &stored, &blocks, format);
    row.start_offset = patch.start;
    let report = RestoredStream {
        id: id.0,
        name: None,
        readable: (row.start_offset..end).into(),
        in_wal: end - row.end_offset,
        wal_node,
        gaps: patch.gaps.clone(),
    };
    Restored {
        row,
        patch,
        report,
        has_ignored_versions: blocks.len() < count,
    }
}

/// The node whose log has the last of the `uncommitted` offsets, and where its consecutive records
/// begin. A node recovers only the streams that are open on it, and only from their end.
fn recoverable_tail(records: &[Record], uncommitted: Range<u64>) -> Option<(NodeId, u64)> {
    let last = records
        .iter()
        .max_by_key(|record| (record.block.entry.offsets.end, record.epoch))?;
    let node = last.process.node;
    let mut start = uncommitted.end;
    for record in records.iter().rev().filter(|record| {
        record.process.node == node && record.recoverability == Recoverability::Recoverable
    }) {
        let offsets = &record.block.entry.offsets;
        if offsets.end != start || offsets.start < uncommitted.start {
            break;
        }
        start = offsets.start;
    }
    (start < uncommitted.end).then_some((node, start))
}

/// The first offset in the write-ahead log that, as far as the store shows, was never uploaded.
fn first_discarded(sources: &StreamSources, evidence: &Evidence, id: StreamId) -> Option<u64> {
    let committed = evidence
        .origin
        .latest
        .stream(id)
        .map_or(0, |row| row.end_offset);
    let uploaded = sources
        .versions
        .iter()
        .map(|version| version.entry.offsets.end)
        .fold(committed, u64::max);
    let records = sources
        .wal
        .iter()
        .filter(|record| record.recoverability != Recoverability::Uploaded);
    records
        .map(|record| record.block.entry.offsets.start)
        .filter(|start| *start >= uploaded)
        .min()
}

/// The blocks in versions and in the write-ahead log that best fill the gaps between `stored`.
fn salvage(sources: &StreamSources, whole: Range<u64>, stored: &[Range<u64>]) -> Vec<Block> {
    let gaps = offsets::gaps(whole.clone(), stored.iter().cloned());
    let fits = |offsets: &Range<u64>| {
        let gap = gaps.get(gaps.partition_point(|gap| gap.end < offsets.end));
        gap.is_some_and(|gap| gap.start <= offsets.start.max(whole.start))
    };
    // Of two records with one offset, only that of the later epoch was acknowledged.
    let newest = sources.epoch.unwrap_or(0);
    let logged = sources.wal.iter().map(|record| {
        (
            &record.block,
            newest.abs_diff(record.epoch).saturating_add(1),
        )
    });
    let all = sources
        .versions
        .iter()
        .map(|block| (block, 0))
        .chain(logged);
    let candidates: Vec<_> = all
        .filter(|(block, _)| fits(&block.entry.offsets))
        .collect();
    let ranges: Vec<_> = candidates
        .iter()
        .map(|(block, cost)| (block.entry.offsets.clone(), *cost))
        .collect();
    let chosen = offsets::cover(&ranges, whole.start).into_iter();
    chosen.map(|at| candidates[at].0.clone()).collect()
}

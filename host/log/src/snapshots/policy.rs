//! Decides when a snapshot is written, and how far the log is truncated.
//!
//! - The *row limit* asks for a snapshot at an interval of rows, and retains a tail of rows below it.
//!   It does not wait for the archive.
//! - The *byte limit* asks for an earlier snapshot and a shorter tail. Both wait for the archive,
//!   because a backup cannot use the rows below a snapshot.
//!
//! Under both, the rows must outweigh the state, so that snapshots at most double what is written.
//! A configured interval is followed exactly instead.
//!
//! The tail spares a lagging client a snapshot. Appends are at most once whatever its length: their
//! conditions refer to the snapshot's index.

use std::time::Duration;

use aedile_state::Mode;

use super::SnapshotRole;
use crate::store::RowSize;

/// The default interval of a standalone database.
const ROW_LIMIT: u64 = 1024;
/// The limit above the snapshot. It is half the journal, from which the archive takes the rows.
const BYTE_LIMIT: u64 = 8 << 20;
/// The limit below the snapshot: two of the largest appends.
const TAIL_BYTES: u64 = 8 << 20;
/// What storing and replaying a row costs beyond its payload.
const ROW_OVERHEAD: u64 = 256;
/// How long a standby leaves a due snapshot to the writer.
const STANDBY_DELAY: Duration = Duration::from_secs(10);

/// Which limits a client enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limits {
    /// A snapshot after exactly this many rows.
    Interval(u64),
    Rows,
    RowsAndBytes,
}

impl Limits {
    /// `None` if snapshots are left to PicoMQ.
    pub(super) fn of(mode: Mode, interval: Option<u64>, role: SnapshotRole) -> Option<Self> {
        match (interval, role) {
            (Some(rows), _) => mode
                .allows_snapshots()
                .then_some(Self::Interval(rows.max(1))),
            _ if !mode.truncates_log() => None,
            (None, SnapshotRole::Writer) => Some(Self::RowsAndBytes),
            (None, SnapshotRole::Independent | SnapshotRole::Standby) => Some(Self::Rows),
        }
    }
}

/// What the decision is made from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    pub(super) limits: Limits,
    pub(super) role: SnapshotRole,
    /// The index of the last applied row.
    pub(super) applied: u64,
    /// The index of the stored snapshot; 0 without one.
    pub(super) stored: u64,
    /// The payloads between those two.
    pub(super) logged_bytes: u64,
    pub(super) state_bytes: u64,
    /// The rows at and below the snapshot, newest first. Only the byte limit needs them.
    pub(super) tail: &'a [RowSize],
    /// The most rows that the tail retains.
    pub(super) tail_rows: u64,
    /// The index of the last [`SnapshotStep::Archive`] that was completed.
    pub(super) archived: u64,
    /// For how long the answer has been [`SnapshotStep::Defer`].
    pub(super) deferred_for: Duration,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotStep {
    /// The log is within its limits.
    Rest,
    /// A snapshot is due, but another client should write it.
    Defer,
    /// Have the rows up to this index archived.
    Archive(u64),
    /// Store the state at `index`, and delete the rows up to `truncate`.
    Snapshot { index: u64, truncate: u64 },
    /// Delete the rows up to this index.
    Truncate(u64),
}

pub(super) fn decide(facts: &Facts<'_>) -> SnapshotStep {
    let snapshot = |index: u64| SnapshotStep::Snapshot {
        index,
        truncate: index.saturating_sub(facts.tail_rows),
    };
    let rows = facts.applied.saturating_sub(facts.stored);
    let outweighs_state = facts.logged_bytes + rows * ROW_OVERHEAD >= facts.state_bytes;
    let exceeds_rows = match facts.limits {
        Limits::Interval(interval) => rows >= interval,
        Limits::Rows | Limits::RowsAndBytes => rows >= ROW_LIMIT && outweighs_state,
    };
    if exceeds_rows {
        return match facts.role {
            SnapshotRole::Standby if facts.deferred_for < STANDBY_DELAY => SnapshotStep::Defer,
            _ => snapshot(facts.applied),
        };
    }
    if facts.limits != Limits::RowsAndBytes {
        return SnapshotStep::Rest;
    }
    let surplus = surplus(facts.tail);
    let by_rows = facts.stored.saturating_sub(facts.tail_rows);
    let deletable = by_rows.max(surplus.unwrap_or(0).min(facts.archived));
    if (facts.tail.last()).is_some_and(|oldest| oldest.index <= deletable) {
        SnapshotStep::Truncate(deletable)
    } else if facts.archived > facts.stored {
        snapshot(facts.archived)
    } else if facts.logged_bytes >= BYTE_LIMIT && outweighs_state {
        SnapshotStep::Archive(facts.applied)
    } else {
        surplus.map_or(SnapshotStep::Rest, SnapshotStep::Archive)
    }
}

/// The newest row that does not fit in the tail. The snapshot's own row always stays, because
/// clients recognize their history by it.
fn surplus(tail: &[RowSize]) -> Option<u64> {
    let (newest, older) = tail.split_first()?;
    let mut bytes = newest.bytes;
    older.iter().find_map(|row| {
        bytes += row.bytes;
        (bytes > TAIL_BYTES).then_some(row.index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const STORED: u64 = 2000;

    fn logged(rows: u64, bytes_each: u64) -> Facts<'static> {
        Facts {
            limits: Limits::RowsAndBytes,
            role: SnapshotRole::Writer,
            applied: STORED + rows,
            stored: STORED,
            logged_bytes: rows * bytes_each,
            state_bytes: 1000,
            tail: &[],
            tail_rows: 1024,
            archived: 0,
            deferred_for: Duration::ZERO,
        }
    }

    fn snapshot(index: u64) -> SnapshotStep {
        let truncate = index - 1024;
        SnapshotStep::Snapshot { index, truncate }
    }

    #[test]
    fn only_an_early_snapshot_waits_for_the_archive() {
        assert_eq!(decide(&logged(7, MIB)), SnapshotStep::Rest);
        assert_eq!(decide(&logged(8, MIB)), SnapshotStep::Archive(2008));
        assert_eq!(decide(&logged(1023, MIB)), SnapshotStep::Archive(3023));
        assert_eq!(decide(&logged(1024, MIB)), snapshot(3024));
        let mut facts = logged(12, MIB);
        facts.archived = 2008;
        assert_eq!(decide(&facts), snapshot(2008));
    }

    #[test]
    fn a_large_state_delays_snapshots_unless_the_interval_is_configured() {
        let mut facts = logged(5000, 100);
        facts.state_bytes = 10 * MIB;
        assert_eq!(decide(&facts), SnapshotStep::Rest);
        facts.limits = Limits::Interval(5000);
        assert_eq!(decide(&facts), snapshot(7000));
    }

    #[test]
    fn the_tail_loses_only_rows_that_are_archived_or_beyond_the_row_limit() {
        for (rows, bytes, archived, expected) in [
            (1024, 100, STORED, SnapshotStep::Rest),
            (1025, 100, 0, SnapshotStep::Truncate(976)),
            (1024, MIB, 0, SnapshotStep::Archive(1992)),
            (1024, MIB, 1500, SnapshotStep::Truncate(1500)),
            (1024, MIB, STORED, SnapshotStep::Truncate(1992)),
            (2, 20 * MIB, STORED, SnapshotStep::Truncate(1999)),
            (1, 20 * MIB, STORED, SnapshotStep::Rest),
        ] {
            let indexes = (1..=STORED).rev().take(rows);
            let tail: Vec<_> = indexes.map(|index| RowSize { index, bytes }).collect();
            let facts = Facts {
                tail: &tail,
                archived,
                ..logged(0, 0)
            };
            assert_eq!(decide(&facts), expected, "{rows} rows of {bytes} bytes");
        }
    }
}

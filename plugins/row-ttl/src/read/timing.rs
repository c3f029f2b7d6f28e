//! Decides how many rows the next statement takes, from how long the last one took.

use std::time::Duration;

/// A statement's fixed cost, such as a round trip or a subquery, varies by up to this factor.
const OVERHEAD_FACTOR: u64 = 3;
/// No delete should take longer, unless its fixed cost is over half of this.
const LONGEST_WRITE_MS: u64 = 600;
/// The same for a read, for which SQLite's writers wait unless the file has a write-ahead log. It is
/// generous, because a window without old rows skips `where`, and so understates the fixed cost.
const LONGEST_READ_MS: u64 = 1000;

/// What a statement has cost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    took_ms: u64,
    /// The least time that statements of its kind have taken. Fewer rows would not save that.
    pub(crate) overhead_ms: u64,
}

impl Timing {
    /// `overhead_ms` is that of the earlier statements, or zero if there were none.
    pub(crate) fn new(time: Duration, overhead_ms: u64) -> Self {
        let took_ms = milliseconds(time);
        Self {
            took_ms,
            overhead_ms: match overhead_ms {
                0 => took_ms,
                earlier => earlier.min(took_ms),
            },
        }
    }

    /// The rows for a delete that takes about `aim` besides the overhead, if this one had `rows`.
    pub(crate) fn next_batch(self, rows: u64, aim: Duration) -> u64 {
        let aimed = milliseconds(aim) + OVERHEAD_FACTOR * self.overhead_ms;
        self.fitting(rows, aimed.min(self.tolerated(LONGEST_WRITE_MS)))
    }

    /// The rows for the next read, if this one had `rows`. A quick one grows by at least half.
    pub(crate) fn next_span(self, rows: u64) -> u64 {
        match self.fitting(rows, self.tolerated(LONGEST_READ_MS)) {
            fewer if fewer < rows => fewer,
            more => more.max(rows.saturating_add(rows / 2)),
        }
    }

    fn tolerated(self, longest_ms: u64) -> u64 {
        longest_ms.max(2 * self.overhead_ms)
    }

    fn fitting(self, rows: u64, time_ms: u64) -> u64 {
        (rows.saturating_mul(time_ms) / self.took_ms).max(1)
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::from(u32::try_from(time.as_millis()).unwrap_or(u32::MAX)).max(1)
}

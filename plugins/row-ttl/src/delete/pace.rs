//! Decides how large the next window is, and how long to wait before it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::read::timing::Timing;

/// Where at least one row in this many has expired, a single query finds a batch.
const DENSE_RATIO: u64 = 4;
/// The most rows that a statement reads, unless the batch is larger.
pub(crate) const MAX_SPAN: u64 = 50_000;
/// How much a span can grow at once.
const SPAN_GROWTH: u64 = 4;
/// A span aims below a full batch, because a window with too many rows is wasted.
pub(crate) const FILL_PERCENT: u64 = 90;
/// How much a batch shrinks after a failure.
const SHRINKAGE: u64 = 4;
/// A slower step, for example through a costly `where`, makes the next one smaller.
const SLOW_STEP: Duration = Duration::from_secs(2);

/// What bounds a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Aim {
    pub(crate) rows: u64,
    pub(crate) time: Duration,
}

/// How much a batch can grow at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Growth {
    /// Less than it shrinks, so that it closes in on a row that fails.
    #[default]
    Slow = 2,
    /// No batch has failed yet.
    Fast = 8,
}

/// How to find the next window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// Look for the end of a full batch within the span.
    Dense,
    /// Take the whole span, and count its expired rows.
    Sparse,
}

/// The size of the next window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pace {
    /// The most rows to delete in the next window.
    limit: u64,
    /// The rows to read for it. A smaller number than the dense span stands for that.
    span: u64,
    /// The least time that a batch has taken since the latest one of a single row.
    #[serde(default)]
    overhead_ms: u64,
    /// The least time that counting a window has taken.
    #[serde(default)]
    read_overhead_ms: u64,
    #[serde(default)]
    growth: Growth,
}

impl Pace {
    /// Nothing is known of what cascades and triggers make a row cost.
    pub(crate) const fn first(span: u64) -> Self {
        Self {
            limit: 1,
            span,
            overhead_ms: 0,
            read_overhead_ms: 0,
            growth: Growth::Fast,
        }
    }

    /// Brings a new or stored pace within its bounds.
    pub(crate) fn within(self, batch_size: u64) -> Self {
        Self {
            limit: self.limit.min(batch_size).max(1),
            span: self.span.min(MAX_SPAN),
            ..self
        }
    }

    pub(crate) fn is_smaller_than(self, other: Self) -> bool {
        (self.limit, self.span) < (other.limit, other.span)
    }

    pub(crate) fn limit(self) -> u64 {
        self.limit
    }

    pub(crate) fn span(self) -> u64 {
        self.span.max(self.limit * DENSE_RATIO)
    }

    pub(crate) fn search(self) -> Search {
        if self.span > self.limit * DENSE_RATIO {
            Search::Sparse
        } else {
            Search::Dense
        }
    }

    /// How many of the rows that a read has found are worth taking. None are if they fill no batch,
    /// and a few beyond the last full one are left to the next read.
    pub(crate) fn whole_batches(self, found: u64, capacity: u64) -> u64 {
        let rest = found % self.limit;
        match found {
            _ if found < self.limit.min(capacity) => 0,
            _ if found > rest && rest < self.limit / 2 => found - rest,
            _ => found,
        }
    }

    /// Adapts the span to the number of expired rows in the last one, and to the time of that count.
    pub(crate) fn after_counting(self, expired: u64, time: Duration) -> Self {
        let timing = Timing::new(time, self.read_overhead_ms);
        let filled = (self.span() * self.limit * FILL_PERCENT / 100).checked_div(expired);
        Self {
            span: next_span(self.span(), timing).min(filled.unwrap_or(u64::MAX)),
            read_overhead_ms: timing.overhead_ms,
            ..self
        }
    }

    /// Counts the next window before it deletes from it.
    pub(crate) fn sparse(self) -> Self {
        let span = (self.span() * SPAN_GROWTH).min(MAX_SPAN);
        Self { span, ..self }
    }

    /// Adapts the batch to the time that a delete of this many rows has taken.
    pub(crate) fn after_deleting(self, rows: u64, time: Duration, aim: Aim) -> Self {
        // A single row measures the overhead again, in case that has grown.
        let timing = Timing::new(time, if rows > 1 { self.overhead_ms } else { 0 });
        let limit = match timing.next_batch(rows, aim.time) {
            fewer if fewer < rows => fewer.min(self.limit),
            more => more.clamp(self.limit, self.limit * self.growth as u64),
        };
        let pace = Self {
            limit,
            overhead_ms: timing.overhead_ms,
            ..self
        };
        pace.within(aim.rows)
    }

    /// A smaller pace, if a step at this one took too long.
    pub(crate) fn after_taking(self, time: Duration) -> Option<Self> {
        (time > SLOW_STEP).then(|| Self {
            limit: (self.limit / SHRINKAGE).max(1),
            span: self.span / SHRINKAGE,
            ..self
        })
    }

    /// The pace for another try at a window of this many rows, unless it cannot be divided.
    pub(crate) fn after_failure(self, rows: u64) -> Option<Self> {
        let rows = rows.min(self.limit);
        (rows > 1).then(|| Self {
            limit: (rows / SHRINKAGE).max(1),
            ..self.row_by_row()
        })
    }

    /// Tries the next row by itself.
    pub(crate) fn row_by_row(self) -> Self {
        Self {
            limit: 1,
            span: 0,
            growth: Growth::Slow,
            ..self
        }
    }
}

/// The rows to read after a statement that has read this many.
pub(crate) fn next_span(span: u64, timing: Timing) -> u64 {
    let largest = span.saturating_mul(SPAN_GROWTH).min(MAX_SPAN);
    timing.next_span(span).min(largest)
}

/// How long to wait after deleting rows, so as to keep to a rate in rows per second.
pub(crate) fn pause(deleted: u64, spent: Duration, rate_limit: u64) -> Duration {
    Duration::from_micros(deleted.saturating_mul(1_000_000).div_ceil(rate_limit))
        .saturating_sub(spent)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: u64 = 1000;
    const AIM: Aim = Aim {
        rows: BATCH,
        time: Duration::from_millis(250),
    };
    const FULL: Pace = Pace {
        limit: BATCH,
        span: 0,
        ..Pace::first(0)
    };

    /// The rows and milliseconds of a run's first batches.
    fn batches(mut cost_ms: impl FnMut(u64) -> u64) -> Vec<(u64, u64)> {
        let mut pace = Pace::first(0);
        let batch = |_| {
            let (rows, ms) = (pace.limit, cost_ms(pace.limit));
            pace = pace.after_deleting(rows, Duration::from_millis(ms), AIM);
            (rows, ms)
        };
        (0..30).map(batch).collect()
    }

    #[test]
    fn a_batch_grows_only_while_it_stays_short() {
        assert_eq!(batches(|rows| 1 + rows / 100)[4].0, BATCH);
        for row_ms in [1, 7, 53, 200, 3000] {
            let longest = batches(|rows| rows * row_ms).into_iter().max().unwrap();
            assert!(longest.1 <= 600.max(2 * row_ms), "{longest:?}");
        }
    }

    #[test]
    fn a_fixed_cost_does_not_keep_batches_small() {
        for fixed_ms in [&[900, 1100][..], &[150, 400, 220, 310], &[30, 140]] {
            let mut fixed_ms = fixed_ms.iter().cycle();
            let batches = batches(|rows| fixed_ms.next().unwrap() + rows / 100);
            assert_eq!(batches[29].0, BATCH, "{batches:?}");
        }
    }

    #[test]
    fn a_span_grows_only_while_it_is_quick_to_count() {
        const ROW_MS: u64 = 8;
        let mut pace = Pace::first(16);
        for _ in 0..10 {
            pace = pace.after_counting(0, Duration::from_millis(pace.span() * ROW_MS));
            assert!((500..=1500).contains(&(pace.span() * ROW_MS)), "{pace:?}");
        }
    }

    #[test]
    fn a_subquery_that_the_first_window_has_skipped_does_not_keep_spans_small() {
        let mut pace = Pace::first(16).after_counting(0, Duration::ZERO);
        for _ in 0..20 {
            pace = pace.after_counting(0, Duration::from_millis(900));
        }
        assert_eq!(pace.span(), MAX_SPAN);
    }

    #[test]
    fn the_span_follows_the_density() {
        let mut pace = FULL;
        assert_eq!(pace.search(), Search::Dense);
        for _ in 0..5 {
            pace = pace.after_counting(0, Duration::ZERO);
        }
        assert_eq!((pace.search(), pace.span()), (Search::Sparse, MAX_SPAN));
        assert!(pace.after_counting(BATCH + 1, Duration::ZERO).span() < MAX_SPAN);
        assert_eq!(
            pace.after_counting(MAX_SPAN / 2, Duration::ZERO).search(),
            Search::Dense
        );
    }

    #[test]
    fn any_failing_row_is_isolated_in_a_few_steps() {
        for failing in 0..BATCH {
            let (mut pace, mut next, mut steps) = (FULL, 0, 0);
            loop {
                steps += 1;
                if next + pace.limit() <= failing {
                    next += pace.limit();
                    pace = pace.after_deleting(pace.limit(), Duration::ZERO, AIM);
                } else if let Some(smaller) = pace.after_failure(pace.limit()) {
                    pace = smaller;
                } else {
                    break;
                }
            }
            assert_eq!(next, failing);
            assert!(steps <= 32, "{failing} took {steps}");
        }
    }

    #[test]
    fn slow_steps_shrink_until_they_cannot() {
        let full = FULL.after_counting(0, Duration::ZERO);
        assert_eq!(full.after_taking(SLOW_STEP), None);
        let slower = |&pace: &Pace| {
            let next = pace.after_taking(SLOW_STEP * 2);
            next.filter(|next| next.is_smaller_than(pace))
        };
        let last = std::iter::successors(Some(full), slower).last().unwrap();
        assert_eq!((last.limit(), last.span()), (1, DENSE_RATIO));
    }

    #[test]
    fn a_damaged_pace_is_brought_within_bounds() {
        for (limit, span) in [(0, 0), (u64::MAX, u64::MAX)] {
            let pace = Pace {
                limit,
                span,
                ..FULL
            }
            .within(BATCH);
            assert!((1..=BATCH).contains(&pace.limit()) && pace.span() <= MAX_SPAN);
        }
    }

    #[test]
    fn a_pause_counts_the_time_already_spent() {
        let ms = Duration::from_millis;
        assert_eq!(pause(100, ms(30), 1000), ms(70));
        assert_eq!(pause(100, ms(300), 1000), ms(0));
        assert_eq!(pause(0, ms(0), 1), ms(0));
    }
}

//! Decides how large the next window is, and how long to wait before it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Where at least one row in this many has expired, a single query finds a batch.
const DENSE_RATIO: u64 = 4;
/// The most rows that a statement reads, unless the batch is larger.
pub(crate) const MAX_SPAN: u64 = 50_000;
/// How much a span can grow at once.
const SPAN_GROWTH: u64 = 4;
/// A span aims below a full batch, because a window with too many rows is wasted.
const FILL_PERCENT: u64 = 90;
/// A batch shrinks faster than it grows, so that it closes in on a row that fails.
const SHRINKAGE: u64 = 4;
const GROWTH: u64 = 2;
/// A slower step, for example through cascades or a costly `where`, makes the next one smaller.
const SLOW_STEP: Duration = Duration::from_secs(2);

/// How to find the next window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// Look for the end of a full batch within the span.
    Dense,
    /// Take the whole span, and count its expired rows.
    Sparse,
}

/// The size of the next window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Pace {
    /// The most rows to delete in the next window.
    limit: u64,
    /// The rows to read for it. A smaller number than the dense span stands for that.
    span: u64,
}

impl Pace {
    pub(crate) const FULL: Self = Self {
        limit: u64::MAX,
        span: 0,
    };

    /// Brings a new or stored pace within its bounds.
    pub(crate) fn within(self, batch_size: u64) -> Self {
        Self {
            limit: self.limit.clamp(1, batch_size),
            span: self.span.min(MAX_SPAN),
        }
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

    /// Adapts the span to the number of expired rows in the last one.
    pub(crate) fn after_counting(self, expired: u64) -> Self {
        let span = self.span();
        let fitting = (span * self.limit * FILL_PERCENT / 100).checked_div(expired);
        let span = fitting
            .unwrap_or(u64::MAX)
            .min(span * SPAN_GROWTH)
            .min(MAX_SPAN);
        Self { span, ..self }
    }

    pub(crate) fn after_success(self, batch_size: u64) -> Self {
        let limit = (self.limit * GROWTH).min(batch_size);
        Self { limit, ..self }
    }

    /// A smaller pace, if a step at this one took too long.
    pub(crate) fn after_taking(self, time: Duration) -> Option<Self> {
        (time > SLOW_STEP).then(|| Self {
            limit: (self.limit / SHRINKAGE).max(1),
            span: self.span / SHRINKAGE,
        })
    }

    /// The pace for another try at a window of this many rows, unless it cannot be divided.
    pub(crate) fn after_failure(self, rows: u64) -> Option<Self> {
        let rows = rows.min(self.limit);
        (rows > 1).then(|| Self {
            limit: (rows / SHRINKAGE).max(1),
            span: 0,
        })
    }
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

    #[test]
    fn the_span_follows_the_density() {
        let mut pace = Pace::FULL.within(BATCH);
        assert_eq!(pace.search(), Search::Dense);
        for _ in 0..5 {
            pace = pace.after_counting(0);
        }
        assert_eq!((pace.search(), pace.span()), (Search::Sparse, MAX_SPAN));
        assert!(pace.after_counting(BATCH + 1).span() < MAX_SPAN);
        assert_eq!(pace.after_counting(MAX_SPAN / 2).search(), Search::Dense);
    }

    #[test]
    fn any_failing_row_is_isolated_in_a_few_steps() {
        for failing in 0..BATCH {
            let (mut pace, mut next, mut steps) = (Pace::FULL.within(BATCH), 0, 0);
            loop {
                steps += 1;
                if next + pace.limit() <= failing {
                    next += pace.limit();
                    pace = pace.after_success(BATCH);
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
        let full = Pace::FULL.within(BATCH).after_counting(0);
        assert_eq!(full.after_taking(SLOW_STEP), None);
        let slower = |pace: &Pace| pace.after_taking(SLOW_STEP * 2).filter(|next| next < pace);
        let last = std::iter::successors(Some(full), slower).last().unwrap();
        assert_eq!((last.limit(), last.span()), (1, DENSE_RATIO));
    }

    #[test]
    fn a_damaged_pace_is_brought_within_bounds() {
        for (limit, span) in [(0, 0), (u64::MAX, u64::MAX)] {
            let pace = Pace { limit, span }.within(BATCH);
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

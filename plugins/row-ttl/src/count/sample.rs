//! Decides whether one statement can count a whole table, from the time that samples of it take.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How much a sample can grow at once. All samples together then read a fifteenth of the table.
const GROWTH: u64 = 16;

/// A random choice of a table's pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// It has one page in this many.
    ratio: u64,
}

impl Sample {
    /// The first sample, which has up to this many of the table's pages.
    pub(crate) fn first(pages: u64, table_pages: u64) -> Self {
        let mut ratio: u64 = 1;
        while ratio.saturating_mul(pages.max(1)) < table_pages {
            ratio = ratio.saturating_mul(GROWTH);
        }
        Self { ratio }
    }

    /// Its share of the table, unless it is the whole.
    pub(crate) fn percent(self) -> Option<f64> {
        (self.ratio > 1).then(|| 100.0 / self.ratio as f64)
    }

    /// The next sample, if one of at least twice the size should take no longer than `limit`.
    pub(crate) fn after(self, time: Duration, limit: Duration) -> Option<Self> {
        let growth = (limit.div_duration_f64(time) as u64).min(GROWTH);
        (growth > 1).then(|| Self {
            ratio: self.ratio.div_ceil(growth),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(3);

    /// The ratios of the statements for a million pages, each of which takes this time.
    fn ratios(time: impl Fn(u64) -> Duration) -> Vec<u64> {
        let next = |sample: &Sample| {
            sample
                .percent()
                .and(sample.after(time(sample.ratio), LIMIT))
        };
        let samples = std::iter::successors(Some(Sample::first(40, 1_000_000)), next);
        samples.map(|sample| sample.ratio).collect()
    }

    #[test]
    fn a_quick_table_is_read_whole_after_small_samples() {
        assert_eq!(ratios(|_| Duration::ZERO), [65_536, 4096, 256, 16, 1]);
        assert_eq!(Sample::first(40, 40).percent(), None);
    }

    #[test]
    fn no_statement_is_expected_to_exceed_the_limit() {
        for seconds in 1..2000 {
            let time = |ratio| Duration::from_secs(seconds) / ratio as u32;
            let last = *ratios(time).last().unwrap();
            assert!(time(last) <= LIMIT, "{seconds}");
            assert!(seconds > 1 || last == 1);
        }
    }

    #[test]
    fn one_stall_does_not_end_the_attempt() {
        let time = |ratio| Duration::from_secs((ratio == 16).into());
        assert_eq!(ratios(time)[3..], [16, 6, 1]);
    }
}

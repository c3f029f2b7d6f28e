//! Decides how many pages of a PostgreSQL table the next statement takes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::delete::pace;
use crate::read::timing::Timing;
use crate::table::catalog::Heap;

/// The most pages of each partition that a statement reads.
const MAX_PAGES: u64 = 1024;
/// Converts the rows of a first window to pages.
const USUAL_ROWS_PER_PAGE: u64 = 100;
/// If a single page takes longer, only an index can make the steps small enough.
const SLOW_PAGE: Duration = Duration::from_secs(1);
/// A batch is not guessed where a page has fewer expired rows. This bounds the work that is rolled
/// back if suddenly all rows have expired.
const MIN_GUESSED_ROWS_PER_PAGE: f64 = 8.0;
/// How many mean deviations a guess stays below a full batch. About one in a hundred is too large.
const MARGIN: f64 = 4.0;
/// The deviation, as a share of the mean, until batches have shown it.
const FIRST_DEVIATION: f64 = 1.0 / 64.0;
/// The weight of the latest batch in an estimate.
const GAIN: f64 = 0.25;

/// The expired rows for each page's number, in all partitions together.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Density {
    mean: f64,
    deviation: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stride {
    /// The pages of the next read.
    pages: u64,
    /// The least time that a read has taken.
    overhead_ms: u64,
    /// That of the latest pages, unless it has just changed.
    density: Option<Density>,
}

impl Stride {
    /// For a first read of about this many rows.
    pub(crate) fn first(rows: u64, heap: Option<&Heap>) -> Self {
        let tables = heap.map_or(1, |heap| heap.tables.max(1));
        Self {
            pages: rows / USUAL_ROWS_PER_PAGE / tables,
            ..Self::default()
        }
    }

    pub(crate) fn pages(self) -> u64 {
        self.pages.clamp(1, MAX_PAGES)
    }

    /// Adapts to the time that a read has taken. `None` if even one page takes too long.
    pub(crate) fn after_reading(self, time: Duration) -> Option<Self> {
        let timing = Timing::new(time, self.overhead_ms);
        (self.pages() > 1 || time <= SLOW_PAGE).then(|| Self {
            pages: pace::next_span(self.pages(), timing),
            overhead_ms: timing.overhead_ms,
            ..self
        })
    }

    /// The stride for another try after a read has timed out, unless it cannot be smaller.
    pub(crate) fn after_timeout(self) -> Option<Self> {
        (self.pages() > 1).then_some(Self { pages: 1, ..self })
    }

    /// Keeps the next read below `limit` rows, if these pages had `rows`.
    pub(crate) fn fitting(self, pages: u64, rows: u64, limit: u64) -> Self {
        let fitting = (pages * limit * pace::FILL_PERCENT / 100).checked_div(rows);
        let pages = self.pages.min(fitting.unwrap_or(u64::MAX));
        Self { pages, ..self }
    }

    /// Notes the expired rows that a listing has found on these pages.
    pub(crate) fn with_density(self, pages: u64, expired: u64) -> Self {
        let mean = expired as f64 / pages as f64;
        let deviation = mean * FIRST_DEVIATION;
        let density = Some(Density { mean, deviation });
        Self { density, ..self }
    }

    /// The pages that should have almost `rows` expired rows, if so many have expired that listing
    /// them would be a waste.
    pub(crate) fn guess(self, rows: u64, tables: u64) -> Option<u64> {
        let Density { mean, deviation } = self.density?;
        let is_dense = mean >= MIN_GUESSED_ROWS_PER_PAGE * tables as f64;
        let pages = (rows as f64 / (mean + MARGIN * deviation.abs())) as u64;
        (is_dense && pages > 0).then_some(pages)
    }

    /// Adapts to the expired rows that a guess has met, of which `limit` were allowed.
    pub(crate) fn after_guess(self, pages: u64, rows: u64, limit: u64) -> Self {
        let latest = rows as f64 / pages as f64;
        let density = self.density.filter(|old| latest >= old.mean * GAIN);
        let density = density.map(|Density { mean, deviation }| Density {
            mean: if rows > limit {
                latest
            } else {
                mean + GAIN * (latest - mean)
            },
            deviation: deviation + GAIN * ((latest - mean).abs() - deviation),
        });
        Self { density, ..self }
    }

    /// Lists the next pages.
    pub(crate) fn without_guess(self) -> Self {
        let density = None;
        Self { density, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: u64 = 1000;
    const CAPACITY: u64 = 20_000;

    /// The sizes of the guessed batches on pages with these numbers of expired rows.
    fn guesses(mut table: &[u64]) -> Vec<u64> {
        let first = table[..40].iter().sum();
        let mut stride = Stride::default().with_density(40, first);
        let mut sizes = Vec::new();
        while let Some(pages) = stride.guess(BATCH, 1)
            && let Some((window, rest)) = table.split_at_checked(pages as usize)
        {
            let rows = window.iter().sum();
            stride = stride.after_guess(pages, rows, BATCH);
            sizes.push(rows);
            if rows <= BATCH {
                table = rest;
            }
        }
        sizes
    }

    #[test]
    fn even_pages_fill_each_batch() {
        assert!(guesses(&[90; 2000])[20..].iter().all(|&rows| rows == 990));
    }

    #[test]
    fn random_pages_rarely_overfill_a_batch() {
        let coin_flips = |page: u64| aedile_plugin::fingerprint(page).count_ones().into();
        let sizes = guesses(&(0..60_000).map(coin_flips).collect::<Vec<_>>());
        let too_large = sizes.iter().filter(|&&rows| rows > BATCH).count();
        assert!(too_large * 50 < sizes.len(), "{too_large}");
        assert!(sizes.iter().sum::<u64>() / sizes.len() as u64 >= 880);
    }

    #[test]
    fn a_sudden_rise_costs_one_bounded_rollback() {
        let sizes = guesses(&[[9; 1000], [226; 1000]].concat());
        let too_large: Vec<_> = sizes.iter().filter(|&&rows| rows > BATCH).collect();
        assert!(too_large.len() <= 2, "{too_large:?}");
        assert!(too_large.iter().all(|&&rows| rows <= 29 * BATCH));
    }

    #[test]
    fn sparse_pages_and_small_batches_are_listed() {
        assert_eq!(guesses(&[7; 1000]), [0; 0]);
        let sizes = guesses(&[[90; 1000], [0; 1000]].concat());
        assert!(sizes.iter().filter(|&&rows| rows == 0).count() <= 1);
        let stride = Stride::default().with_density(1, 90);
        assert_eq!((stride.guess(50, 1), stride.guess(BATCH, 12)), (None, None));
    }

    #[test]
    fn reads_grow_while_they_are_quick_and_fit_a_listing() {
        let quick = |stride: Stride, _| stride.after_reading(Duration::ZERO).unwrap();
        let largest = (0..10).fold(Stride::first(16, None), quick);
        assert_eq!(largest.pages(), MAX_PAGES);
        let fitted = largest.fitting(200, CAPACITY, CAPACITY);
        assert_eq!(fitted.pages(), 180);
        let smallest = fitted.after_timeout().unwrap();
        assert_eq!(smallest.after_timeout(), None);
        assert_eq!(smallest.after_reading(SLOW_PAGE * 2), None);
    }
}

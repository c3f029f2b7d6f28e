//! Decides how a sweep gets past rows whose delete fails by mistake, such as a broken trigger's.
//! A delete that takes too long counts as such a fault.
//!
//! After a few faults in a row, it skips ahead and tries one row, doubling the distance as it goes.
//! If that row can be deleted, some of the skipped ones probably can too, so it goes back to them.
//! Where good and faulty rows alternate, it tries every row, and then passes the skipped ones again.

use aedile_plugin::sql::Error;
use serde::{Deserialize, Serialize};

use crate::count::counts::Kept;
use crate::delete::pace::MAX_SPAN;
use crate::read::route::Route;

/// The faults in a row that cause no skip.
const TOLERATED: u32 = 3;
const SKIPS_PER_DOUBLING: u32 = 3;
/// How many further faults a good row between faulty ones pays for, and the most that add up.
const REWARD: u32 = 24;
const MAX_CREDIT: u32 = 100;
/// This many such rows are worth another pass. A single run of good rows yields one.
const ALTERNATIONS: u32 = 3;
const MAX_REPEATS: u32 = 2;
/// The most characters of an error that are stored and quoted.
const QUOTED_CHARS: usize = 400;

/// A place in the sweep, and what the run had kept until then.
pub(crate) type Place = (Route, Kept);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Faults {
    /// The run's first error.
    pub(crate) first: Option<String>,
    /// The faults since a row was last deleted.
    streak: u32,
    /// The skips among them.
    skips: u32,
    /// The further faults that cause no skip.
    credit: u32,
    /// Whether the latest fault has yet to be followed by its skip.
    is_skip_due: bool,
    /// Where the skip before the next row began.
    latest_skip: Option<Place>,
    /// Where this pass first skipped rows.
    first_skip: Option<Place>,
    /// The good rows that this pass has found right after faulty ones.
    alternations: u32,
    repeats: u32,
}

impl Faults {
    pub(crate) fn record(&mut self, error: &Error) {
        let quote = || error.to_string().chars().take(QUOTED_CHARS).collect();
        self.first.get_or_insert_with(quote);
        self.extend_streak();
    }

    pub(crate) fn extend_streak(&mut self) {
        self.streak = self.streak.saturating_add(1);
        if self.streak > TOLERATED {
            self.is_skip_due = self.credit == 0;
            self.credit = self.credit.saturating_sub(1);
        }
    }

    /// The rows to skip now. The seed varies them, so that each run tries other rows.
    pub(crate) fn due_skip(&self, seed: u64) -> Option<u64> {
        let least = (2_u64.saturating_pow(self.skips / SKIPS_PER_DOUBLING)).min(MAX_SPAN / 2);
        let extra = seed.rotate_left(7 * (self.skips % u64::BITS)) % least;
        self.is_skip_due.then_some(least + extra)
    }

    /// Notes that the skip is done. `from` is where it began, unless there was nothing to skip.
    pub(crate) fn skipped(&mut self, from: Option<Place>) {
        self.is_skip_due = false;
        self.skips = self.skips.saturating_add(1);
        if self.first_skip.is_none() {
            self.first_skip.clone_from(&from);
        }
        self.latest_skip = from;
    }

    /// Notes that a row was deleted, and returns the place to go back to.
    pub(crate) fn end_streak(&mut self) -> Option<Place> {
        if self.streak > 0 && self.latest_skip.is_none() {
            self.credit = (self.credit + REWARD).min(MAX_CREDIT);
            self.alternations = self.alternations.saturating_add(1);
        }
        (self.streak, self.skips) = (0, 0);
        self.latest_skip.take()
    }

    /// Forgets all but the first error, for a pass in which other rows may fail.
    pub(crate) fn start_afresh(&mut self) {
        *self = Self {
            first: self.first.take(),
            ..Self::default()
        };
    }

    /// Notes that the sweep has reached its end, and returns the place for another pass.
    pub(crate) fn end_pass(&mut self) -> Option<Place> {
        let is_promising = self.alternations >= ALTERNATIONS && self.repeats < MAX_REPEATS;
        let place = self.first_skip.take().filter(|_| is_promising)?;
        *self = Self {
            first: self.first.take(),
            credit: MAX_CREDIT,
            repeats: self.repeats + 1,
            ..Self::default()
        };
        Some(place)
    }
}

#[cfg(test)]
mod tests {
    use aedile_plugin::sql::ErrorKind;

    use super::*;

    fn skip_after_fault(faults: &mut Faults, message: &str) -> u64 {
        faults.record(&Error::new(ErrorKind::Constraint, message));
        let skip = faults.due_skip(0);
        if skip.is_some() {
            faults.skipped(None);
        }
        skip.unwrap_or_default()
    }

    #[test]
    fn the_distance_doubles_while_every_row_fails() {
        let mut faults = Faults::default();
        let skips = (0..100).map(|number| skip_after_fault(&mut faults, &number.to_string()));
        let skips: Vec<_> = skips.collect();
        assert_eq!(skips[..10], [0, 0, 0, 1, 1, 1, 2, 2, 2, 4]);
        assert_eq!(skips[99], MAX_SPAN / 2);
        assert_eq!(faults.first.as_deref(), Some("0"));
    }

    #[test]
    fn no_row_is_skipped_while_one_in_twenty_is_good() {
        let mut faults = Faults::default();
        skip_after_fault(&mut faults, "broken");
        for _ in 0..10 {
            faults.end_streak();
            assert!((0..19).all(|_| skip_after_fault(&mut faults, "broken") == 0));
        }
    }
}

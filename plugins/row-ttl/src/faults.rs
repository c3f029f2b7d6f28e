//! Decides how a sweep gets past rows whose delete fails by mistake, such as a broken trigger's.
//!
//! After a few faults in a row, it skips ahead and tries one row, doubling the distance each time.
//! If that row can be deleted, some of the skipped ones probably can too, so it goes back to them.

use aedile_plugin::sql::Error;
use serde::{Deserialize, Serialize};

use crate::counts::Kept;
use crate::pace::MAX_SPAN;
use crate::walk::Route;

/// The faults in a row that cause no skip.
const TOLERATED: u32 = 3;
/// The most characters of an error that are stored and quoted.
const QUOTED_CHARS: usize = 400;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Faults {
    /// The run's first error.
    pub(crate) first: Option<String>,
    /// The faults since a row was last deleted.
    streak: u32,
    /// Whether the latest fault has yet to be followed by its skip.
    is_skip_due: bool,
    /// Where the streak's latest skip began, and what the run had kept until then.
    skipped_from: Option<(Route, Kept)>,
}

impl Faults {
    pub(crate) fn record(&mut self, error: &Error) {
        let quote = || error.to_string().chars().take(QUOTED_CHARS).collect();
        self.first.get_or_insert_with(quote);
        self.streak = self.streak.saturating_add(1);
        self.is_skip_due = self.streak > TOLERATED;
    }

    /// The rows to skip now. The seed varies them, so that each run tries other rows.
    pub(crate) fn due_skip(&self, seed: u64) -> Option<u64> {
        let doublings = self.streak.saturating_sub(TOLERATED + 1);
        let least = 2_u64.saturating_pow(doublings).min(MAX_SPAN / 2);
        self.is_skip_due.then(|| least + seed % least)
    }

    /// Notes that the skip is done. `from` is where it began, unless there was nothing to skip.
    pub(crate) fn skipped(&mut self, from: Option<(Route, Kept)>) {
        self.is_skip_due = false;
        self.skipped_from = from;
    }

    /// Notes that a row was deleted, and returns the place to go back to.
    pub(crate) fn end_streak(&mut self) -> Option<(Route, Kept)> {
        self.streak = 0;
        self.skipped_from.take()
    }
}

#[cfg(test)]
mod tests {
    use aedile_plugin::sql::ErrorKind;

    use super::*;

    #[test]
    fn the_distance_doubles_until_a_row_is_deleted() {
        let mut faults = Faults::default();
        let mut skip_after = |message: &str| {
            faults.record(&Error::new(ErrorKind::Constraint, message));
            let skip = faults.due_skip(0);
            faults.skipped(None);
            skip.unwrap_or_default()
        };
        let skips = Vec::from_iter((0..100).map(|number| skip_after(&number.to_string())));
        assert_eq!(skips[..8], [0, 0, 0, 1, 2, 4, 8, 16]);
        assert_eq!(skips[99], MAX_SPAN / 2);
        faults.end_streak();
        faults.record(&Error::new(ErrorKind::Constraint, "later"));
        assert_eq!(faults.due_skip(0), None);
        assert_eq!(faults.first.as_deref(), Some("0"));
    }
}

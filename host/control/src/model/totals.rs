//! What all ticks of a run have done, and how its result says so.

use aedile_log::RunRecord;
use serde::{Deserialize, Serialize};

use super::trigger::Items;

/// The work of a run's ticks, in all of its attempts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Totals {
    /// The items that the plugin reported as done.
    pub done: u64,
    /// The items that it reported as failed.
    pub failed: u64,
    /// The rows that committed SQL statements have inserted, updated or deleted.
    pub changed_rows: u64,
    /// Whether a crash, an interruption or a failure may have left some work uncounted.
    pub at_least: bool,
}

impl Totals {
    /// Those that an entry of the history has recorded.
    pub fn of(run: &RunRecord) -> Option<Self> {
        Self::deserialize(&run.detail["totals"]).ok()
    }

    /// Saturates, because a plugin can report any count.
    pub fn add(&mut self, more: Self) {
        self.done = self.done.saturating_add(more.done);
        self.failed = self.failed.saturating_add(more.failed);
        self.changed_rows = self.changed_rows.saturating_add(more.changed_rows);
        self.at_least |= more.at_least;
    }

    pub(crate) fn items(self) -> Items {
        Items {
            done: self.done,
            failed: self.failed,
        }
    }

    /// Whether any work is known.
    pub fn has_work(self) -> bool {
        self.done > 0 || self.changed_rows > 0
    }

    /// The work in words, as in `done 3 items and changed 70 rows`.
    pub fn describe(self) -> String {
        let bound = if self.at_least { "at least " } else { "" };
        let count = |number: u64, noun: &str| {
            format!(
                "{bound}{number} {noun}{}",
                if number == 1 { "" } else { "s" }
            )
        };
        let (items, rows) = (count(self.done, "item"), count(self.changed_rows, "row"));
        if self.changed_rows == 0 {
            format!("done {items}")
        } else if self.done == 0 || self.done == self.changed_rows {
            format!("changed {rows}")
        } else {
            format!("done {items} and changed {rows}")
        }
    }
}

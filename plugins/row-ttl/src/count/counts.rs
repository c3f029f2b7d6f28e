//! Numbers of rows, and how they are reported.

use std::fmt;
use std::ops::AddAssign;

use aedile_plugin::Host;
use serde::{Deserialize, Serialize};

use crate::delete::recheck::Identities;
use crate::table::catalog::Name;

pub(crate) const SLOW_REMEDY: &str =
    "index the keys that refer to the table, or raise the job's `wall` limit";

/// A number of rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) rows: u64,
    /// Whether the counting stopped early.
    pub(crate) is_partial: bool,
}

impl Count {
    pub(crate) fn exactly(rows: u64) -> Self {
        Self {
            rows,
            is_partial: false,
        }
    }

    pub(crate) fn or_more(self) -> Self {
        Self {
            is_partial: true,
            ..self
        }
    }
}

impl AddAssign for Count {
    fn add_assign(&mut self, other: Self) {
        self.rows = self.rows.saturating_add(other.rows);
        self.is_partial = self.is_partial || other.is_partial;
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_partial { "at least " } else { "" };
        let noun = if self.rows == 1 { "row" } else { "rows" };
        write!(f, "{bound}{} {noun}", self.rows)
    }
}

/// The rows of each child table, with its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChildRows(pub(crate) Vec<(String, u64)>);

impl AddAssign for ChildRows {
    fn add_assign(&mut self, other: Self) {
        for (table, rows) in other.0 {
            match self.0.iter_mut().find(|(known, _)| *known == table) {
                Some((_, total)) => *total = total.saturating_add(rows),
                None => self.0.push((table, rows)),
            }
        }
    }
}

impl ChildRows {
    pub(crate) fn total(&self) -> u64 {
        (self.0.iter()).fold(0, |sum, &(_, rows)| sum.saturating_add(rows))
    }

    /// Each table's rows in words, if there are any tables.
    pub(crate) fn describe(&self, is_partial: bool) -> Option<String> {
        let table = |&(ref table, rows): &(String, u64)| {
            format!("{} from {table}", Count { rows, is_partial })
        };
        let tables: Vec<_> = self.0.iter().map(table).collect();
        (!tables.is_empty()).then(|| tables.join(", "))
    }
}

/// What a batch has deleted.
#[derive(Debug, Default)]
pub(crate) struct Deleted {
    pub(crate) rows: u64,
    pub(crate) children: ChildRows,
    pub(crate) identities: Identities,
}

impl From<u64> for Deleted {
    fn from(rows: u64) -> Self {
        Self {
            rows,
            ..Self::default()
        }
    }
}

/// The rows that a run has kept although they are not known to be recent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Kept {
    pub(crate) protected: Count,
    pub(crate) locked: Count,
    /// Those whose delete failed, and those that were skipped after them.
    pub(crate) faulty: Count,
    /// Those whose delete took too long, and those that were skipped after them.
    pub(crate) slow: Count,
    pub(crate) unreadable: Count,
    /// Those with a value such as zero, which means "never".
    pub(crate) placeholders: Count,
}

impl AddAssign for Kept {
    fn add_assign(&mut self, other: Self) {
        self.protected += other.protected;
        self.locked += other.locked;
        self.faulty += other.faulty;
        self.slow += other.slow;
        self.unreadable += other.unreadable;
        self.placeholders += other.placeholders;
    }
}

impl Kept {
    /// Whether there are unreadable times, and none of these rows shows that there are others.
    pub(crate) fn are_only_unreadable(&self) -> bool {
        self.unreadable.rows > 0 && self.expired() == 0
    }

    /// Those that have expired.
    pub(crate) fn expired(&self) -> u64 {
        let counts = [self.protected, self.locked, self.faulty, self.slow];
        (counts.iter()).fold(0, |sum, count| sum.saturating_add(count.rows))
    }

    /// Those that the next run is unlikely to delete, although they cause no error.
    pub(crate) fn stuck(&self) -> u64 {
        self.protected.rows.saturating_add(self.slow.rows)
    }

    /// Each kind that occurred, as a clause of a summary with its explanation.
    fn kinds(&self) -> impl Iterator<Item = (Count, &'static str, &'static str)> {
        let kinds = [
            (
                self.protected,
                "that the database protects",
                "a foreign key, trigger or policy prevents the delete, or it would cascade to a row \
                 that must stay",
            ),
            (
                self.locked,
                "that another transaction has locked",
                "the next run tries again",
            ),
            (
                self.faulty,
                "because of errors",
                "their delete failed, or they were skipped after several that did",
            ),
            (self.slow, "whose delete takes too long", SLOW_REMEDY),
            (
                self.unreadable,
                "with an unreadable time",
                "the value is before 1971, malformed, in another `unit` or in need of `zone`",
            ),
        ];
        kinds.into_iter().filter(|(count, ..)| count.rows > 0)
    }

    pub(crate) fn clauses(&self) -> impl Iterator<Item = String> {
        (self.kinds()).map(|(count, reason, _)| format!("keeping {count} {reason}"))
    }

    /// Sets the gauges, and warns of the rows.
    pub(crate) fn publish(&self, host: &mut impl Host, table: &Name) {
        for (gauge, rows) in [
            ("protected_rows", self.protected.rows),
            ("locked_rows", self.locked.rows),
            ("faulty_rows", self.faulty.rows),
            ("slow_rows", self.slow.rows),
            // This gauge was released with the placeholders in it.
            (
                "unreadable_rows",
                self.unreadable.rows + self.placeholders.rows,
            ),
        ] {
            host.gauge(gauge, rows as f64);
        }
        for (count, reason, advice) in self.kinds() {
            host.warn(&format!("keeping {count} of {table} {reason}: {advice}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_count_of_children_is_a_lower_bound_for_each_table() {
        let children = ChildRows(vec![("a".to_owned(), 1), ("b".to_owned(), 2)]);
        let bounds = |is_partial| {
            children
                .describe(is_partial)
                .unwrap()
                .matches("at least")
                .count()
        };
        assert_eq!([false, true].map(bounds), [0, 2]);
    }
}

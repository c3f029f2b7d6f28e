//! Counts, and how they are reported.

use std::fmt;
use std::ops::AddAssign;

use aedile_plugin::{Host, Report};
use serde::{Deserialize, Serialize};

use crate::catalog::Name;

/// A number of rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    rows: u64,
    /// Whether the counting stopped early.
    is_partial: bool,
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

/// The rows that a run has kept although they are not known to be recent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kept {
    pub(crate) protected: Count,
    pub(crate) locked: Count,
    pub(crate) unreadable: Count,
}

impl Kept {
    /// Sets the gauges, warns of the rows, and returns a clause of the summary for each kind.
    pub(crate) fn publish(&self, host: &mut impl Host, table: &Name) -> Vec<String> {
        let mut clauses = Vec::new();
        for (count, gauge, reason, advice) in [
            (
                self.protected,
                "protected_rows",
                "that the database protects",
                "a foreign key, trigger or policy prevents the delete",
            ),
            (
                self.locked,
                "locked_rows",
                "that another transaction has locked",
                "the next run tries again",
            ),
            (
                self.unreadable,
                "unreadable_rows",
                "with an unreadable time",
                "the value is zero, before 1971, malformed or in another `unit`",
            ),
        ] {
            host.gauge(gauge, count.rows as f64);
            if count.rows > 0 {
                host.warn(&format!("keeping {count} of {table} {reason}: {advice}"));
                clauses.push(format!("keeping {count} {reason}"));
            }
        }
        clauses
    }
}

/// The report of a tick that ends its run. Kept rows are no failure, because they may be intended,
/// and would fail every run.
pub(crate) fn finished(table: &Name, deleted: u64, kept: Vec<String>) -> Report {
    if deleted == 0 && kept.is_empty() {
        return Report::idle();
    }
    Report {
        summary: [vec![deletion(table, deleted)], kept].concat().join("; "),
        done: deleted,
        ..Report::idle()
    }
}

pub(crate) fn unfinished(table: &Name, deleted: u64) -> Report {
    Report {
        summary: format!("{}; continuing", deletion(table, deleted)),
        done: deleted,
        failed: 0,
        more: true,
    }
}

fn deletion(table: &Name, rows: u64) -> String {
    format!("deleted {} from {table}", Count::exactly(rows))
}

/// The report of a dry run that cannot reach the database.
pub(crate) fn unchecked(database: &str) -> Report {
    Report {
        summary: format!("the table was not checked: this command has no database `{database}`"),
        ..Report::idle()
    }
}

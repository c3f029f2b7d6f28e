//! Puts what a dry run has found into words, with the figures that show a slip first.

use aedile_plugin::{Host, Report};
use jiff::Timestamp;

use crate::budget::Budget;
use crate::catalog::{Action, Name, Reference};
use crate::config::Config;
use crate::counts::{Count, Kept};
use crate::limit::Judgement;
use crate::references::Reach;
use crate::target::Target;
use crate::{DRY_RUN, outcome, words};

/// The number of rows in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Counted(Count),
    Estimated { least: u64, estimate: u64 },
}

#[derive(Debug)]
pub(crate) struct Preview<'a> {
    pub(crate) config: &'a Config,
    pub(crate) target: &'a Target,
    pub(crate) cutoff: Timestamp,
    pub(crate) expired: Count,
    pub(crate) size: Size,
    pub(crate) kept: Kept,
    /// Whether the count is partial, and even the highest time has expired.
    pub(crate) is_newest_old: bool,
    /// Whether an index or the partitioning leads to the expired rows.
    pub(crate) has_index: bool,
    pub(crate) has_no_time: bool,
    pub(crate) reach: Reach,
    pub(crate) may_hide_keys: bool,
    /// Clauses about row security.
    pub(crate) security: Vec<String>,
    /// The rows of each child table, in words.
    pub(crate) children: Option<String>,
    pub(crate) archive: Option<&'a Name>,
    /// Clauses about releasing protected rows.
    pub(crate) advice: Vec<String>,
    pub(crate) pause: Option<&'static str>,
}

impl Preview<'_> {
    /// Logs the clauses, and joins them as the summary.
    pub(crate) fn report(self, host: &mut impl Host) -> Report {
        let table = &self.target.name;
        let portion = portion(self.expired, self.size);
        let mut clauses = vec![
            format!("would delete {} from {table} ({portion})", self.expired),
            words::cutoff(self.config.ttl, self.cutoff),
        ];
        if self.is_newest_old {
            clauses.push("even the newest row is older than that".to_owned());
        }
        clauses.extend(self.disposal());
        if self.has_no_time {
            let column = &self.target.column.name;
            let reason = outcome::no_readable_time(table, column, self.kept.unreadable);
            clauses.push(format!("a run would fail: {reason}"));
        } else {
            clauses.extend(self.kept.clauses());
        }
        clauses.extend(self.security.iter().cloned().chain(self.schema()));
        clauses.extend(self.advice.iter().cloned());
        clauses.extend(self.pause.map(str::to_owned));
        clauses.push(self.limit(host));
        clauses.iter().for_each(|clause| host.info(clause));
        Report {
            summary: clauses.join("; "),
            ..Report::idle()
        }
    }

    /// The clauses about `children` and `archive`.
    fn disposal(&self) -> impl Iterator<Item = String> {
        let children = (self.children.as_ref()).map(|tables| format!("would also delete {tables}"));
        let archive = self.archive.map(|archive| {
            let own = format!(
                "would archive the rows of {} in {archive}",
                self.target.name
            );
            match &self.reach.losing_tables()[..] {
                [] => own,
                others => format!(
                    "{own}; the rows of {} are not archived",
                    words::list(others)
                ),
            }
        });
        let is_reset = self
            .reach
            .tables(Action::Reset)
            .contains(&&self.target.name);
        let resets = (self.archive.is_some() && is_reset).then(|| {
            "a row that is archived after the one it refers to has already lost that reference"
                .to_owned()
        });
        children.into_iter().chain(archive).chain(resets)
    }

    fn limit(&self, host: &impl Host) -> String {
        let Some(limit) = self.config.max_delete else {
            return "set `max-delete` to limit what one run may delete".to_owned();
        };
        let budget = Budget::load(host, DRY_RUN, self.config.scope, host.now());
        let approval = match budget.pending_approval(host) {
            Ok(approval) => approval,
            Err(reason) => return format!("a run would fail: {reason}"),
        };
        let size = match self.size {
            Size::Counted(size) => size,
            Size::Estimated { least, .. } => Count::exactly(least).or_more(),
        };
        let approved = approval.and_then(|approval| approval.rows(self.expired.rows));
        match (limit.judge(self.expired.rows, approval, size), approved) {
            (Judgement::Exceeded, _) => format!(
                "this exceeds `max-delete` of {}, so a run would delete nothing, and fail until \
                 you approve it",
                limit.explain(size.rows)
            ),
            (_, Some(rows)) => format!(
                "`max-delete` is {limit}, but the next run has an approval for {}",
                Count::exactly(rows)
            ),
            (Judgement::Within(_), None) if !self.expired.is_partial => {
                format!("this is within `max-delete` of {limit}")
            }
            (_, None) => format!("a run finishes the count, and checks `max-delete` of {limit}"),
        }
    }

    /// The clauses about other tables and missing indexes.
    fn schema(&self) -> Vec<String> {
        let mut clauses = Vec::new();
        for (effect, action) in [
            ("deletes cascade to", Action::Cascade),
            (
                "deletes set references to null or their default in",
                Action::Reset,
            ),
            ("deletes are prevented by references from", Action::Restrict),
            (
                "this login cannot see whether deletes cascade to",
                Action::Unknown,
            ),
        ] {
            let tables = self.reach.tables(action);
            if !tables.is_empty() {
                clauses.push(format!("{effect} {}", words::list(&tables)));
            }
        }
        if (self.reach.tables(Action::Cascade)).contains(&&self.target.name) {
            let warning = "a cascade within the table can delete recent rows, which neither this \
                count nor `max-delete` includes";
            clauses.push(warning.to_owned());
        }
        if self.may_hide_keys {
            clauses.push("deletes may cascade to tables that this login cannot see".to_owned());
        }
        let unindexed = self
            .reach
            .keys()
            .filter(|key| !key.is_indexed)
            .map(columns)
            .collect::<Vec<_>>();
        if !unindexed.is_empty() {
            clauses.push(format!(
                "there is no index on the foreign key of {}, so each deleted row scans that table",
                words::list(&unindexed)
            ));
        }
        if !self.has_index {
            clauses.push(format!(
                "no usable index starts with `{}`, so every run reads the whole table",
                self.target.column.name
            ));
        }
        clauses
    }
}

/// The report of a dry run that cannot reach the database.
pub(crate) fn unchecked(database: &str) -> Report {
    Report {
        summary: format!("the table was not checked: this command has no database `{database}`"),
        ..Report::idle()
    }
}

/// The expired rows beside the table's size.
fn portion(expired: Count, size: Size) -> String {
    match size {
        Size::Estimated { estimate, .. } => format!("of about {}", Count::exactly(estimate)),
        Size::Counted(size) if size.is_partial || expired.is_partial || expired.rows == 0 => {
            format!("of {size}")
        }
        Size::Counted(size) if expired.rows >= size.rows => {
            format!("all {size}, so no row would remain")
        }
        Size::Counted(size) => format!("{} of {size}", words::share(expired.rows, size.rows)),
    }
}

/// A foreign key as `CREATE INDEX` would name its table and columns.
fn columns(key: &Reference) -> String {
    let columns: Vec<_> = key
        .columns
        .iter()
        .map(|(child, _)| child.as_str())
        .collect();
    format!("{} ({})", key.child, columns.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_counts_give_a_share() {
        let (rows, counted) = (Count::exactly, |rows| Size::Counted(Count::exactly(rows)));
        let estimated = Size::Estimated {
            least: 300,
            estimate: 900,
        };
        for (expired, size, words) in [
            (rows(264), counted(300), "88% of 300 rows"),
            (
                rows(300),
                counted(300),
                "all 300 rows, so no row would remain",
            ),
            (rows(0), counted(0), "of 0 rows"),
            (rows(264).or_more(), counted(300), "of 300 rows"),
            (
                rows(300),
                Size::Counted(rows(300).or_more()),
                "of at least 300 rows",
            ),
            (rows(300), estimated, "of about 900 rows"),
        ] {
            assert_eq!(portion(expired, size), words);
        }
    }
}

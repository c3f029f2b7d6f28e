//! Puts what a dry run has found into words, with the figures that show a slip first.

use aedile_plugin::approval::{self, Hold};
use aedile_plugin::{Failure, Host, Report, TimestampMs};
use jiff::Timestamp;

use crate::count::counts::{Count, Kept};
use crate::limits::budget::Budget;
use crate::limits::limit;
use crate::limits::limit::{Approval, Judgement, Limit};
use crate::progress::outcome;
use crate::progress::outcome::Excess;
use crate::protect::protection::Protection;
use crate::table::catalog::{Action, Name, Reference};
use crate::table::target::Target;
use crate::{DRY_RUN, Setup, words};

/// The number of rows in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Counted(Count),
    Estimated { least: u64, estimate: u64 },
}

impl Size {
    pub(crate) fn best_guess(self) -> u64 {
        match self {
            Self::Counted(Count { rows, .. }) | Self::Estimated { estimate: rows, .. } => rows,
        }
    }

    pub(crate) fn counted(self) -> Count {
        match self {
            Self::Counted(size) => size,
            Self::Estimated { least, .. } => Count::exactly(least).or_more(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Preview<'a> {
    pub(crate) setup: Setup<'a>,
    pub(crate) target: &'a Target,
    pub(crate) cutoff: Timestamp,
    pub(crate) expired: Count,
    pub(crate) size: Size,
    /// The rows of which its limits are a share.
    pub(crate) base_size: Count,
    pub(crate) kept: Kept,
    /// Whether the count is partial, and even the highest time has expired.
    pub(crate) is_newest_old: bool,
    /// Whether an index or the partitioning leads to the expired rows.
    pub(crate) has_index: bool,
    pub(crate) has_no_time: bool,
    pub(crate) protection: Protection,
    pub(crate) may_hide_keys: bool,
    /// Clauses about the rows that other tables lose.
    pub(crate) losses: Vec<String>,
    pub(crate) archive: Option<&'a Name>,
    /// Clauses about releasing protected rows.
    pub(crate) advice: Vec<String>,
    pub(crate) pause: Option<String>,
}

impl Preview<'_> {
    /// Logs the clauses, and joins them as the summary.
    pub(crate) fn report(self, host: &mut impl Host) -> Report {
        let table = &self.target.name;
        let portion = portion(self.expired, self.size);
        let mut clauses = vec![
            format!("would delete {} from {table} ({portion})", self.expired),
            self.cutoff(),
        ];
        if self.is_newest_old {
            clauses.push("even the newest row is older than that".to_owned());
        }
        clauses.extend(self.limit(host));
        clauses.extend(self.losses.iter().cloned().chain(self.archival()));
        if self.has_no_time {
            let column = &self.target.column.name;
            let reason = outcome::no_readable_time(table, column, self.kept.unreadable);
            clauses.push(format!("a run would fail: {reason}"));
        } else {
            clauses.extend(self.kept.clauses());
        }
        clauses.extend(self.setup.security.clauses().chain(self.schema()));
        clauses.extend(self.advice.iter().cloned());
        clauses.extend(self.pause);
        clauses.iter().for_each(|clause| host.info(clause));
        Report {
            summary: clauses.join("; "),
            ..Report::idle()
        }
    }

    fn cutoff(&self) -> String {
        words::cutoff(self.setup.config.ttl, self.cutoff)
    }

    fn archival(&self) -> Vec<String> {
        let Some(archive) = self.archive else {
            return Vec::new();
        };
        let table = &self.target.name;
        let mut clauses = vec![format!(
            "would archive only the rows of {table}, in {archive}"
        )];
        if self.protection.reach.tables(Action::Reset).contains(&table) {
            clauses.push(
                "a row that is archived after the one it refers to has already lost that reference"
                    .to_owned(),
            );
        }
        clauses
    }

    /// What the limits say about the count, and the approval that the next run would take.
    fn judge(&self, host: &impl Host) -> Result<(Judgement, Option<Approval>), String> {
        let config = self.setup.config;
        let budget = Budget::load(host, DRY_RUN, config.scope, host.now());
        let approval = budget.pending_approval(host, &config.selection)?;
        let judgement = limit::judge(
            &self.setup.limits(),
            self.expired.rows,
            approval,
            self.base_size,
        );
        Ok((judgement, approval))
    }

    /// Lets the command ask for the approval that a run at this time would need.
    pub(crate) fn announce_hold(
        &self,
        host: &mut impl Host,
        now: TimestampMs,
    ) -> Result<(), Failure> {
        let Ok((Judgement::Exceeded(limit), approval)) = self.judge(host) else {
            return Ok(());
        };
        let excess = Excess {
            found: self.expired.rows,
            limit,
            approval,
            size: self.base_size.rows,
        };
        let summary = excess.summary(self.expired, &self.target.name, &self.cutoff());
        let mut hold = Hold::new(host, &self.setup.config.selection, excess.found, &summary);
        (hold.since, hold.partial) = (now, self.expired.is_partial);
        hold.store(host)
    }

    fn limit(&self, host: &impl Host) -> Option<String> {
        let named = *self.setup.limits().last()?;
        let (judgement, approval) = match self.judge(host) {
            Ok(found) => found,
            Err(reason) => return Some(format!("a run would fail: {reason}")),
        };
        let is_approved =
            (approval.and_then(|approval| approval.rows(self.expired.rows))).is_some();
        let is_certain = judgement != Judgement::NeedsSize && !self.expired.is_partial;
        Some(match (judgement, named) {
            (Judgement::Exceeded(limit), _) => format!(
                "this {}, so a run would delete nothing until you approve it with {}",
                limit.excess(self.base_size.rows),
                approval::command(host)
            ),
            _ if is_approved => "the next run has an approval".to_owned(),
            (_, Limit::Most(_)) if is_certain => return None,
            (_, Limit::Most(base)) => format!(
                "a run finishes the count, and needs an approval to delete over {named} of {base}"
            ),
            _ if is_certain => format!("this is within `max-delete` of {named}"),
            _ => format!("a run finishes the count, and checks `max-delete` of {named}"),
        })
    }

    /// The clauses about other tables and missing indexes.
    fn schema(&self) -> Vec<String> {
        let Protection { reach, hazards, .. } = &self.protection;
        let mut clauses = Vec::new();
        for (effect, action) in [
            (
                "deletes set references to null or their default in",
                Action::Reset,
            ),
            ("deletes are prevented by references from", Action::Restrict),
        ] {
            let tables = reach.tables(action);
            if !tables.is_empty() {
                clauses.push(format!("{effect} {}", words::list(&tables)));
            }
        }
        if !hazards.own.is_empty() {
            let clause = "deletes cascade within the table, so a row stays while that would delete \
                one that has not expired";
            clauses.push(clause.to_owned());
        }
        for (table, job) in &hazards.archived {
            clauses.push(format!(
                "a row stays until {job} has archived its rows in {table}"
            ));
        }
        if self.may_hide_keys {
            clauses.push("deletes may cascade to tables that this login cannot see".to_owned());
        }
        let unindexed = reach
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

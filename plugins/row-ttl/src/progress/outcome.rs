//! Decides whether a run has succeeded, and what it says.

use std::time::Duration;

use aedile_plugin::{Failure, Report};
use jiff::Timestamp;

use crate::count::counts::{ChildRows, Count, Kept, SLOW_REMEDY};
use crate::limits::limit::{Approval, Limit};
use crate::table::catalog::Name;
use crate::words;

/// What a run has found, and the limit that this exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excess {
    pub(crate) found: u64,
    pub(crate) limit: Limit,
    pub(crate) approval: Option<Approval>,
    /// The rows of the limit's base, unless the limit is a number.
    pub(crate) size: u64,
}

impl Excess {
    /// What an operator is asked to approve.
    pub(crate) fn summary(self, found: Count, table: &Name, cutoff: &str) -> String {
        let excess = self.limit.excess(self.size);
        format!("would delete {found} from {table}, which {excess}; {cutoff}")
    }
}

/// What a run's last stage has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Complete,
    /// It has not started to delete.
    OverLimit(Excess),
    NoReadableTime,
    /// The job has long deleted nothing, and the rows that it must keep are most of this many.
    Stalled(u64),
    /// This many rows remain that have been expired for longer than `max-overdue`.
    Overdue(u64, Duration),
}

/// What all the ticks of a run have done.
#[derive(Clone, Debug)]
pub(crate) struct Progress<'a> {
    /// The command that approves a held run.
    pub(crate) approval_command: String,
    pub(crate) table: &'a Name,
    pub(crate) column: &'a str,
    pub(crate) ttl: Duration,
    pub(crate) cutoff: Timestamp,
    pub(crate) deleted: u64,
    pub(crate) children: &'a ChildRows,
    pub(crate) archive: Option<&'a Name>,
    /// The rows that it had deleted before it was restarted.
    pub(crate) deleted_earlier: u64,
    pub(crate) kept: Kept,
    pub(crate) first_fault: Option<&'a str>,
    /// Whether those faults are so few that they do not fail a run which has nothing else to delete.
    pub(crate) has_isolated_faults: bool,
    pub(crate) is_catching_up: bool,
    /// Whether a crash or an interruption may have left some of its rows uncounted.
    pub(crate) is_count_partial: bool,
    /// Further clauses for its summary.
    pub(crate) warnings: Vec<&'static str>,
    /// What would release protected rows.
    pub(crate) advice: Vec<String>,
}

impl Progress<'_> {
    /// The report of a tick that has deleted `done` rows, and leaves work to the next.
    ///
    /// The host takes a tick with any item done for a recovery. So a job that was behind reports its
    /// rows only once the run has succeeded.
    pub(crate) fn unfinished(&self, done: u64) -> Report {
        let (done, state) = if self.is_catching_up {
            (0, "still catching up with overdue rows")
        } else {
            (done, "continuing")
        };
        Report {
            summary: format!("{}; {state}", self.work()),
            done,
            failed: 0,
            more: true,
        }
    }

    /// The result of a run's last tick, which has deleted `done` rows. Some protected rows are no
    /// failure, because they may be intended, and would fail every run.
    pub(crate) fn finished(&self, end: End, done: u64) -> Result<Report, Failure> {
        let table = self.table;
        let reason = match (end, self.first_fault) {
            (End::OverLimit(excess), _) => self.refusal(excess),
            (End::NoReadableTime, _) => no_readable_time(table, self.column, self.kept.unreadable),
            (End::Stalled(size), _) => self.stall(size),
            (_, Some(error)) if self.deleted == 0 && !self.has_isolated_faults => {
                format!(
                    "no row of {table} was deleted, because each delete that was tried failed: {error}"
                )
            }
            (End::Overdue(rows, age), _) => {
                format!("{}; {}", overdue(rows, table, age), self.summary())
            }
            (End::Complete, _) if self.is_catching_up => {
                return Ok(Report {
                    summary: self.summary() + "; no row is overdue any more",
                    done: self.deleted,
                    ..Report::idle()
                });
            }
            (End::Complete, _) if self.has_nothing_to_say() => {
                return Ok(Report::idle());
            }
            (End::Complete, _) => {
                return Ok(Report {
                    summary: self.summary(),
                    done,
                    ..Report::idle()
                });
            }
        };
        Err(Failure::Reject(reason))
    }

    /// The command comes early, because notifications shorten a reason.
    fn refusal(&self, excess: Excess) -> String {
        let approved = match excess.approval {
            None => String::new(),
            Some(Approval::UpTo(rows)) => format!("; the approval was for up to {rows}"),
            Some(Approval::Exactly(rows)) => format!(
                "; the approval was for {rows}, and had to be exact, because it may be older than \
                 this configuration or a restore"
            ),
            Some(Approval::Void) => {
                "; an approval was discarded, because it was for other settings, or a restore or a \
                 failover may have brought it back after its use"
                    .to_owned()
            }
        };
        let (nothing, restart) = match self.restart() {
            Some(clause) => ("nothing more", format!("; {clause}")),
            None => ("nothing", String::new()),
        };
        format!(
            "deleting {} from {} {}, so {nothing} was deleted; if that is intended, run {}; \
             {}{approved}{restart}",
            Count::exactly(excess.found),
            self.table,
            excess.limit.excess(excess.size),
            self.approval_command,
            words::cutoff(self.ttl, self.cutoff),
        )
    }

    fn stall(&self, size: u64) -> String {
        let cause = format!(
            "no expired row of {} can be deleted, and they are {} of its {}",
            self.table,
            self.kept.stuck(),
            Count::exactly(size)
        );
        let mut clauses = [vec![cause], self.remarks(), self.advice.clone()].concat();
        if self.kept.slow.rows > 0 {
            clauses.push(SLOW_REMEDY.to_owned());
        }
        clauses.push("if they are meant to stay, leave them out with `where`".to_owned());
        clauses.join("; ")
    }

    fn deletion(&self) -> String {
        let rows = Count {
            rows: self.deleted,
            is_partial: self.is_count_partial,
        };
        let cutoff = words::cutoff(self.ttl, self.cutoff);
        let own = format!("deleted {rows} from {}; {cutoff}", self.table);
        let archive = self
            .archive
            .map(|archive| format!("archived {rows} in {archive}"));
        let children = self.children.describe(self.is_count_partial);
        let children = children.map(|tables| format!("also deleted {tables}"));
        let clauses: Vec<_> = [Some(own), archive, children]
            .into_iter()
            .flatten()
            .collect();
        clauses.join("; ")
    }

    fn restart(&self) -> Option<String> {
        let rows = Count::exactly(self.deleted_earlier);
        (rows.rows > 0).then(|| format!("the run had also deleted {rows} before it started again"))
    }

    /// All that the run has deleted.
    fn work(&self) -> String {
        let restart = self.restart().map(|clause| format!("; {clause}"));
        self.deletion() + &restart.unwrap_or_default()
    }

    fn has_nothing_to_say(&self) -> bool {
        let has_deleted = self.deleted > 0 || self.deleted_earlier > 0 || self.is_count_partial;
        !has_deleted && self.remarks().is_empty()
    }

    fn remarks(&self) -> Vec<String> {
        let warnings = self.warnings.iter().map(ToString::to_string);
        let fault = (self.first_fault).map(|error| format!("the first error was: {error}"));
        warnings.chain(self.kept.clauses()).chain(fault).collect()
    }

    fn summary(&self) -> String {
        [vec![self.work()], self.remarks()].concat().join("; ")
    }
}

pub(crate) fn overdue(rows: u64, table: &Name, age: Duration) -> String {
    format!(
        "{} of {table} expired more than {} ago, which exceeds `max-overdue`",
        Count::exactly(rows),
        words::duration(age),
    )
}

pub(crate) fn no_readable_time(table: &Name, column: &str, unreadable: Count) -> String {
    format!(
        "no time in `{column}` of {table} can be read, so no row can expire; it has {unreadable} \
         with an unreadable time: check `column` and `unit` against what the application writes"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fails_only_if_it_cannot_expire_rows_or_is_behind() {
        let table = Name {
            schema: "main".to_owned(),
            table: "t".to_owned(),
        };
        let overdue = End::Overdue(1, Duration::ZERO);
        for (end, deleted, first_fault, succeeds) in [
            (End::Complete, 0, None, true),
            (End::Complete, 1, Some("broken"), true),
            (End::Complete, 0, Some("broken"), false),
            (End::NoReadableTime, 0, None, false),
            (End::Stalled(9), 0, None, false),
            (overdue, 1, None, false),
        ] {
            let progress = Progress {
                approval_command: String::new(),
                table: &table,
                column: "seen",
                ttl: Duration::ZERO,
                cutoff: Timestamp::UNIX_EPOCH,
                deleted,
                children: &ChildRows::default(),
                archive: None,
                deleted_earlier: 0,
                kept: Kept {
                    protected: Count::exactly(5),
                    ..Kept::default()
                },
                first_fault,
                has_isolated_faults: false,
                is_catching_up: false,
                is_count_partial: false,
                warnings: Vec::new(),
                advice: Vec::new(),
            };
            let result = progress.finished(end, 0);
            assert_eq!(result.is_ok(), succeeds, "{result:?}");
            assert_eq!(
                format!("{result:?}").contains("broken"),
                first_fault.is_some()
            );
        }
    }
}

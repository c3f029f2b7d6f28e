//! What `aedile apply` reports.

use aedile_runtime::control::{Action, Revision};
use aedile_runtime::plan::{NotExercised, TickReport};
use serde::Serialize;

use super::draft::JobStep;
use crate::change::rollout::Rollout;
use crate::{Difference, Error, ErrorKind, Outcome, Report};

/// A fault of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Mistake {
    /// Its line, counted from 1.
    pub line: usize,
    /// The job that it belongs to, if that is known.
    pub plugin: Option<String>,
    /// What is wrong.
    pub message: String,
    /// The category, which decides the exit code.
    pub kind: ErrorKind,
}

/// What becomes of a job. The first three are named as for a deploy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum JobOutcome {
    /// A revision was added.
    Written,
    /// Nothing needs to be written.
    Unchanged,
    /// A revision would be added.
    #[serde(rename = "fits")]
    Valid,
    /// The entry is not deployed, because that would undo a rollback or withdraw a candidate.
    Skipped,
    /// A concurrent change was written first.
    Lost,
}

/// An operator's decision that the file would have undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Kept {
    /// `disable`, `revoke`, `rollback`, or `deploy` for a candidate.
    pub action: Action,
    /// The revision that made it, unless that has been pruned.
    pub revision: Option<u64>,
    /// What was decided, and by whom.
    pub text: String,
    /// How to undo it.
    pub remedy: String,
}

impl Kept {
    /// `what` is a clause in the passive voice, which `by` completes.
    pub(super) fn new(action: Action, by: Option<&Revision>, what: &str, remedy: String) -> Self {
        Self {
            action,
            revision: by.map(|revision| revision.number),
            text: by.map_or(what.to_owned(), |by| format!("{what} {}", attribution(by))),
            remedy,
        }
    }
}

pub(super) fn attribution(Revision { number, record }: &Revision) -> String {
    let author = format!("by {} in revision {number}", record.who);
    match record.why.as_str() {
        "" => author,
        why => format!("{author} ({why})"),
    }
}

/// One job of the file.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Job {
    /// Its name.
    pub plugin: String,
    /// The line of that name.
    pub line: usize,
    /// What becomes of it.
    pub outcome: JobOutcome,
    /// Its latest revision; `None` if it is not deployed.
    pub revision: Option<u64>,
    /// The settings that change.
    pub changes: Vec<Difference>,
    /// The destructive permissions that it lacks, and the operator has not given.
    pub needs_approval: Vec<String>,
    /// The decisions that stay in force against the file.
    pub kept: Vec<Kept>,
    /// Its schedule, in words.
    pub schedule: String,
    /// Its cron expression, if it has one.
    #[serde(skip)]
    pub cron: Option<String>,
    /// Its next scheduled times in Unix milliseconds, as far as they are known.
    pub next_runs: Vec<i64>,
    /// What its first tick says in a dry run.
    pub preflight: Option<TickReport>,
    /// What that could not exercise.
    pub not_exercised: Vec<NotExercised>,
    /// Further remarks for the operator.
    pub notes: Vec<String>,
    /// The result of waiting for the nodes.
    #[serde(flatten)]
    pub rollout: Option<Rollout>,
    #[serde(skip)]
    pub(super) step: JobStep,
}

impl Job {
    /// Notes the result of writing the job.
    pub(super) fn note_write(&mut self, written: Result<Report, Error>) -> Result<(), Error> {
        let report = written.inspect_err(|error| {
            if error.kind() == ErrorKind::Conflict {
                self.outcome = JobOutcome::Lost;
            }
        })?;
        self.outcome = match report.outcome {
            Outcome::Unchanged => JobOutcome::Unchanged,
            _ => JobOutcome::Written,
        };
        self.revision = report.revision;
        self.step = JobStep::awaiting(report);
        Ok(())
    }
}

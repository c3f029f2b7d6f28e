//! What `aedile apply` reports.

use aedile_control::{Action, Attempt, Revision};
use aedile_runtime::plan::{NotExercised, TickReport};
use serde::Serialize;

use super::JobEntry;
use super::draft::JobStep;
use crate::change::rollout::Rollout;
use crate::runs::HeldRun;
use crate::{Difference, Error, ErrorKind, Report, describe};

/// The key of a job's group among its changes.
pub(super) const GROUP_KEY: &str = "group";

/// A fault of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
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

impl Mistake {
    pub(super) fn new(line: usize, plugin: Option<&str>, message: impl ToString) -> Self {
        Self {
            line,
            plugin: plugin.map(str::to_owned),
            message: message.to_string(),
            kind: ErrorKind::Invalid,
        }
    }
}

/// Why an entry cannot be deployed.
pub(super) struct Fault {
    pub(super) error: Error,
    /// The key that it is about. By default, the error's text decides.
    key: Option<&'static str>,
}

impl Fault {
    pub(super) fn at(key: &'static str, text: String) -> Self {
        Self {
            error: Error::Invalid(text),
            key: Some(key),
        }
    }

    pub(super) fn locate(self, entry: &JobEntry) -> Mistake {
        let message = match &self.error {
            // The mistake names its job.
            Error::Refused { source, .. } => describe(&**source),
            error => describe(error),
        };
        let line = match (self.key, &self.error) {
            (Some(key), _) => entry.lines.line(key),
            (None, Error::Setting { name, .. }) => entry.lines.line(name),
            (None, _) => entry
                .lines
                .blamed_by(&message, &entry.settings.config_value()),
        };
        Mistake {
            line,
            ..entry.mistake("name", self.error.kind(), message)
        }
    }
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self { error, key: None }
    }
}

/// What becomes of a job. The first three are named as for a deploy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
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
    /// The run that the job would hold for approval, according to that dry run.
    pub held: Option<HeldRun>,
    /// What the dry run could not exercise.
    pub not_exercised: Vec<NotExercised>,
    /// Further remarks for the operator.
    pub notes: Vec<String>,
    /// The result of waiting for the nodes.
    #[serde(flatten)]
    pub rollout: Option<Rollout>,
    /// The latest attempt of the revision that was written, once one has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<Attempt>,
    #[serde(skip)]
    pub(super) step: JobStep,
}

impl Job {
    /// The held run that can be approved together with the job's deploy. A disabled job has none.
    pub fn approvable(&self) -> Option<&HeldRun> {
        let will_run =
            matches!(&self.step, JobStep::Deploy(_, report) if report.record.spec.enabled);
        self.held.as_ref().filter(|_| will_run)
    }

    /// Makes the job's deploy approve that run.
    pub fn approve(&mut self) {
        if let JobStep::Deploy(_, report) = &mut self.step {
            report.approves = report.record.spec.enabled;
        }
    }

    /// Whether nothing but its group changes.
    pub fn only_joins(&self) -> bool {
        matches!(&self.changes[..], [change] if change.key == GROUP_KEY)
    }
}

/// A job of the file's group that is no longer in the file.
#[derive(Debug, Serialize)]
pub struct Removal {
    /// Its name.
    pub plugin: String,
    /// What becomes of it. It is unchanged if an earlier command has removed it.
    pub outcome: JobOutcome,
    /// Its latest revision.
    pub revision: u64,
    /// Remarks for the operator.
    pub notes: Vec<String>,
    /// The result of waiting for the end of its ticks.
    #[serde(flatten)]
    pub rollout: Option<Rollout>,
    #[serde(skip)]
    pub(super) report: Box<Report>,
}

//! What a run has committed without a key, and where its next attempt starts.

use aedile_marks::{Marker, digest};
use aedile_plugin::{AttemptInfo, Declaration};
use serde::{Deserialize, Serialize};

use crate::config::{Config, Mode, Parameter};
use crate::step::{Role, Step};

const BY_HAND: &str = "finish the run's work by hand";

/// The first statements of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Prefix {
    length: usize,
    digest: u64,
}

impl Prefix {
    /// Those up to and including the one at `index`.
    fn through(config: &Config, index: usize) -> Self {
        let statements = config.statements().iter().take(index + 1);
        let parts = statements.flat_map(|statement| {
            let values = statement.parameters().iter().map(|value| match value {
                Parameter::ScheduledTime => "scheduled-time",
                Parameter::RunId => "run-id",
            });
            values.chain([statement.text().trim()])
        });
        Self {
            length: index + 1,
            digest: digest(parts.chain([&*config.database]).map(str::as_bytes)),
        }
    }

    fn is_unchanged(self, config: &Config) -> bool {
        let last = self.length.checked_sub(1);
        config.mode == Mode::Autocommit
            && self.length <= config.statements().len()
            && last.is_some_and(|last| self == Self::through(config, last))
    }
}

/// What may or may not have committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Unknown {
    /// The last of these statements.
    Statement(Prefix),
    /// Any later part of the run, because its rollback was incomplete, or its mark is outdated.
    Run,
    /// The same, because attempts have left no mark. Every attempt judges that anew, since the table
    /// of keys can settle it.
    Unmarked,
}

/// How far a run has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The statements through the last write that has committed.
    done: Option<Prefix>,
    unknown: Option<Unknown>,
}

impl aedile_marks::Progress for Progress {
    fn has_effect(&self) -> bool {
        self.done.is_some() || self.unknown.is_some()
    }
}

impl Progress {
    pub(crate) const UNKNOWN: Self = Self {
        done: None,
        unknown: Some(Unknown::Run),
    };
    const UNMARKED: Self = Self {
        done: None,
        unknown: Some(Unknown::Unmarked),
    };

    /// The index of the first statement that is still to run.
    pub(crate) fn next(self) -> usize {
        self.done.map_or(0, |done| done.length)
    }

    /// The index of the write whose outcome is unknown, if there is one.
    pub(crate) fn write_in_doubt(&self) -> Option<usize> {
        match self.unknown? {
            Unknown::Statement(prefix) => prefix.length.checked_sub(1),
            Unknown::Run | Unknown::Unmarked => None,
        }
    }

    /// While the write at `index` runs.
    pub(crate) fn during(self, config: &Config, index: usize) -> Self {
        let unknown = Some(Unknown::Statement(Prefix::through(config, index)));
        Self { unknown, ..self }
    }

    /// Once that write has committed.
    pub(crate) fn committed(self) -> Self {
        match self.unknown {
            Some(Unknown::Statement(prefix)) => Self {
                done: Some(prefix),
                unknown: None,
            },
            _ => self,
        }
    }

    /// Why another session could not run the remaining statements as this one would.
    pub(crate) fn lost_state(self, steps: &[Step]) -> Option<String> {
        let (done, rest) = steps.split_at(self.next().min(steps.len()));
        if done.is_empty() || rest.iter().all(|step| step.role != Role::Write) {
            return None;
        }
        let is_read = rest.iter().any(|step| step.reads_state);
        let last = is_read.then_some(done.len() - 1);
        let index = done.iter().position(|step| step.leaves_state).or(last)?;
        Some(format!(
            "the run cannot continue after statement {}, which has committed, because a new session \
             lacks what statement {} has left, such as a temporary table or a variable; {BY_HAND}",
            done.len(),
            index + 1
        ))
    }
}

/// What an operator can do about the statement with this number.
pub(crate) fn declare_statement(number: usize) -> String {
    format!(
        "statement {number} may have committed, or still be running; once it has ended, check the \
         data, and use `aedile runs retry` with --done to continue after it, or with --not-done to \
         run it again"
    )
}

/// What an operator can do about a run that may have come further than the statement at index `next`.
pub(crate) fn declare_run(next: usize) -> String {
    format!(
        "check the data, and then use `aedile runs retry` with --done if the run's work is complete, \
         or with --not-done to start at statement {}",
        next + 1
    )
}

/// What an attempt does.
#[derive(Debug)]
pub(crate) enum Plan {
    Continue(Progress),
    /// Nothing is left to run. The text is the run's summary.
    Finished(Progress, &'static str),
    GiveUp(Progress, String),
    /// The operator's flag does not apply.
    Refuse(&'static str),
}

pub(crate) fn plan(
    config: &Config,
    steps: &[Step],
    marker: &Marker<Progress>,
    attempt: &AttemptInfo,
) -> Plan {
    let (stored, retry) = (marker.progress().copied(), marker.unused_retry());
    let declared = retry.and_then(|retry| retry.declared);
    let is_marking = config.mode == Mode::Autocommit && !attempt.is_idempotent;
    let has_marked_writes = (is_marking || stored.is_some() && !attempt.is_idempotent)
        && steps.iter().any(|step| step.role == Role::Write);
    let is_outdated = has_marked_writes && retry.is_some_and(|retry| retry.is_lost);
    let earlier = match stored {
        Some(progress) if marker.is_finished() => {
            return Plan::Finished(progress, "an earlier attempt ran the statements");
        }
        _ if is_outdated => Progress {
            done: stored.and_then(|progress| progress.done),
            ..Progress::UNKNOWN
        },
        None | Some(Progress::UNMARKED) if is_marking && attempt.has_earlier_effects => {
            Progress::UNMARKED
        }
        Some(Progress::UNMARKED) => Progress::default(),
        Some(progress) if !attempt.is_idempotent || declared.is_some() => progress,
        _ => Progress::default(),
    };
    let progress = match (earlier.unknown, declared) {
        (None, Some(Declaration::Done)) if stored.is_none() && attempt.has_earlier_effects => {
            return Plan::Finished(earlier, "the run was declared done");
        }
        (None, Some(Declaration::Done)) => {
            return Plan::Refuse(
                "no statement has an unknown outcome; retry the run without --done",
            );
        }
        (None, _) => earlier,
        (Some(Unknown::Run | Unknown::Unmarked), Some(Declaration::Done)) => {
            return Plan::Finished(earlier, "the run was declared done");
        }
        (Some(_), Some(Declaration::Done)) => earlier.committed(),
        (Some(_), Some(Declaration::NotDone)) => Progress {
            unknown: None,
            ..earlier
        },
        (Some(Unknown::Run | Unknown::Unmarked), None) => {
            let remedy = declare_run(earlier.next());
            let reason = format!("it is unknown which statements have committed; {remedy}");
            return Plan::GiveUp(earlier, reason);
        }
        (Some(Unknown::Statement(prefix)), None) => {
            return Plan::GiveUp(earlier, declare_statement(prefix.length));
        }
    };
    match progress.done {
        Some(done) if !done.is_unchanged(config) => {
            let reason = format!(
                "the run has committed statement {} in the mode `autocommit`, but the job has since \
                 changed its mode, its database or a statement up to that one; undo that change and \
                 retry the run, or {BY_HAND}",
                done.length
            );
            Plan::GiveUp(progress, reason)
        }
        _ => match progress.lost_state(steps) {
            Some(reason) => Plan::GiveUp(progress, reason),
            None => Plan::Continue(progress),
        },
    }
}

//! Classifies how a tick ended.

use aedile_engine::TickEnd;

use crate::model::join_clauses;
use crate::model::outcome::RunOutcome;
use crate::model::schedule::Failure;
use crate::model::wait::Wait;

/// The text of a tick that the host has interrupted.
pub const LEASE_LOST: &str = "the lease was lost";

/// How a tick ended.
#[derive(Clone, Debug, PartialEq)]
pub struct TickOutcome {
    /// How it ended, in one word.
    pub outcome: RunOutcome,
    /// The plugin's summary, or the error.
    pub text: String,
    /// The kind of failure, if the tick failed.
    pub failure: Option<Failure>,
    /// What it waits for, if that is its outcome.
    pub wait: Option<Wait>,
}

impl TickOutcome {
    /// Adds what the plugin cannot know to the summary of a tick that has succeeded.
    pub fn with_sql_warnings(mut self, count: u64) -> Self {
        if count > 0 && matches!(self.outcome, RunOutcome::Done | RunOutcome::More) {
            let noun = if count == 1 { "warning" } else { "warnings" };
            self.text = join_clauses(&self.text, &format!("the database gave {count} {noun}"));
        }
        self
    }

    /// The outcome of a tick that has ended in this wait.
    pub fn waiting(wait: Wait) -> Self {
        Self {
            outcome: RunOutcome::Waiting,
            text: format!("waits for {}", wait.text),
            failure: None,
            wait: Some(wait),
        }
    }

    /// The end of a dry run, which does not wait.
    pub fn would_wait(wait: &Wait) -> Self {
        Self {
            outcome: RunOutcome::Done,
            text: format!("would wait for {}", wait.text),
            failure: None,
            wait: None,
        }
    }

    /// Whether the plugin has asked for another tick.
    pub fn wants_more(&self) -> bool {
        self.outcome == RunOutcome::More
    }

    /// Whether the lease was lost.
    pub fn is_lost(&self) -> bool {
        self.outcome == RunOutcome::LeaseLost
    }

    /// Whether the plugin has paused its run.
    pub fn is_pause(&self) -> bool {
        self.wait.as_ref().is_some_and(Wait::is_pause)
    }

    /// Whether the tick was stopped at one of its limits.
    pub fn exceeded_limit(&self) -> bool {
        self.outcome == RunOutcome::Limit
    }
}

/// Classifies the engine's result.
pub fn describe(end: &TickEnd) -> TickOutcome {
    use RunOutcome::{Done, HostError, LeaseLost, Limit, More, Reject, Retry, Trap};
    let (outcome, text, failure) = match end {
        TickEnd::Done(report) => (Done, report.summary.clone(), None),
        TickEnd::More(report) => (More, report.summary.clone(), None),
        TickEnd::Retry { after, reason } => (Retry, reason.clone(), Some(Failure::Retry(*after))),
        TickEnd::Reject { reason } => (Reject, reason.clone(), Some(Failure::Reject)),
        TickEnd::Trap { message } => (Trap, message.clone(), Some(Failure::Fault)),
        TickEnd::Limit { which, detail } => (
            Limit,
            format!("limit `{}`: {detail}", which.as_str()),
            Some(Failure::Fault),
        ),
        TickEnd::LeaseLost => (LeaseLost, LEASE_LOST.to_owned(), None),
        TickEnd::HostError(text) => (HostError, text.clone(), Some(Failure::Fault)),
    };
    TickOutcome {
        outcome,
        text,
        failure,
        wait: None,
    }
}

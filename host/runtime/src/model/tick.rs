//! Classifies how a tick ended.

use aedile_engine::TickEnd;

use crate::model::schedule::Failure;

/// How a tick ended.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TickOutcome {
    /// The outcome's name in metrics and the run history.
    pub(crate) outcome: &'static str,
    /// The plugin's summary, or the error.
    pub(crate) text: String,
    /// The kind of failure, if the tick failed.
    pub(crate) failure: Option<Failure>,
    /// Whether the lease was lost.
    pub(crate) lost: bool,
}

const LIMIT: &str = "limit";

impl TickOutcome {
    /// Whether the tick was stopped at one of its limits.
    pub(crate) fn exceeded_limit(&self) -> bool {
        self.outcome == LIMIT
    }
}

/// Classifies the engine's result.
pub(crate) fn describe(end: &TickEnd) -> TickOutcome {
    let (outcome, text, failure) = match end {
        TickEnd::Done(report) => ("done", report.summary.clone(), None),
        TickEnd::More(report) => ("more", report.summary.clone(), None),
        TickEnd::Retry { after, reason } => ("retry", reason.clone(), Some(Failure::Retry(*after))),
        TickEnd::Reject { reason } => ("reject", reason.clone(), Some(Failure::Reject)),
        TickEnd::Trap { message } => ("trap", message.clone(), Some(Failure::Fault)),
        TickEnd::Limit { which, detail } => (
            LIMIT,
            format!("limit `{}`: {detail}", which.as_str()),
            Some(Failure::Fault),
        ),
        TickEnd::LeaseLost => ("lease-lost", "the lease was lost".to_owned(), None),
        TickEnd::HostError(text) => ("host-error", text.clone(), Some(Failure::Fault)),
    };
    TickOutcome {
        outcome,
        text,
        failure,
        lost: matches!(end, TickEnd::LeaseLost),
    }
}

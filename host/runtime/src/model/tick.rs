//! Classifies how a tick ended.

use aedile_engine::TickEnd;

use crate::model::schedule::Failure;

/// How a tick ended, as far as the runtime cares.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TickOutcome {
    /// One word.
    pub(crate) outcome: &'static str,
    /// What it says about itself, or what went wrong.
    pub(crate) text: String,
    /// What the failure policy makes of it; none if it is no failure.
    pub(crate) failure: Option<Failure>,
    /// The term is over.
    pub(crate) lost: bool,
}

/// Sort the ways in which a tick ends.
pub(crate) fn describe(end: &TickEnd) -> TickOutcome {
    let (outcome, text, failure) = match end {
        TickEnd::Done(report) => ("done", report.summary.clone(), None),
        TickEnd::More(report) => ("more", report.summary.clone(), None),
        TickEnd::Retry { after, reason } => ("retry", reason.clone(), Some(Failure::Retry(*after))),
        TickEnd::Reject { reason } => ("reject", reason.clone(), Some(Failure::Reject)),
        TickEnd::Trap { message } => ("trap", message.clone(), Some(Failure::Fault)),
        TickEnd::Limit { which, detail } => (
            "limit",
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

//! The outcome of a tick or of an entry in the history, and what it means.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// How a tick or a run ended. The history, heartbeats and metrics have it as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RunOutcome {
    /// The tick succeeded, and no work remains.
    Done,
    /// It succeeded, and has more work.
    More,
    /// It asked to be repeated, or could not start.
    Retry,
    /// It failed in a way that needs an operator.
    Reject,
    /// It trapped.
    Trap,
    /// It exceeded a limit.
    Limit,
    /// The host interrupted it.
    LeaseLost,
    /// The host failed during it.
    HostError,
    /// It has paused its run, or lacked something that is not the job's concern.
    Waiting,
    /// The run has failed for good.
    Failed,
    /// The run could not start before its deadline.
    Missed,
    /// An operator has cancelled the request between two of its ticks.
    Cancelled,
    /// A canary has differed, was inconclusive, or waits for its promotion.
    Canary,
    /// A canary has failed.
    CanaryFailed,
    /// A canary was promoted.
    Promoted,
    /// A later release has written another word. It counts as a failure.
    #[default]
    Unknown,
}

/// What an outcome does to the attempts of its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptUse {
    /// It uses no attempt.
    None,
    /// The count starts again.
    Reset,
    /// It uses one.
    One,
    /// It uses all that are left.
    All,
}

/// What an outcome says about its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    Success,
    Failure,
    /// A candidate has failed, which says nothing about the live version.
    CandidateFailure,
    Nothing,
}

/// What follows an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FollowUp {
    None,
    /// Another tick of the same attempt.
    Continuation,
    /// Another attempt, if one is left.
    Attempt,
    /// Only an operator can make up for the run.
    Operator,
}

/// Everything that depends on an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meaning {
    /// What it does to the attempts of its run.
    pub attempts: AttemptUse,
    pub(crate) signal: Signal,
    pub(crate) follow_up: FollowUp,
}

impl RunOutcome {
    /// The outcomes of a tick.
    pub(crate) const OF_TICKS: [Self; 9] = [
        Self::Done,
        Self::More,
        Self::Retry,
        Self::Reject,
        Self::Trap,
        Self::Limit,
        Self::LeaseLost,
        Self::HostError,
        Self::Waiting,
    ];
    /// The other outcomes of entries.
    const OF_EVENTS: [Self; 6] = [
        Self::Failed,
        Self::Missed,
        Self::Cancelled,
        Self::Canary,
        Self::CanaryFailed,
        Self::Promoted,
    ];

    /// All outcomes that this release writes.
    pub fn known() -> impl Iterator<Item = Self> {
        Self::OF_TICKS.into_iter().chain(Self::OF_EVENTS)
    }

    /// Reads a stored outcome.
    pub fn parse(text: &str) -> Self {
        let known = Self::known().find(|outcome| outcome.as_str() == text);
        known.unwrap_or(Self::Unknown)
    }

    /// Its stored form.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::More => "more",
            Self::Retry => "retry",
            Self::Reject => "reject",
            Self::Trap => "trap",
            Self::Limit => "limit",
            Self::LeaseLost => "lease-lost",
            Self::HostError => "host-error",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
            Self::Missed => "missed",
            Self::Cancelled => "cancelled",
            Self::Canary => "canary",
            Self::CanaryFailed => "canary-failed",
            Self::Promoted => "promoted",
            Self::Unknown => "unknown",
        }
    }

    /// What it means for the run's attempts, the job's health and the operator.
    pub fn meaning(self) -> Meaning {
        let (attempts, signal, follow_up) = match self {
            Self::Done => (AttemptUse::None, Signal::Success, FollowUp::None),
            Self::More => (AttemptUse::Reset, Signal::Success, FollowUp::Continuation),
            Self::Retry | Self::Trap | Self::Limit | Self::HostError | Self::Unknown => {
                (AttemptUse::One, Signal::Failure, FollowUp::Attempt)
            }
            Self::Reject => (AttemptUse::All, Signal::Failure, FollowUp::Attempt),
            Self::LeaseLost | Self::Waiting => {
                (AttemptUse::None, Signal::Nothing, FollowUp::Continuation)
            }
            Self::Failed | Self::Missed => (AttemptUse::All, Signal::Failure, FollowUp::Operator),
            Self::Cancelled | Self::Canary | Self::Promoted => {
                (AttemptUse::None, Signal::Nothing, FollowUp::None)
            }
            Self::CanaryFailed => (AttemptUse::None, Signal::CandidateFailure, FollowUp::None),
        };
        Meaning {
            attempts,
            signal,
            follow_up,
        }
    }

    /// Whether a live tick has ended normally, whatever became of its items.
    pub fn is_success(self) -> bool {
        self.meaning().signal == Signal::Success
    }

    /// Whether the history lists it as a failure.
    pub fn is_failure(self) -> bool {
        match self.meaning().signal {
            Signal::Failure | Signal::CandidateFailure => true,
            Signal::Success | Signal::Nothing => false,
        }
    }

    /// Whether another tick follows without a new attempt.
    pub fn continues_attempt(self) -> bool {
        self.meaning().follow_up == FollowUp::Continuation
    }

    /// Whether the run has been given up.
    pub fn needs_operator(self) -> bool {
        self.meaning().follow_up == FollowUp::Operator
    }
}

impl fmt::Display for RunOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for RunOutcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for RunOutcome {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::parse(&String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_outcomes_keep_their_meaning() {
        for outcome in RunOutcome::known() {
            assert_eq!(RunOutcome::parse(outcome.as_str()), outcome);
            assert_eq!(serde_json::json!(outcome), outcome.as_str());
        }
        let normal = RunOutcome::known().filter(|outcome| !outcome.is_failure());
        assert_eq!(
            normal.map(RunOutcome::as_str).collect::<Vec<_>>(),
            [
                "done",
                "more",
                "lease-lost",
                "waiting",
                "cancelled",
                "canary",
                "promoted"
            ]
        );
        let later = RunOutcome::parse("a-later-word");
        assert!(later == RunOutcome::Unknown && later.is_failure());
    }
}

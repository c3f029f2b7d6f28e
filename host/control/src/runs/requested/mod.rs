//! Requested runs: a queue for each plugin in the replicated state, and their results in the
//! history table.
//!
//! | Key | Written by | Value |
//! |---|---|---|
//! | `aedile/plugin/NAME/run/…` | The operator, once | The request |
//! | `aedile/plugin-retry/NAME/…` | The operator, once | A retry, which earlier releases would serve under a new id |
//! | `aedile/plugin-run/progress/ID` | The leader | Its attempts, and the term that is running it |
//! | `aedile/plugin-run/interrupted/ID` | A former leader | The terms whose claims were not left by a crash |
//! | `aedile/plugin-run/cancel/ID` | The operator | Why it is to be cancelled |
//! | `aedile/plugin-run/suspended/ID` | A restore | Nothing. An operator deletes it to resume the run |
//! | `aedile/plugin-run/outcome/ID` | Whoever ends it first | The finished [`RequestedRun`] |
//!
//! 1. A leader writes its claim and then looks for a cancellation; an operator does the reverse.
//!    The log orders the two, so a run is never reported as cancelled while a term may tick it.
//! 2. An outcome leaves the state only after the history has it, and the history's first row for
//!    an id takes precedence. A late writer therefore cannot change a reported outcome.
//! 3. A restore can put a request that has ended back in its queue, and keeps the history. The state
//!    then takes precedence, and the new outcome replaces the old one.

pub mod finish;
mod history;
pub(crate) mod lookup;
pub mod queue;
pub(crate) mod suspension;

use serde::{Deserialize, Serialize};

use crate::model::run_id::RunIdentity;
use crate::model::runs::Run;
use crate::status::waiting::WaitReason;

/// The state of a requested run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RunState {
    /// It has yet to start, or to resume.
    Waiting,
    /// A leader is running it.
    Running,
    /// It waits for its next attempt, after a `retry` or a tick that could not start.
    Retrying,
    /// It is to be cancelled. A tick in progress can still complete it.
    Cancelling,
    /// Its last tick succeeded. Some of its items may have failed.
    Succeeded,
    /// Its last tick or all of its items failed, or it has no attempts left.
    Failed,
    /// An operator cancelled it, or removed its plugin.
    Cancelled,
}

impl RunState {
    /// Whether the run has ended.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Cancelled)
    }

    /// The state's name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Cancelling => "cancelling",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// A run that an operator requested. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RequestedRun {
    /// The plugin's name, a hyphen and 16 hexadecimal digits.
    pub id: String,
    /// The plugin's name.
    pub plugin: String,
    /// Who requested it.
    pub who: String,
    /// When it was requested.
    pub at: i64,
    /// Its input, as JSON text.
    pub input: Option<String>,
    /// Its state.
    pub state: RunState,
    /// How often a leader has started or resumed it.
    pub attempts: u32,
    /// When its next attempt is due.
    pub retry_at: Option<i64>,
    /// When it ended.
    pub ended: Option<i64>,
    /// Why it was cancelled, or failed without a failing tick.
    pub reason: Option<String>,
    /// Its latest entry in the run history, with the plugin's summary or error.
    pub last_run: Option<Run>,
    /// The items that its ticks reported as done. A leader's crash can leave some uncounted.
    #[serde(default)]
    pub done_items: u64,
    /// The items that its ticks reported as failed.
    #[serde(default)]
    pub failed_items: u64,
    /// Whether a restore has suspended it, because it may already have run or been cancelled. It
    /// waits until an operator resumes or cancels it.
    #[serde(default)]
    pub suspended: bool,
    /// The id that its ticks can read, once that is certain.
    #[serde(default)]
    pub run_id: Option<String>,
    /// The scheduled time of that run, if it has one.
    #[serde(default)]
    pub scheduled_at: Option<i64>,
    /// Whether it runs a failed run again under that run's id.
    #[serde(default)]
    pub retry: bool,
    /// Whether it has not succeeded, but may have committed. A retry settles that.
    #[serde(default)]
    pub may_have_committed: bool,
    /// What it waits for, if that is known.
    #[serde(default)]
    pub waits_for: Option<WaitReason>,
}

impl RequestedRun {
    /// The run that has served it, if its record names one.
    pub fn identity(&self) -> Option<RunIdentity> {
        Some(RunIdentity {
            id: self.run_id.clone()?,
            scheduled_at: self.scheduled_at,
        })
    }
}

/// The plugin that an id belongs to; `None` if the text is not an id.
pub fn job_of(id: &str) -> Option<&str> {
    let (plugin, digits) = id.rsplit_once('-')?;
    let is_hex = digits
        .bytes()
        .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    if crate::is_job_name(plugin) && digits.len() == 16 && is_hex {
        Some(plugin)
    } else {
        None
    }
}

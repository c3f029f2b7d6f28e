//! What the history says about a run beyond its outcome: why it ran, and how its items fared.

use aedile_log::RunRecord;
use serde::{Deserialize, Serialize};

use crate::model::run_detail::RunDetail;
use crate::model::totals::Totals;

/// Why a run took place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RunTrigger {
    /// Its schedule was due.
    Schedule,
    /// An operator requested it.
    Request,
    /// `run --until-idle` ran it.
    Pass,
    /// It is a canary's dry run.
    Canary,
}

impl RunTrigger {
    /// The trigger of a recorded run. Releases up to 0.1.2 recorded only who requested one.
    pub fn of(run: &RunRecord) -> Option<Self> {
        let detail = RunDetail::of(run);
        let was_requested = !detail.asked_by.is_empty();
        detail.trigger.or(was_requested.then_some(Self::Request))
    }

    /// The trigger's name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Schedule => "schedule",
            Self::Request => "request",
            Self::Pass => "pass",
            Self::Canary => "canary",
        }
    }
}

/// The items that the ticks of a run have reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Items {
    /// Those that were processed.
    pub done: u64,
    /// Those that could not be.
    pub failed: u64,
}

impl Items {
    /// The items of a recorded run, or those of the entry alone if it has no totals.
    pub fn of(run: &RunRecord) -> Self {
        let own = || Self::deserialize(&run.detail).unwrap_or_default();
        Totals::of(run).map_or_else(own, Totals::items)
    }

    /// Saturates, because a plugin can report any count.
    pub fn add(&mut self, more: Self) {
        self.done = self.done.saturating_add(more.done);
        self.failed = self.failed.saturating_add(more.failed);
    }

    /// Whether there were items, and every one failed. Such a run has not succeeded.
    pub fn all_failed(self) -> bool {
        self.failed > 0 && self.done == 0
    }

    /// Says how many items failed, if any did.
    pub fn describe_failed(self) -> Option<String> {
        let failed = self.failed;
        match (self.done, failed) {
            (_, 0) => None,
            (0, 1) => Some("its only item failed".to_owned()),
            (0, _) => Some(format!("all {failed} items failed")),
            (done, _) => Some(format!(
                "{failed} of {} items failed",
                done.saturating_add(failed)
            )),
        }
    }

    /// Why the run has failed, if these items make it fail.
    pub fn failure(self) -> Option<String> {
        self.describe_failed().filter(|_| self.all_failed())
    }
}

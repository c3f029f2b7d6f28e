//! Probation and automatic rollback of new revisions.
//!
//! A revision is on probation until a successful tick does work. If several ticks in a row fail
//! before that, the leader writes a rollback revision. Later failures only cause backoff and
//! quarantine.

use aedile_clock::{Mutant, mutant};
use aedile_control::Items;
use aedile_control::model::schedule::Failure;
use aedile_control::revisions::probation::Marker;
use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};
use aedile_log::Answer;

use super::{TickResult, last_run};
use crate::source::LoadedJob;

/// The state of a revision's probation after a tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProbationVerdict {
    Undecided,
    /// The tick ended normally, but completed no work.
    Idle,
    /// The tick completed work.
    Healthy,
    /// Too many ticks in a row failed, the last one with this error.
    Failed(String),
}

/// How the first ticks of a revision went.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Probation {
    good: bool,
    failures: u32,
    /// The items of the ticks that the next one continues.
    items: Items,
}

impl Probation {
    /// Whether further failures, up to `after`, would cause a rollback.
    pub(crate) fn is_open(&self, after: u32) -> bool {
        !self.good && self.failures < after
    }

    /// Records a tick. The revision is bad once it fails `after` times in a row on probation.
    pub(crate) fn judge(&mut self, ticked: &TickResult, after: u32) -> ProbationVerdict {
        let mut items = std::mem::take(&mut self.items);
        items.add(ticked.items());
        if ticked.end.wants_more() || ticked.end.is_pause() {
            self.items = items;
        }
        match ticked.end.failure {
            None if ticked.is_inconclusive() => ProbationVerdict::Undecided,
            // As with `retry`, the cause is more often a service than the version.
            None if items.all_failed() => {
                self.failures = 0;
                ProbationVerdict::Undecided
            }
            None if !ticked.did_work() || ticked.items().all_failed() => {
                self.failures = 0;
                ProbationVerdict::Idle
            }
            None => {
                self.good = true;
                ProbationVerdict::Healthy
            }
            // A store that throttles is not the version's fault.
            Some(Failure::Retry(_)) => ProbationVerdict::Undecided,
            Some(_) if ticked.rejects_input() => ProbationVerdict::Undecided,
            Some(Failure::Reject | Failure::Fault) => {
                self.failures = self.failures.saturating_add(1);
                let never_rolls_back = after == 0 || mutant(Mutant::KeepsBadRevisions);
                if self.good || never_rolls_back || self.failures < after {
                    return ProbationVerdict::Undecided;
                }
                ProbationVerdict::Failed(ticked.end.text.clone())
            }
        }
    }
}

/// Records the verdict of a successful tick for the whole cluster, unless it is known.
pub(crate) async fn mark_healthy<B: Backend>(
    guards: &Guards<B>,
    loaded: &LoadedJob,
    verdict: ProbationVerdict,
) {
    let Some(number) = loaded.revision else {
        return;
    };
    let name = loaded.name();
    let marker = Marker {
        idle: verdict != ProbationVerdict::Healthy,
        state_version: loaded.manifest().state_version,
    };
    let state = &guards.backend.latest().state;
    let Some(mark) = marker.write(state, name, number) else {
        return;
    };
    // The marker lets a prune delete the revisions that this one continues.
    let last_run = last_run::carry_over(state, loaded);
    let commands = last_run.into_iter().chain([mark]).collect();
    match guards.propose("aedile", commands).await {
        Ok(answers) if !answers.contains(&Answer::Unknown) => {
            tracing::info!(
                plugin = name,
                revision = number,
                on_probation = marker.idle,
                "revision marked as healthy"
            );
        }
        Ok(_) | Err(BackendError::LeaseLost) => {}
        Err(BackendError::Unavailable(reason)) => {
            tracing::warn!(plugin = name, revision = number, %reason, "failed to mark revision as healthy");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tick(failure: Option<Failure>, lost: bool) -> TickResult {
        TickResult::for_test("why", failure, lost)
    }

    #[test]
    fn only_consecutive_failures_before_the_first_work_count() {
        let idle = tick(None, false);
        let good = TickResult {
            done: 1,
            ..idle.clone()
        };
        let bad = tick(Some(Failure::Fault), false);
        let throttled = tick(Some(Failure::Retry(std::time::Duration::ZERO)), false);
        let mut probation = Probation::default();
        assert_eq!(probation.judge(&bad, 3), ProbationVerdict::Undecided);
        assert_eq!(probation.judge(&idle, 3), ProbationVerdict::Idle);
        assert_eq!(probation.judge(&bad, 3), ProbationVerdict::Undecided);
        assert_eq!(probation.judge(&throttled, 3), ProbationVerdict::Undecided);
        assert_eq!(
            probation.judge(&tick(None, true), 3),
            ProbationVerdict::Undecided
        );
        assert_eq!(probation.judge(&bad, 3), ProbationVerdict::Undecided);
        assert_eq!(
            probation.judge(&bad, 3),
            ProbationVerdict::Failed("why".to_owned())
        );
        let mut probation = Probation::default();
        assert_eq!(probation.judge(&good, 3), ProbationVerdict::Healthy);
        for _ in 0..10 {
            assert_eq!(probation.judge(&bad, 3), ProbationVerdict::Undecided);
        }
        let mut never = Probation::default();
        for _ in 0..10 {
            assert_eq!(never.judge(&bad, 0), ProbationVerdict::Undecided);
        }
    }
}

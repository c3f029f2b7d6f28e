//! Promotes or rolls back a new revision, by its canary ticks and its first live ticks.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::canary::{self, CanaryStep, Mirror};
use super::policy::CanaryStatus;
use super::probation::{self, ProbationVerdict};
use super::revisions::RevisionWriter;
use super::runs::RunRecorder;
use super::status::TickStatus;
use super::{TermContext, TickResult};
use crate::backend::Backend as _;
use crate::control::held::held_key;
use crate::control::probation::has_passed_probation;
use crate::model::outcome::RunOutcome;
use crate::model::schedule::Failure;
use crate::model::trigger::RunTrigger;
use crate::source::LoadedPlugin;

/// Longest backoff of a revision that further failures would roll back.
const PROBATION_BACKOFF: Duration = Duration::from_secs(2);

/// Runs a canary tick with the input of the live tick that it mirrors, then promotes or rolls back the canary if that decides it.
pub(super) async fn canary_tick(
    term: &TermContext,
    history: &RunRecorder,
    loaded: &LoadedPlugin,
    mirror: Mirror,
    stop: &CancellationToken,
) -> CanaryStatus {
    let Some(canary) = &loaded.canary else {
        return CanaryStatus::Ended;
    };
    let halt = CancellationToken::new();
    let step = canary::step(
        &term.tasks,
        loaded,
        (canary, mirror),
        &term.identity,
        || term.control(stop, &halt),
        &term.stats,
    )
    .await;
    let status = match step {
        CanaryStep::Inconclusive { after, .. } => CanaryStatus::Retry(after),
        CanaryStep::Failed(_) => CanaryStatus::Failed,
        CanaryStep::Continue { .. } | CanaryStep::Passed { .. } | CanaryStep::Interrupted => {
            CanaryStatus::Ended
        }
    };
    let writer = RevisionWriter {
        term,
        running: loaded,
        stop,
    };
    match step {
        CanaryStep::Interrupted => {}
        CanaryStep::Inconclusive { news, .. } | CanaryStep::Continue { difference: news } => {
            if let Some(news) = news {
                history.canary(canary, RunOutcome::Canary, news, &[]).await;
            }
        }
        CanaryStep::Passed { summary, gaps } => {
            history
                .canary(canary, RunOutcome::Promoted, summary.clone(), &gaps)
                .await;
            writer.promote(canary.revision, &summary, &gaps).await;
        }
        CanaryStep::Failed(error) => {
            history
                .canary(canary, RunOutcome::CanaryFailed, error.clone(), &[])
                .await;
            let why = format!("canary failed: {error}");
            writer.roll_back(canary.revision, &why).await;
        }
    }
    status
}

/// Marks a new revision as healthy or rolls it back, based on its first live ticks. While that is
/// undecided, a failed scheduled tick is retried sooner.
pub(super) async fn judge(
    term: &TermContext,
    loaded: &LoadedPlugin,
    ticked: &TickResult,
    stop: &CancellationToken,
) {
    let Some(revision) = loaded.revision else {
        return;
    };
    let name = loaded.name();
    // A hold is no fault of the revision, and an earlier module might do the same work unasked.
    let holds_run = || (term.backend().latest().state.kv_get(&held_key(name))).is_some();
    if ticked.end.failure == Some(Failure::Reject) && holds_run() {
        return;
    }
    let is_on_probation = || !has_passed_probation(&term.backend().latest().state, name, revision);
    match term.stats.judge(loaded, ticked, term.roll_back_after) {
        verdict @ (ProbationVerdict::Idle | ProbationVerdict::Healthy) => {
            probation::mark_healthy(&term.guards, loaded, verdict).await;
        }
        ProbationVerdict::Failed(error) if is_on_probation() => {
            let writer = RevisionWriter {
                term,
                running: loaded,
                stop,
            };
            writer.roll_back(revision, &error).await;
        }
        ProbationVerdict::Undecided
            if ticked.trigger == Some(RunTrigger::Schedule)
                && ticked.status() == TickStatus::Failed
                && is_on_probation() =>
        {
            (term.stats).shorten_backoff(name, PROBATION_BACKOFF, term.roll_back_after);
        }
        ProbationVerdict::Failed(_) | ProbationVerdict::Undecided => {}
    }
}

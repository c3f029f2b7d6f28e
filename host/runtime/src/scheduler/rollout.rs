//! Promotes or rolls back a new revision, by its canary runs and its first live ticks.

use std::time::Duration;

use aedile_control::model::schedule::Failure;
use aedile_control::revisions::probation::has_passed_probation;
use aedile_control::revisions::unproven::mark_unproven;
use aedile_control::{RunOutcome, RunTrigger, awaited_promotion, held_key, why_unproven};
use aedile_guard::backend::Backend as _;
use tokio_util::sync::CancellationToken;

use super::canary::progress::{CanaryStep, Occasion};
use super::canary::{self, Mirror, with_progress};
use super::policy::CanaryStatus;
use super::probation::{self, ProbationVerdict};
use super::revisions::RevisionWriter;
use super::runs::RunRecorder;
use super::status::{TickStatus, Work};
use super::{TermContext, TickResult};
use crate::source::{Canary, LoadedJob};

/// Longest backoff of a revision that further failures would roll back.
const PROBATION_BACKOFF: Duration = Duration::from_secs(2);

/// Runs a canary tick with the input of the live tick that it mirrors, then promotes or rolls back the canary if that decides it.
pub(super) async fn canary_tick(
    term: &TermContext,
    history: &RunRecorder,
    loaded: &LoadedJob,
    mirror: Mirror,
    occasion: Occasion,
    stop: &CancellationToken,
) -> CanaryStatus {
    let Some(canary) = &loaded.canary else {
        return CanaryStatus::Ended;
    };
    let halt = CancellationToken::new();
    let step = canary::step(
        &term.tasks,
        loaded,
        (canary, mirror, occasion),
        &term.identity,
        || term.control(stop, &halt),
        &term.stats,
    )
    .await;
    carry_out(term, history, (loaded, canary), step, stop).await
}

/// Counts a run for the canary if this live tick has ended one, and promotes the canary if that decides it.
pub(super) async fn count_canary_run(
    term: &TermContext,
    history: &RunRecorder,
    loaded: &LoadedJob,
    ticked: &TickResult,
    stop: &CancellationToken,
) {
    let (Some(canary), Some(run)) = (&loaded.canary, &ticked.context.run) else {
        return;
    };
    let has_ended = match ticked.status() {
        TickStatus::Finished | TickStatus::Failed => true,
        TickStatus::More(Work::None) => ticked.context.trigger == Some(RunTrigger::Request),
        _ => false,
    };
    if has_ended
        && let Some(Some(step)) =
            with_progress(&term.stats, canary, |progress| progress.run_ended(&run.id))
    {
        Box::pin(carry_out(term, history, (loaded, canary), step, stop)).await;
    }
}

/// Records a canary's step, and writes the revision that follows from it.
async fn carry_out(
    term: &TermContext,
    history: &RunRecorder,
    (loaded, canary): (&LoadedJob, &Canary),
    step: CanaryStep,
    stop: &CancellationToken,
) -> CanaryStatus {
    let continues = matches!(step, CanaryStep::Continue { .. });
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
    if continues {
        return record_if_unproven(term, history, canary).await;
    }
    status
}

/// Stores why only an operator may promote a canary, once that is known, and adds it to the history.
async fn record_if_unproven(
    term: &TermContext,
    history: &RunRecorder,
    canary: &Canary,
) -> CanaryStatus {
    let found = with_progress(&term.stats, canary, |progress| {
        (progress.why_unproven(), progress.is_complete())
    });
    let Some((Some((reason, gaps)), is_complete)) = found else {
        return CanaryStatus::Ended;
    };
    let (plugin, revision) = (canary.loaded.name(), canary.revision);
    if why_unproven(&term.backend().latest().state, plugin, revision).is_none() {
        let mark = vec![mark_unproven(plugin, revision, &reason)];
        if term.guards.write_own_keys(mark).await.is_err() {
            return CanaryStatus::Retry(Duration::ZERO);
        }
        let text = format!(
            "the canary waits for {}",
            awaited_promotion(plugin, &reason)
        );
        tracing::warn!(plugin, revision, "{text}");
        history
            .canary(canary, RunOutcome::Canary, text, &gaps)
            .await;
    }
    if is_complete {
        CanaryStatus::AwaitsPromotion
    } else {
        CanaryStatus::Ended
    }
}

/// Marks a new revision as healthy or rolls it back, based on its first live ticks. While that is
/// undecided, a failed scheduled tick is retried sooner.
pub(super) async fn judge(
    term: &TermContext,
    loaded: &LoadedJob,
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
            if ticked.context.trigger == Some(RunTrigger::Schedule)
                && ticked.status() == TickStatus::Failed
                && is_on_probation() =>
        {
            (term.stats).shorten_backoff(name, PROBATION_BACKOFF, term.roll_back_after);
        }
        ProbationVerdict::Failed(_) | ProbationVerdict::Undecided => {}
    }
}

//! Ticks every plugin until no work remains, trying each object once. Live passes and dry
//! runs share this loop.

use std::sync::Arc;

use aedile_control::model::report::{LeftObject, left};
use aedile_control::model::timetable::Timetable;
use aedile_engine::Grant;
use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};
use aedile_picomq::{DeferReason, Gc};
use aedile_state::State;

use super::rerun::{PassActivity, Rerun};
use super::status::{TickStatus, Work};
use super::{TickResult, audit};
use crate::source::{JobSet, LoadedJob};

/// A pass gives up on a plugin after this many ticks.
pub(super) const MAX_TICKS: u64 = 100_000;
/// The same, if only the plugin says that its ticks do work.
pub(super) const MAX_UNSEEN_TICKS: u64 = 10_000;
/// One plugin can create work for another, so all run in rounds. The limit stops two
/// plugins from feeding each other forever.
const MAX_ROUNDS: usize = 8;

/// The reason given for a mark that nothing blocks but no plugin handled.
const UNHANDLED: &str = "no job that ran took it off the queue";

/// One plugin's result in a pass.
#[derive(Clone, Debug)]
pub(crate) struct JobPass {
    pub(crate) loaded: Arc<LoadedJob>,
    pub(crate) ticks: u64,
    /// Why the pass gave up on the plugin, if it did.
    pub(crate) failure: Option<String>,
    pub(crate) activity: PassActivity,
}

/// Runs the ticks of a pass, live or dry.
pub(crate) trait Ticker {
    fn tick(&mut self, loaded: &LoadedJob) -> impl Future<Output = TickResult> + Send;

    /// Waits for a paused run's next tick and returns true, or leaves the run to the next pass.
    fn wait_or_leave_run(
        &mut self,
        _loaded: &LoadedJob,
        _ticked: &TickResult,
    ) -> impl Future<Output = bool> + Send {
        std::future::ready(false)
    }

    /// Whether to tick the plugin, whatever its schedule.
    fn is_wanted(&self, _loaded: &LoadedJob) -> bool {
        true
    }

    /// What the plugin has done for a request, if that took the place of its run in this pass.
    fn earlier_activity(&self, _plugin: &str) -> PassActivity {
        PassActivity::default()
    }
}

/// Whether the plugin can tick without a request.
fn can_tick(loaded: &LoadedJob) -> bool {
    // A canary without a live version does not tick.
    if !loaded.settings.enabled || loaded.canary_only {
        return false;
    }
    // Without its input, such a plugin may act on everything.
    let needs_request = matches!(loaded.timetable, Timetable::OnDemand)
        && loaded.manifest().grants.contains(&Grant::RUN_INPUT);
    if needs_request {
        tracing::info!(
            plugin = loaded.name(),
            "skipping job: it is on demand and reads an input, so it runs only for a request"
        );
    }
    !needs_request
}

/// Whether a job gets another tick in this pass. Beside a refused store, only the audit does.
fn may_tick(job: &JobPass, is_store_refused: bool) -> bool {
    job.failure.is_none()
        && job.activity.rerun() == Rerun::Allowed
        && (!is_store_refused || audit::is_audit(&job.loaded))
}

/// Ticks every job until nothing is left to do.
pub(crate) async fn drain<B: Backend + std::fmt::Debug>(
    guards: &Guards<B>,
    set: &JobSet,
    ticker: &mut impl Ticker,
) -> Result<Vec<JobPass>, BackendError> {
    let mut all: Vec<JobPass> = set
        .plugins
        .values()
        .filter(|loaded| ticker.is_wanted(loaded) && can_tick(loaded))
        .map(|loaded| JobPass {
            loaded: loaded.clone(),
            ticks: 0,
            failure: None,
            activity: ticker.earlier_activity(loaded.name()),
        })
        .collect();
    // The ticks themselves report an unreachable store.
    let refused = matches!(guards.is_store_refused().await, Ok(true));
    let mut damage = vec![None; all.len()];

    for _ in 0..MAX_ROUNDS {
        let mut effects = 0;
        for (result, damage) in all
            .iter_mut()
            .zip(&mut damage)
            .filter(|(result, _)| may_tick(result, refused))
        {
            loop {
                guards.authority()?;
                let ticked = ticker.tick(&result.loaded).await;
                result.ticks += 1;
                effects += ticked.effects;
                *damage = audit::damage(&result.loaded, &ticked);
                result.activity.add(&result.loaded, &ticked);
                let has_commit = ticked.noted.has_commit;
                let most = match ticked.status() {
                    // The next tick would find the same rows.
                    TickStatus::More(_) if has_commit && guards.backend.is_dry_run() => break,
                    TickStatus::More(Work::Seen) => MAX_TICKS,
                    TickStatus::More(Work::Reported) if !guards.backend.is_dry_run() => {
                        MAX_UNSEEN_TICKS
                    }
                    TickStatus::Finished | TickStatus::More(_) => break,
                    TickStatus::Paused(_) => {
                        if !ticker.wait_or_leave_run(&result.loaded, &ticked).await {
                            break;
                        }
                        MAX_UNSEEN_TICKS
                    }
                    TickStatus::Interrupted => return Err(BackendError::LeaseLost),
                    TickStatus::Retry(_)
                    | TickStatus::Failed
                    | TickStatus::NotStarted
                    | TickStatus::Waiting => {
                        result.failure = Some(ticked.end.text);
                        break;
                    }
                };
                if result.ticks >= most {
                    let reason = format!("the job still reports more work after {most} ticks");
                    result.failure = Some(reason);
                    break;
                }
            }
        }
        if effects == 0 {
            break;
        }
    }
    for (result, damage) in all.iter_mut().zip(damage) {
        result.failure = result.failure.take().or(damage);
    }
    Ok(all)
}

/// The objects that remain after a pass, by reason.
#[derive(Clone, Debug, Default)]
pub struct Remaining {
    pub(crate) parked: Vec<LeftObject>,
    pub conflicts: Vec<LeftObject>,
    pub(crate) failed: Vec<LeftObject>,
    pub refused: Vec<LeftObject>,
    /// Marks that are protected by a hold.
    pub(crate) held: Vec<LeftObject>,
    /// Marks that are still inside the undelete window.
    pub(crate) waiting: u64,
}

/// Classifies the remaining marks and the refusals. Marks with a sequence number below
/// `until` existed when the pass began, so a plugin should have handled them.
pub async fn left_over<B: Backend>(gc: &Gc<B>, state: &State, until: u64) -> Remaining {
    // What cannot be read is reported as held.
    let _ = gc.load_held_streams(state).await;
    let mut left_over = Remaining::default();
    // A suspect store is reported once, not for each object.
    let is_refused = gc.guards.trust.refusal().is_some();
    let deferrals: std::collections::HashMap<u64, DeferReason> =
        gc.deferred.list().into_iter().collect();
    let parked = gc.parked.of(state);
    let cutoff = gc.window.cutoff();
    let held = gc.held(state).into_iter();
    let held: std::collections::HashMap<_, _> = held.map(|(id, _, why)| (id, why)).collect();
    for (seq, id, operation) in state.marks_after(None) {
        if state
            .youngest_mark(id)
            .is_some_and(|(seq, _)| seq >= cutoff)
        {
            left_over.waiting += 1;
            continue;
        }
        if let Some(why) = held.get(&id) {
            left_over.held.push(left(id.0, operation, why));
            continue;
        }
        if let Some(parked) = parked.get(id) {
            left_over.parked.push(left(id.0, operation, &parked.reason));
            continue;
        }
        match deferrals.get(&id.0) {
            Some(DeferReason::Unreadable(text)) => {
                left_over.parked.push(left(id.0, operation, text))
            }
            Some(DeferReason::Conflict(text)) => {
                left_over.conflicts.push(left(id.0, operation, text))
            }
            Some(why @ (DeferReason::Failed(_) | DeferReason::Blocked(_))) => {
                left_over.failed.push(left(id.0, operation, why.text()));
            }
            None if seq < until && !is_refused => {
                left_over.failed.push(left(id.0, operation, UNHANDLED));
            }
            None => {}
        }
    }
    for (id, text) in gc.refusals() {
        let operation = state.mark(id).map_or("none", |(_, operation)| {
            aedile_control::model::report::operation_name(operation)
        });
        left_over.refused.push(LeftObject {
            id: id.0,
            operation: operation.to_owned(),
            reason: text,
        });
    }
    left_over
}

//! One pass: every plugin ticks until nothing is left to do, and each object is
//! tried once. The live pass and the dry run are this one loop.

use std::sync::Arc;

use aedile_engine::Control;
use aedile_state::State;

use super::{LeaderIdentity, TickResult, audit, tick};
use crate::backend::{Backend, BackendError};
use crate::guard::{DeferReason, Guards};
use crate::model::report::{LeftObject, left};
use crate::source::{LoadedPlugin, PluginSet};

/// Ticks of one plugin after which a pass gives up on it.
const TICKS: u64 = 100_000;
/// Rounds over all plugins: what one does may give another work, but two that
/// feed each other must not go on for ever.
const ROUNDS: usize = 8;

/// Why a mark is left that nothing speaks against.
const UNTAKEN: &str = "no plugin that ran took it off the queue";

/// How one plugin's ticks went.
#[derive(Clone, Debug)]
pub(crate) struct Went {
    pub(crate) loaded: Arc<LoadedPlugin>,
    pub(crate) ticks: u64,
    /// Why it was given up; none if it came to its end.
    pub(crate) failure: Option<String>,
}

/// Tick every plugin until nothing is left to do.
pub(crate) async fn drain<B: Backend + std::fmt::Debug>(
    guards: &Arc<Guards<B>>,
    set: &PluginSet,
    identity: &LeaderIdentity,
    control: impl Fn() -> Control,
    mut after: impl AsyncFnMut(&LoadedPlugin, &TickResult),
) -> Result<Vec<Went>, BackendError> {
    let mut all: Vec<Went> = set
        .plugins
        .values()
        // One that stands for its trial alone does nothing.
        .filter(|loaded| loaded.settings.enabled && !loaded.shadow)
        .map(|loaded| Went {
            loaded: loaded.clone(),
            ticks: 0,
            failure: None,
        })
        .collect();
    // With a refused store only the audit runs. A store that cannot be looked at
    // is for the ticks to report.
    let refused = matches!(guards.in_doubt().await, Ok(true));
    let runs = |went: &Went| went.failure.is_none() && (!refused || audit::is_audit(&went.loaded));
    let mut damage = vec![None; all.len()];
    for _ in 0..ROUNDS {
        let mut effects = 0;
        for (went, damage) in all
            .iter_mut()
            .zip(&mut damage)
            .filter(|(went, _)| runs(went))
        {
            loop {
                guards.authority()?;
                let ticked = tick(guards, &went.loaded, identity, control()).await;
                went.ticks += 1;
                effects += ticked.effects;
                *damage = audit::damage(&went.loaded, &ticked);
                after(&went.loaded, &ticked).await;
                if ticked.end.lost {
                    return Err(BackendError::LeaseLost);
                }
                if ticked.end.failure.is_some() {
                    went.failure = Some(ticked.end.text.clone());
                } else if ticked.should_continue() {
                    if went.ticks < TICKS {
                        continue;
                    }
                    went.failure = Some(format!("it still asks for more after {TICKS} ticks"));
                }
                break;
            }
        }
        if effects == 0 {
            break;
        }
    }
    for (went, damage) in all.iter_mut().zip(damage) {
        went.failure = went.failure.take().or(damage);
    }
    Ok(all)
}

/// What a pass has left, by kind.
#[derive(Clone, Debug, Default)]
pub(crate) struct Left {
    pub(crate) parked: Vec<LeftObject>,
    pub(crate) conflicts: Vec<LeftObject>,
    pub(crate) failed: Vec<LeftObject>,
    pub(crate) refused: Vec<LeftObject>,
    /// Marks that an operator holds.
    pub(crate) held: Vec<LeftObject>,
    /// Marks that are too young.
    pub(crate) waiting: u64,
}

/// Sort what is left: every mark of the view, and every refusal. A mark below
/// `until`, the place that was next when the pass began, was there for a plugin
/// to take.
pub(crate) fn left_over<B: Backend>(guards: &Guards<B>, state: &State, until: u64) -> Left {
    let mut left_over = Left::default();
    // A doubt about the store is reported once, not for each object.
    let doubt = guards.trust.doubt().is_some();
    let aside: std::collections::HashMap<u64, DeferReason> =
        guards.aside.list().into_iter().collect();
    let parked = guards.parked.of(state);
    let ripe = guards.window.ripe();
    let held = guards.held(state).into_iter();
    let held: std::collections::HashMap<_, _> = held.map(|(id, _, why)| (id, why)).collect();
    for (seq, id, operation) in state.marks_after(None) {
        if seq >= ripe {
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
        match aside.get(&id.0) {
            Some(DeferReason::Unreadable(text)) => {
                left_over.parked.push(left(id.0, operation, text))
            }
            Some(DeferReason::Conflict(text)) => {
                left_over.conflicts.push(left(id.0, operation, text))
            }
            Some(why @ (DeferReason::Failed(_) | DeferReason::Held(_))) => {
                left_over.failed.push(left(id.0, operation, why.text()));
            }
            None if seq < until && !doubt => {
                left_over.failed.push(left(id.0, operation, UNTAKEN));
            }
            None => {}
        }
    }
    for (id, text) in guards.refusals() {
        let operation = state.mark(id).map_or("none", |(_, operation)| {
            crate::model::report::operation_name(operation)
        });
        left_over.refused.push(LeftObject {
            id: id.0,
            operation: operation.to_owned(),
            reason: text,
        });
    }
    left_over
}

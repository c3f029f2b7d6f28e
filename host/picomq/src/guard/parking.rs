//! Parks objects that exhausted their retries, and applies operator requests.

use std::collections::HashSet;

use aedile_control::parked::{Edit, ParkedObject, edit};
use aedile_guard::backend::{Backend, BackendError};
use aedile_log::Answer;

use crate::Gc;

/// The proposer shown in a dry run.
const PROPOSER: &str = "aedile";

/// Updates the parked records. Does not access the database if nothing needs to change.
pub async fn update_parked<B: Backend>(gc: &Gc<B>) -> Result<(), BackendError> {
    let now = gc.guards.backend.clock().boot();
    let due = gc.deferred.due(now);
    let view = gc.guards.backend.latest();
    let planned = edit(&view.state, &gc.parked.of(&view.state).all, &due);
    if planned.commands.is_empty() {
        settle(gc, &due, &planned);
        return Ok(());
    }
    gc.guards.authority()?;
    let since = gc.guards.backend.now().await?.0;
    let due: Vec<ParkedObject> = due
        .into_iter()
        .map(|object| ParkedObject { since, ..object })
        .collect();
    // Recompute the update from a fresh view before writing.
    let view = gc.guards.backend.fresh().await?;
    let parked = gc.parked.of(&view.state);
    let edit = edit(&view.state, &parked.all, &due);
    if edit.commands.is_empty() {
        settle(gc, &due, &edit);
        return Ok(());
    }
    let answers = gc.guards.propose(PROPOSER, edit.commands.clone()).await?;
    if answers.contains(&Answer::Unknown) {
        return Err(BackendError::Unavailable(
            "the update of parked objects was not acknowledged and will be retried".to_owned(),
        ));
    }
    for (ids, what) in [
        (
            &edit.parked,
            "objects parked; fix the cause, then run `aedile parked retry`",
        ),
        (
            &edit.retried,
            "retrying parked objects at an operator's request",
        ),
        (
            &edit.forgotten,
            "objects forgotten at an operator's request: marks removed, data kept",
        ),
    ] {
        if let Some(first) = ids.first() {
            tracing::warn!(objects = ids.len(), first, "{what}");
        }
    }
    if !edit.no_room.is_empty() {
        tracing::warn!(
            objects = edit.no_room.len(),
            "the parked list is full; retrying these objects hourly"
        );
    }
    settle(gc, &due, &edit);
    let released = edit.retried.iter().chain(&edit.forgotten);
    gc.deferred.forget(released.copied());
    Ok(())
}

/// Drops the deferrals of objects that are parked or unmarked, and reschedules those that
/// did not fit.
fn settle<B: Backend>(gc: &Gc<B>, due: &[ParkedObject], edit: &Edit) {
    let now = gc.guards.backend.clock().boot();
    gc.deferred.reschedule(&edit.no_room, now);
    let no_room: HashSet<u64> = edit.no_room.iter().copied().collect();
    let ids = due.iter().map(|object| object.id);
    gc.deferred.forget(ids.filter(|id| !no_room.contains(id)));
}

//! Ends requests, and moves their outcomes from the replicated state to the history.

use std::collections::BTreeSet;

use aedile_clock::UnixMillis;
use aedile_log::{Answer, Log, LogError, record_runs};
use aedile_state::{Command, State};
use async_trait::async_trait;

use super::lookup::Tables;
use super::queue::{self, BY_ID, OUTCOME, Pending};
use super::{RequestedRun, RunState, job_of};
use crate::ControlError;
use crate::keys::confirmed_write::is_confirmed;
use crate::revisions::read::was_granted_writes;
use crate::revisions::repetition::is_idempotent;
use crate::runs::unsettled;
use crate::runs::unsettled::{Doubt, UnsettledRun};

/// Commands per proposal.
const BATCH: usize = 128;

/// Writes keys: an operator directly, and a leader under its fence.
#[async_trait]
pub trait KeyWriter: Sync {
    /// The log to read from.
    fn log(&self) -> &Log;

    /// Proposes commands, and returns one answer for each.
    async fn append(&self, commands: Vec<Command>) -> Result<Vec<Answer>, ControlError>;

    /// Fails unless every command is known to be in the log.
    async fn write(&self, commands: Vec<Command>) -> Result<(), ControlError> {
        for batch in commands.chunks(BATCH) {
            let answers = self.append(batch.to_vec()).await?;
            if !answers.iter().all(is_confirmed) {
                return Err(ControlError::Request);
            }
        }
        Ok(())
    }
}

#[async_trait]
impl KeyWriter for Log {
    fn log(&self) -> &Log {
        self
    }

    async fn append(&self, commands: Vec<Command>) -> Result<Vec<Answer>, ControlError> {
        Ok(self.propose(commands).await?)
    }
}

/// The commands that give a request its outcome, unless it has one.
pub fn decide(state: &State, mut outcome: RequestedRun, now: UnixMillis) -> Vec<Command> {
    outcome.ended = Some(now.0);
    let mut commands = settlement(state, &outcome, now);
    commands.push(Command::PutKvIfAbsent {
        key: format!("{OUTCOME}{}", outcome.id),
        value: serde_json::to_vec(&outcome).unwrap_or_default(),
    });
    commands
}

/// The commands that record whether an outcome leaves its run unsettled.
fn settlement(state: &State, outcome: &RequestedRun, now: UnixMillis) -> Vec<Command> {
    if outcome.may_have_committed {
        // A retry that never ran adds no doubt, and a concurrent one may have settled its run.
        if outcome.retry && outcome.attempts == 0 {
            return Vec::new();
        }
        let run = UnsettledRun::of_request(state, outcome, Doubt::MayHaveCommitted, now.0);
        return run.map_or_default(|run| run.store_unscheduled(state));
    }
    let applied = (outcome.run_id.as_ref()).filter(|_| outcome.state == RunState::Succeeded);
    let settled = applied.and_then(|run_id| unsettled::settle(state, &outcome.plugin, run_id));
    settled.into_iter().collect()
}

/// Cancels a request. If a leader is running it, that leader ends it after the current tick.
/// Does nothing if it has ended.
///
/// # Errors
/// A write failed or was not confirmed.
pub async fn cancel_run(log: &Log, id: &str, reason: &str) -> Result<(), ControlError> {
    let Some(request) = queue::find(&log.view().state, id) else {
        return Ok(());
    };
    log.write(vec![request.cancel(reason)]).await?;
    end_cancelled(log, &request.plugin).await
}

/// Cancels the requests that a removal has made void, without waiting for a leader.
///
/// # Errors
/// A write failed or was not confirmed.
pub async fn record_cancellations(log: &Log, plugin: &str) -> Result<(), ControlError> {
    let state = &log.view().state;
    let void = queue::pending(state, plugin)
        .filter_map(|request| Some(request.cancel(&request.cancellation(state)?)));
    log.write(void.collect()).await?;
    end_cancelled(log, plugin).await
}

/// Ends the plugin's requests that are cancelled, and that no leader is running.
pub async fn end_cancelled(writer: &impl KeyWriter, plugin: &str) -> Result<(), ControlError> {
    let log = writer.log();
    let view = log.view();
    let mut cancelled: Vec<_> = queue::pending(&view.state, plugin).collect();
    cancelled.retain(|request| request.cancellation(&view.state).is_some());
    let leases = Tables::Log(log).leases_for(&cancelled).await?;
    cancelled.retain(|request| !request.is_running(&leases));
    if !cancelled.is_empty() {
        let can_commit = was_granted_writes(&view.state, plugin);
        let is_idempotent = is_idempotent(&view.state, plugin);
        for Pending { progress, .. } in &mut cancelled {
            progress.note_abandoned_claim(&view.state, plugin, can_commit);
            progress.may_have_committed &= !is_idempotent;
        }
        let now = log.database_now().await?;
        let outcomes = cancelled.iter().flat_map(|request| {
            decide(
                &view.state,
                request.record(RunState::Cancelled, request.cancellation(&view.state)),
                now,
            )
        });
        writer.write(outcomes.collect()).await?;
    }
    // A leader of an earlier release would run whatever is still queued.
    let state = &log.view().state;
    let ended =
        queue::keys(state, plugin).filter(|key| queue::has_outcome(state, &queue::id(plugin, key)));
    writer
        .write(ended.map(|key| Command::DeleteKv { key }).collect())
        .await
}

/// The ids of a plugin that have left its queue but still have keys, in the order in which
/// they ended.
pub fn ended_ids(state: &State, plugin: &str) -> Vec<String> {
    let mut ids = BTreeSet::new();
    for prefix in BY_ID {
        let own = format!("{prefix}{plugin}-");
        let all = state
            .kv_scan(&own, None)
            .map(|(key, _)| &key[prefix.len()..]);
        ids.extend(
            all.filter(|id| job_of(id) == Some(plugin))
                .map(str::to_owned),
        );
    }
    for key in queue::keys(state, plugin) {
        ids.remove(&queue::id(plugin, &key));
    }
    let mut ids = Vec::from_iter(ids);
    ids.sort_by_cached_key(|id| outcome(state, id).and_then(|outcome| outcome.ended));
    ids
}

/// The outcome that the state holds for a request.
pub(super) fn outcome(state: &State, id: &str) -> Option<RequestedRun> {
    serde_json::from_slice(state.kv_get(&format!("{OUTCOME}{id}"))?).ok()
}

/// Copies the outcomes of a plugin's requests to the history, except those that it has.
pub async fn archive(
    log: &Log,
    state: &State,
    plugin: &str,
    ids: &[String],
) -> Result<(), LogError> {
    let outcomes: Vec<_> = ids.iter().filter_map(|id| outcome(state, id)).collect();
    if outcomes.is_empty() {
        return Ok(());
    }
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    let archived = Tables::Log(log).archived(plugin, &ids).await?;
    record_runs(log, archived.missing_rows(state, outcomes)).await
}

/// The commands that delete what remains of an ended request.
pub fn forget(state: &State, id: &str) -> Vec<Command> {
    BY_ID
        .into_iter()
        .map(|prefix| format!("{prefix}{id}"))
        .filter(|key| state.kv_get(key).is_some())
        .map(|key| Command::DeleteKv { key })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::queue::{RetriedRun, StoredRequest};
    use super::*;

    #[test]
    fn a_cancelled_retry_unsettles_its_run_only_if_it_has_run() {
        for (attempts, unsettled) in [(0, 0), (1, 1)] {
            let mut run = RetriedRun::new("run".to_owned(), None);
            run.may_have_committed = true;
            let stored = StoredRequest {
                retry: Some(run),
                ..StoredRequest::default()
            };
            let mut retry = Pending::new("job", queue::retry_prefix("job") + "1", stored);
            retry.progress.attempts = attempts;
            let mut state = State::new();
            let outcome = retry.record(RunState::Cancelled, None);
            for command in decide(&state, outcome, UnixMillis(1)) {
                state.apply(&command).unwrap();
            }
            assert_eq!(UnsettledRun::all(&state).len(), unsettled);
        }
    }
}

//! Requests to run a plugin now.

use aedile_clock::SharedClock;
use aedile_log::Log;
use aedile_state::{Command, State};

use super::requested::queue::{self, Pending, RetriedRun, StoredRequest};
use crate::keys::confirm::write_keys;
use crate::model::entropy::nonce;
use crate::{ControlError, Current, RequestedRun, RunState, VERSION};

const MAX_INPUT_BYTES: usize = 16 << 10;

/// An operator's request for an immediate tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunRequest {
    /// The request's key, which the leader deletes when the run ends.
    pub key: String,
    /// The plugin.
    pub plugin: String,
    /// The requester; empty if the value is unreadable.
    pub who: String,
    /// Time of the request, in Unix milliseconds by the database clock.
    pub at_ms: i64,
}

/// The command that queues a run request. `nonce` distinguishes requests made in the same
/// millisecond.
pub fn run_now(plugin: &str, who: &str, at_ms: i64, nonce: u64) -> Command {
    request(plugin, stored(who, at_ms), nonce).enqueue()
}

fn stored(who: &str, at_ms: i64) -> StoredRequest {
    StoredRequest {
        v: VERSION,
        who: who.to_owned(),
        at_ms,
        ..StoredRequest::default()
    }
}

fn request(plugin: &str, stored: StoredRequest, nonce: u64) -> Pending {
    let prefix = match stored.retry {
        Some(_) => queue::retry_prefix(plugin),
        None => queue::prefix(plugin),
    };
    let key = format!("{prefix}{:020}-{nonce:016x}", stored.at_ms.max(0));
    Pending::new(plugin, key, stored)
}

/// Asks the leader to tick a plugin immediately. Returns the time of the request, in Unix
/// milliseconds by the database clock.
///
/// # Errors
/// The plugin is unknown or disabled, its queue is full, or the log write fails.
pub async fn ask_for_tick(
    log: &Log,
    clock: &SharedClock,
    current: &Current,
    name: &str,
    who: &str,
) -> Result<i64, ControlError> {
    ask_for_run(log, clock, current, name, who, None).await
}

/// [`ask_for_tick`] with JSON text that every tick of the run can read.
///
/// # Errors
/// The same, or the input is not JSON or exceeds 16 KiB.
pub async fn ask_for_run(
    log: &Log,
    clock: &SharedClock,
    current: &Current,
    name: &str,
    who: &str,
    input: Option<&str>,
) -> Result<i64, ControlError> {
    Ok(submit_run(log, clock, current, name, who, input, None)
        .await?
        .at)
}

/// [`ask_for_run`], returning the run's record. A `retry` runs under the id of an earlier run.
///
/// # Errors
/// As for [`ask_for_run`].
pub async fn submit_run(
    log: &Log,
    clock: &SharedClock,
    current: &Current,
    name: &str,
    who: &str,
    input: Option<&str>,
    retry: Option<RetriedRun>,
) -> Result<RequestedRun, ControlError> {
    if let Some(Err(reason)) = input.map(check_input) {
        return Err(ControlError::Change(crate::ChangeError::Refused(reason)));
    }
    if !current.wanted(name)?.spec.enabled {
        return Err(ControlError::Change(crate::ChangeError::Refused(format!(
            "`{name}` is disabled; enable it first with `aedile plugin enable {name}`"
        ))));
    }
    let at = log.database_now().await?.0;
    queue::check_room(&log.view().state, name)?;
    let stored = StoredRequest {
        input: input.map(str::to_owned),
        revision: Some(current.previous),
        retry,
        ..stored(who, at)
    };
    let request = request(name, stored, nonce(clock));
    write_keys(log, vec![request.enqueue()]).await?;
    Ok(request.record(RunState::Waiting, None))
}

/// Checks that a node would accept this input for a run.
pub fn check_input(text: &str) -> Result<(), String> {
    if text.len() > MAX_INPUT_BYTES {
        return Err(format!(
            "the input has {} bytes; the limit is {MAX_INPUT_BYTES}",
            text.len()
        ));
    }
    let parsed = serde_json::from_str::<serde::de::IgnoredAny>(text);
    parsed
        .map(drop)
        .map_err(|error| format!("the input is not JSON ({error}); a string needs double quotes"))
}

/// Pending requests, ordered by plugin and age. An unreadable value is listed until a leader
/// fails it.
pub fn run_requests(state: &State) -> Vec<RunRequest> {
    queue::plugins(state)
        .into_iter()
        .flat_map(|plugin| queue::pending(state, plugin))
        .map(|request| RunRequest {
            key: request.key,
            plugin: request.plugin,
            who: request.stored.who,
            at_ms: request.stored.at_ms,
        })
        .collect()
}

//! Requests to run a plugin now.

use aedile_clock::SharedClock;
use aedile_log::Log;
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::{ControlError, Current, PREFIX, VERSION, is_name};
use crate::control::confirm::write_keys;
use crate::model::entropy::nonce;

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

#[derive(Serialize, Deserialize)]
struct StoredRequest {
    v: u64,
    who: String,
    at_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    input: Option<String>,
}

/// The command that queues a run request. `nonce` distinguishes requests made in the same
/// millisecond.
pub fn run_now(plugin: &str, who: &str, at_ms: i64, nonce: u64) -> Command {
    request(plugin, who, (at_ms, nonce), None)
}

fn request(plugin: &str, who: &str, (at_ms, nonce): (i64, u64), input: Option<&str>) -> Command {
    let stored = StoredRequest {
        input: input.map(str::to_owned),
        v: VERSION,
        who: who.to_owned(),
        at_ms,
    };
    Command::PutKvIfAbsent {
        key: format!("{PREFIX}{plugin}/run/{:020}-{nonce:016x}", at_ms.max(0)),
        value: serde_json::to_vec(&stored).unwrap_or_default(),
    }
}

/// Asks the leader to tick a plugin immediately. Returns the time of the request, in Unix
/// milliseconds by the database clock.
///
/// # Errors
/// The plugin is unknown or disabled, or the log write fails.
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
    if let Some(Err(reason)) = input.map(check_input) {
        return Err(ControlError::Change(super::ChangeError::Refused(reason)));
    }
    if !current.wanted(name)?.enabled {
        return Err(ControlError::Change(super::ChangeError::Refused(format!(
            "`{name}` is disabled; enable it first with `aedile plugin enable {name}`"
        ))));
    }
    let at = log.database_now().await?.0;
    write_keys(log, vec![request(name, who, (at, nonce(clock)), input)]).await?;
    Ok(at)
}

pub(crate) fn check_input(text: &str) -> Result<(), String> {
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

/// Pending requests, ordered by plugin and age. An unreadable value counts as a request,
/// because an extra tick is harmless.
pub fn run_requests(state: &State) -> Vec<RunRequest> {
    state
        .kv_scan(PREFIX, None)
        .filter_map(|(key, value)| {
            let (plugin, rest) = key.strip_prefix(PREFIX)?.split_once('/')?;
            if !is_name(plugin) || !rest.starts_with("run/") {
                return None;
            }
            let stored = serde_json::from_slice(value).unwrap_or(StoredRequest {
                v: VERSION,
                who: String::new(),
                at_ms: 0,
                input: None,
            });
            Some(RunRequest {
                key: key.to_owned(),
                plugin: plugin.to_owned(),
                who: stored.who,
                at_ms: stored.at_ms,
            })
        })
        .collect()
}

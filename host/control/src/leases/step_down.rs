//! Requests for the leader to release its lease.
//!
//! A request names an epoch, so it does not affect later leaders. The leader deletes the
//! request before stepping down, so it is honoured only once.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_log::Log;
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use crate::keys::confirm::write_keys;
use crate::model::entropy::nonce;
use crate::{ControlError, VERSION};

/// Key prefix of the requests.
const PREFIX: &str = "aedile/lease/step-down/";

/// Default time for which a node does not contend after stepping down.
pub const COOL_DOWN: Duration = Duration::from_secs(60);
/// Maximum cool-down.
pub const LONGEST_COOL_DOWN: Duration = Duration::from_secs(3600);

/// An operator's request for the leader to step down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepDown {
    /// The request's key.
    pub key: String,
    /// The named lease; `None` for the shared lease.
    pub lease: Option<String>,
    /// The epoch that is to end; 0 if the value cannot be read.
    pub epoch: u64,
    /// The requester.
    pub who: String,
    /// How long the node must wait before contending again.
    pub cool_down: Duration,
}

#[derive(Default, Serialize, Deserialize)]
struct StoredRequest {
    v: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    epoch: u64,
    who: String,
    why: String,
    at_ms: i64,
    cool_down_ms: u64,
}

/// Asks the holder of `lease` (`None` for the shared lease) at `epoch` to step down.
/// Returns the time of the request, in Unix milliseconds by the database clock.
///
/// # Errors
/// The log write fails.
pub async fn ask_to_step_down(
    log: &Log,
    clock: &SharedClock,
    (lease, epoch): (Option<&str>, u64),
    (who, why): (&str, &str),
    cool_down: Duration,
) -> Result<i64, ControlError> {
    let at = log.database_now().await?.0;
    let stored = StoredRequest {
        v: VERSION,
        lease: lease.map(str::to_owned),
        epoch,
        who: who.to_owned(),
        why: why.to_owned(),
        at_ms: at,
        cool_down_ms: u64::try_from(cool_down.min(LONGEST_COOL_DOWN).as_millis())
            .unwrap_or_default(),
    };
    let request = Command::PutKvIfAbsent {
        key: format!("{PREFIX}{:020}-{:016x}", at.max(0), nonce(clock)),
        value: serde_json::to_vec(&stored).unwrap_or_default(),
    };
    write_keys(log, vec![request]).await?;
    Ok(at)
}

/// The pending requests.
pub fn step_downs(state: &State) -> Vec<StepDown> {
    state
        .kv_scan(PREFIX, None)
        .map(|(key, value)| {
            let stored: StoredRequest = serde_json::from_slice(value).unwrap_or_default();
            let known = stored.v == VERSION;
            StepDown {
                key: key.to_owned(),
                lease: stored.lease,
                epoch: if known { stored.epoch } else { 0 },
                who: stored.who,
                cool_down: Duration::from_millis(stored.cool_down_ms).min(LONGEST_COOL_DOWN),
            }
        })
        .collect()
}

//! JSON values in a plugin's own keys.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Answer, Failure, Host, Job, Put};

pub(crate) fn own_key(host: &impl Job, name: &str) -> String {
    format!("aedile/kv/{}/{name}", host.plugin())
}

pub(crate) fn get<T: DeserializeOwned>(host: &impl Host, name: &str) -> Result<Option<T>, Failure> {
    let key = own_key(host, name);
    let Some(bytes) = host.kv_get(&key) else {
        return Ok(None);
    };
    serde_json::from_slice(&bytes)
        .map(Some)
        .map_err(|error| Failure::Reject(format!("cannot decode the key `{key}`: {error}")))
}

pub(crate) fn set(
    host: &mut impl Host,
    name: &str,
    value: &(impl Serialize + ?Sized),
) -> Result<(), Failure> {
    let key = own_key(host, name);
    let value = serde_json::to_vec(value)
        .map_err(|error| Failure::Reject(format!("cannot encode the key `{key}`: {error}")))?;
    let entry = Put {
        key: key.clone(),
        value,
    };
    match host.put_kv(&[entry])?.pop() {
        Some(Answer::Applied | Answer::Redundant) => Ok(()),
        Some(Answer::Rejected(reason)) => Err(Failure::Reject(reason)),
        // Carrying on could save a checkpoint for work that was never stored.
        Some(Answer::Unknown) | None => Err(Failure::retry(
            Duration::ZERO,
            format!("it is unknown whether the key `{key}` was written"),
        )),
    }
}

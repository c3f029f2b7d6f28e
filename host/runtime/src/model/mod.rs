//! Options, schedules, errors, and status and report types. Imports no other layer.

pub mod activity;
pub(crate) mod cluster_id;
pub(crate) mod counted;
pub(crate) mod entropy;
pub(crate) mod error;
pub(crate) mod heartbeat;
pub(crate) mod keyed_writes;
pub(crate) mod limit_changes;
pub(crate) mod lineage;
pub(crate) mod not_exercised;
pub(crate) mod options;
pub(crate) mod origin;
pub(crate) mod orphan;
pub(crate) mod outcome;
pub(crate) mod plan;
pub(crate) mod ranges;
pub(crate) mod reclaimed;
pub(crate) mod refusal;
pub(crate) mod report;
pub(crate) mod run_detail;
pub(crate) mod run_id;
pub(crate) mod run_limits;
pub(crate) mod run_phase;
pub mod runs;
pub(crate) mod schedule;
#[cfg(feature = "openapi")]
pub(crate) mod schema;
pub(crate) mod spec;
pub mod status;
pub(crate) mod stop_progress;
pub(crate) mod store_record;
pub(crate) mod tick;
pub(crate) mod tick_report;
pub(crate) mod timetable;
pub(crate) mod totals;
pub(crate) mod trash;
pub(crate) mod trigger;
pub(crate) mod usage;
pub(crate) mod wait;
pub(crate) mod watchdog;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A duration in milliseconds, as stored values have it.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The time between two Unix times in milliseconds, or zero if `to` is the earlier one.
pub(crate) fn elapsed(from: i64, to: i64) -> Duration {
    Duration::from_millis(u64::try_from(to.saturating_sub(from)).unwrap_or(0))
}

/// Two clauses of a summary or a reason, either of which can be empty.
pub fn join_clauses(first: &str, second: &str) -> String {
    if first.is_empty() || second.is_empty() {
        format!("{first}{second}")
    } else {
        format!("{first}; {second}")
    }
}

/// Locks `mutex`, ignoring poisoning so that a panic in one task does not spread.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The fields of a document that this version can read. The others have their defaults.
pub(crate) fn readable_fields<T: Default + Serialize + DeserializeOwned>(document: &Value) -> T {
    let mut readable = json!(T::default());
    for (field, value) in document.as_object().into_iter().flatten() {
        let mut candidate = json!(T::default());
        candidate[field] = value.clone();
        if T::deserialize(candidate).is_ok() {
            readable[field] = value.clone();
        }
    }
    T::deserialize(readable).unwrap_or_default()
}

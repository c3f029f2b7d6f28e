//! Options, schedules, errors, and status and report types. Imports no other layer.

pub mod activity;
pub mod cluster_id;
pub(crate) mod counted;
pub mod entropy;
pub mod error;
pub mod heartbeat;
pub mod keyed_writes;
pub(crate) mod limit_changes;
pub mod lineage;
pub mod not_exercised;
pub(crate) mod options;
pub(crate) mod origin;
pub mod orphan;
pub mod outcome;
pub mod plan;
pub mod ranges;
pub(crate) mod reclaimed;
pub mod refusal;
pub mod report;
pub(crate) mod run_detail;
pub mod run_id;
pub(crate) mod run_limits;
pub mod run_phase;
pub mod runs;
pub mod schedule;
#[cfg(feature = "openapi")]
pub(crate) mod schema;
pub(crate) mod spec;
pub(crate) mod spelling;
pub mod status;
pub(crate) mod stop_progress;
pub mod store_record;
pub mod tick;
pub mod tick_report;
pub mod timetable;
pub mod totals;
pub mod trash;
pub(crate) mod trigger;
pub mod usage;
pub mod wait;
pub mod watchdog;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A duration in milliseconds, as stored values have it.
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The time between two Unix times in milliseconds, or zero if `to` is the earlier one.
pub fn elapsed(from: i64, to: i64) -> Duration {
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
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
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

//! Log client metrics.

use std::time::Duration;

use crate::store::{Append, AppendError};

/// Records the duration and outcome of an append.
pub(crate) fn append(took: Duration, answer: &Result<Append, AppendError>) {
    let outcome = match answer {
        Ok(Append::Landed(..)) => "landed",
        Ok(Append::Conflict | Append::Stale | Append::Covered) => "conflict",
        Ok(Append::FencedOut(_)) => "fenced-out",
        Err(AppendError::Refused(_)) => "refused",
        Err(AppendError::Unknown(_)) => "unknown",
    };
    let labels = [("outcome", outcome)];
    metrics::histogram!("aedile_log_append_duration_seconds", &labels).record(took);
}

/// Records the number of commands in a row.
pub(crate) fn row(commands: usize) {
    metrics::histogram!("aedile_log_row_commands").record(commands as f64);
}

/// Another node's snapshot was `compared` with this node's state, or `installed`.
pub(crate) fn snapshot(outcome: &'static str) {
    metrics::counter!("aedile_log_snapshots_total", "outcome" => outcome).increment(1);
}

/// Publishes the counters at zero, so that rates are defined before the first event.
pub(crate) fn register() {
    for outcome in ["compared", "installed"] {
        metrics::counter!("aedile_log_snapshots_total", "outcome" => outcome).increment(0);
    }
}

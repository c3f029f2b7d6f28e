//! Suspends the requests that a backup shows as unfinished. They may have ended since.

use aedile_log::Log;
use aedile_state::{Command, State};

use super::queue::{self, PROGRESS, SUSPENDED};
use crate::ControlError;
use crate::keys::confirm::write_keys;

/// The keys and values that suspend a request.
type Suspension = [(String, Vec<u8>); 2];

/// The ids of the requests that could still run, each with its suspension.
pub fn suspend_runs(state: &State) -> Vec<(String, Suspension)> {
    let plugins = queue::plugins(state).into_iter();
    plugins
        .flat_map(|plugin| queue::pending(state, plugin))
        .filter(|request| request.cancellation(state).is_none())
        .map(|mut request| {
            // Another database counts its terms from the start, so a claim could match a new one.
            if request.progress.claim.take().is_some() {
                request.progress.refund_attempt();
            }
            request.progress.restored = true;
            let progress = serde_json::to_vec(&request.progress).unwrap_or_default();
            let keys = [
                (format!("{PROGRESS}{}", request.id), progress),
                (format!("{SUSPENDED}{}", request.id), b"1".to_vec()),
            ];
            (request.id, keys)
        })
        .collect()
}

/// Lets a suspended request run.
///
/// # Errors
/// The write failed or was not confirmed.
pub async fn resume_run(log: &Log, id: &str) -> Result<(), ControlError> {
    let key = format!("{SUSPENDED}{id}");
    write_keys(log, vec![Command::DeleteKv { key }]).await
}

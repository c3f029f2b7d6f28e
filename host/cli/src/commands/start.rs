//! Retries startup while the database or store is unreachable or locked, and reports the reason
//! in the log and on the dashboard.

use std::time::Duration;

use aedile_admin::{Listener, Part, Waiting};
use aedile_log::LogError;
use aedile_ops::{Error, Node};
use aedile_runtime::Parts;
use aedile_storage::StorageError;

use crate::output;

/// The initial and maximum retry delays.
const MIN_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The admin listener during startup. It starts serving after the first failure.
enum StartupListener {
    Idle(Option<Listener>),
    Waiting(Waiting),
}

/// Opens the adapters, retrying until the database and the store respond.
///
/// # Errors
/// Any failure that a retry cannot fix.
pub(super) async fn open_with_retry(
    node: &Node,
    listener: Option<Listener>,
) -> anyhow::Result<(Parts, Option<Listener>)> {
    let mut startup = StartupListener::Idle(listener);
    let mut pause = MIN_DELAY;
    let mut last_reason = String::new();
    loop {
        let error = match node.open().await {
            Ok(parts) => {
                let listener = match startup {
                    StartupListener::Idle(listener) => listener,
                    StartupListener::Waiting(waiting) => Some(waiting.end()),
                };
                return Ok((parts, listener));
            }
            Err(error) => error,
        };
        let Some(part) = unavailable(&error, node.url.path().is_none()) else {
            return Err(error.into());
        };
        let reason = output::diagnostic(&error.to_string());
        if reason != last_reason {
            tracing::warn!("{reason}; retrying until it is available");
            last_reason.clone_from(&reason);
        }
        startup = match startup {
            StartupListener::Idle(Some(listener)) => {
                StartupListener::Waiting(listener.wait(node.clock.clone(), part, reason))
            }
            StartupListener::Waiting(waiting) => {
                waiting.say(part, reason);
                StartupListener::Waiting(waiting)
            }
            idle @ StartupListener::Idle(_) => idle,
        };
        node.clock.sleep(pause).await;
        pause = (pause * 2).min(MAX_DELAY);
    }
}

/// The dependency that is temporarily unavailable, or `None` for a permanent failure.
/// Failing to open a SQLite file is permanent, unless the file is locked.
fn unavailable(error: &Error, is_server: bool) -> Option<Part> {
    match (error.backend(), error.backend::<StorageError>()) {
        (Some(LogError::Locked { .. } | LogError::Aborted { .. }), _) => Some(Part::Database),
        (Some(LogError::Unreachable { .. } | LogError::Timeout { .. }), _) => {
            is_server.then_some(Part::Database)
        }
        (_, Some(error)) => error.is_temporary().then_some(Part::Storage),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn startup_retries_only_transient_failures() {
        let url = "postgres://db/pico".to_owned();
        let reason = "refused".to_owned();
        let place = url.clone();
        let unreachable = || LogError::Unreachable {
            url: url.clone(),
            reason: reason.clone(),
        };
        assert_eq!(
            unavailable(&unreachable().into(), true),
            Some(Part::Database)
        );
        assert_eq!(unavailable(&unreachable().into(), false), None);
        let login = LogError::Login {
            url: url.clone(),
            reason: reason.clone(),
        };
        assert_eq!(unavailable(&login.into(), true), None);
        let aborted = LogError::Aborted {
            url: url.clone(),
            what: "reading",
            reason: reason.clone(),
        };
        assert_eq!(unavailable(&aborted.into(), true), Some(Part::Database));
        let store_error = StorageError::Unreachable { place, reason };
        assert_eq!(unavailable(&store_error.into(), false), Some(Part::Storage));
    }
}

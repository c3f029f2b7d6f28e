//! Retries startup while the database or store is unreachable, and reports the reason in
//! the log and on the dashboard.

use std::time::Duration;

use aedile_admin::{Listener, Part, Waiting};
use aedile_clock::SharedClock;
use aedile_log::LogError;
use aedile_runtime::Parts;
use aedile_storage::StorageError;

use crate::commands::run::{Setup, open};
use crate::secrets;

/// The initial and maximum retry delays.
const FIRST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(10);

/// The admin listener during startup. It starts serving after the first failure.
enum Door {
    Shut(Option<Listener>),
    Waiting(Waiting),
}

/// Opens the adapters, retrying until the database and the store respond.
///
/// # Errors
/// Any failure that a retry cannot fix.
pub(super) async fn patiently(
    setup: &Setup,
    clock: SharedClock,
    listener: Option<Listener>,
) -> anyhow::Result<(Parts, Option<Listener>)> {
    let mut door = Door::Shut(listener);
    let mut pause = FIRST;
    let mut told = String::new();
    loop {
        let error = match open(setup, clock.clone()).await {
            Ok(parts) => {
                let listener = match door {
                    Door::Shut(listener) => listener,
                    Door::Waiting(waiting) => Some(waiting.end()),
                };
                return Ok((parts, listener));
            }
            Err(error) => error,
        };
        let Some(part) = away(&error, setup.url.path().is_none()) else {
            return Err(error);
        };
        let reason = secrets::mask(&error.to_string()).into_owned();
        if reason != told {
            tracing::warn!("{reason}; retrying until it is reachable");
            told.clone_from(&reason);
        }
        door = match door {
            Door::Shut(Some(listener)) => Door::Waiting(listener.wait(clock.clone(), part, reason)),
            Door::Waiting(waiting) => {
                waiting.say(part, reason);
                Door::Waiting(waiting)
            }
            shut => shut,
        };
        clock.sleep(pause).await;
        pause = (pause * 2).min(LONGEST);
    }
}

/// The dependency that is temporarily unavailable, or `None` for a permanent failure.
/// Failing to open a SQLite file is always permanent.
fn away(error: &anyhow::Error, served: bool) -> Option<Part> {
    error.chain().find_map(|error| {
        if let Some(error) = error.downcast_ref::<LogError>() {
            let away = matches!(
                error,
                LogError::Unreachable { .. } | LogError::Timeout { .. }
            );
            return (away && served).then_some(Part::Database);
        }
        let error = error.downcast_ref::<StorageError>()?;
        let away = matches!(
            error,
            StorageError::Unreachable { .. } | StorageError::Throttled { .. }
        );
        away.then_some(Part::Storage)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_come_back_is_waited_for() {
        let (url, reason) = ("postgres://db/pico".to_owned(), "refused".to_owned());
        let place = url.clone();
        let unreachable = || LogError::Unreachable {
            url: url.clone(),
            reason: reason.clone(),
        };
        assert_eq!(away(&unreachable().into(), true), Some(Part::Database));
        assert_eq!(away(&unreachable().into(), false), None);
        let login = LogError::Login {
            url: url.clone(),
            reason: reason.clone(),
        };
        assert_eq!(away(&login.into(), true), None);
        let away_store = StorageError::Unreachable { place, reason };
        assert_eq!(away(&away_store.into(), false), Some(Part::Storage));
    }
}

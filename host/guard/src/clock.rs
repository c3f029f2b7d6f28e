//! Operator commands for jumps of the database clock.

use aedile_clock::{SharedClock, UnixMillis};
use aedile_control::RuntimeError;
use aedile_control::keys::confirmed_write::record_decision;
use aedile_log::{Log, Reader};
use aedile_state::State;

use crate::backend::{ClockGuard, ClockJump, clock_acceptance};

/// The jump for which a node that started now would pause age-based decisions.
/// Writes nothing.
///
/// # Errors
/// The database clock cannot be read.
pub async fn check_clock(
    reader: &Reader,
    state: &State,
    clock: &SharedClock,
) -> Result<Option<ClockJump>, RuntimeError> {
    let guard = ClockGuard::default();
    Ok(guard.check(clock, state, reader.database_now()).await?.jump)
}

/// Record that the database clock is right, so that every node resumes age-based
/// decisions. Returns the time that was accepted. A later jump pauses them again.
///
/// # Errors
/// The log did not take the record.
pub async fn accept_clock(
    log: &Log,
    clock: &SharedClock,
    (who, why): (&str, &str),
) -> Result<UnixMillis, RuntimeError> {
    let now = log.database_now().await.map_err(RuntimeError::Log)?;
    let command = clock_acceptance(&log.view().state, clock, now, (who, why));
    record_decision(log, vec![command]).await?;
    Ok(now)
}

//! Confines backend operations to the current term.

use aedile_log::Answer;
use aedile_state::Command;

use crate::backend::{Backend, BackendError};

/// Fails if the term has ended.
pub fn check_lease(backend: &impl Backend) -> Result<(), BackendError> {
    backend
        .authority()
        .map(|_| ())
        .ok_or(BackendError::LeaseLost)
}

/// Awaits a store read, cancelling it if the term ends, so that a hung store cannot delay
/// a lease handover.
pub async fn until_end<T>(
    backend: &impl Backend,
    read: impl Future<Output = T>,
) -> Result<T, BackendError> {
    tokio::select! {
        biased;
        () = backend.over() => Err(BackendError::LeaseLost),
        found = read => Ok(found),
    }
}

/// Proposes commands if the lease is still held.
pub async fn propose(
    backend: &impl Backend,
    plugin: &str,
    commands: Vec<Command>,
) -> Result<Vec<Answer>, BackendError> {
    check_lease(backend)?;
    backend.propose(plugin, commands).await
}

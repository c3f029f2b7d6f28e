//! Runs the calls that fail with a [`CallError`].

use aedile_engine::Reply;
use aedile_engine::wit::{CallError, ErrorKind};
use aedile_guard::backend::{Backend, BackendError};
use aedile_storage::StorageError;

use super::PluginHost;

/// Why such a call failed.
#[derive(Debug)]
pub(crate) enum CallFailure {
    Backend(BackendError),
    Call(CallError),
}

impl From<BackendError> for CallFailure {
    fn from(error: BackendError) -> Self {
        Self::Backend(error)
    }
}

impl From<CallError> for CallFailure {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<StorageError> for CallFailure {
    fn from(error: StorageError) -> Self {
        let kind = match error {
            StorageError::Denied { .. } => ErrorKind::Denied,
            _ => ErrorKind::Unavailable,
        };
        Self::Call(CallError::new(kind, error.to_string()))
    }
}

impl<B: Backend> PluginHost<B> {
    /// Runs a call as a task of the term.
    pub(crate) async fn tracked_reply<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, CallFailure>> + Send + 'static,
    ) -> Reply<T> {
        let task = async {
            match call.await {
                Ok(value) => Ok(Ok(value)),
                Err(CallFailure::Call(error)) => Ok(Err(error)),
                Err(CallFailure::Backend(error)) => Err(error),
            }
        };
        Ok(self
            .tracked(task)
            .await?
            .unwrap_or_else(|error| Err(error.into())))
    }
}

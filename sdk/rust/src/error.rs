//! The error of [`Plugin::run`](crate::Plugin::run).

use std::any::Any;
use std::fmt::Display;
use std::panic::Location;

use crate::{AppendError, CallError, Failure, HostError, sql};

/// Any error or message, with the line on which `?` or `into` converted it.
///
/// A [`Failure`] keeps its meaning, and the host's transient errors are retried. Every other error
/// rejects the tick.
///
/// ```
/// fn percentage(text: &str) -> Result<u8, aedile_plugin::Error> {
///     let number = text.parse()?;
///     if number > 100 {
///         return Err(format!("{number} is more than 100").into());
///     }
///     Ok(number)
/// }
/// ```
// It cannot implement `Display`: the conversion below would overlap with `From<T> for T`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error(Failure);

impl<E: Display + 'static> From<E> for Error {
    #[track_caller]
    fn from(error: E) -> Self {
        // The alternate format makes `anyhow` and similar crates include the causes.
        let mut failure = failure_of::<Failure>(&error)
            .or_else(|| failure_of::<HostError>(&error))
            .or_else(|| failure_of::<CallError>(&error))
            .or_else(|| failure_of::<AppendError>(&error))
            .or_else(|| failure_of::<sql::Error>(&error))
            .unwrap_or_else(|| Failure::Reject(format!("{error:#}")));
        let reason = match &mut failure {
            Failure::Retry(retry) => &mut retry.reason,
            Failure::Reject(reason) => reason,
        };
        *reason = located(reason, Location::caller());
        Self(failure)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        error.0
    }
}

/// Converts `error` if it is a `T`, boxed or not.
fn failure_of<T>(error: &dyn Any) -> Option<Failure>
where
    T: std::error::Error + Clone + Into<Failure> + 'static,
{
    let found = if let Some(boxed) = error.downcast_ref::<Box<dyn std::error::Error>>() {
        boxed.downcast_ref::<T>()
    } else if let Some(boxed) = error.downcast_ref::<Box<dyn std::error::Error + Send + Sync>>() {
        boxed.downcast_ref::<T>()
    } else {
        error.downcast_ref::<T>()
    };
    found.cloned().map(Into::into)
}

/// Formats a failure as every SDK does.
pub(crate) fn located(message: &str, location: &Location<'_>) -> String {
    format!("{message} ({}:{})", location.file(), location.line())
}

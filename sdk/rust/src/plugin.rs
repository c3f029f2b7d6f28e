//! The [`Plugin`] trait and the macro that exports it.

use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::{AppendError, CallError, Error, ErrorKind, Failure, Host, HostError, Report, Retry};

/// A maintenance job. Implement [`run`](Plugin::run).
pub trait Plugin {
    /// The configuration, decoded from a JSON object: `{}` if the operator gave
    /// none. Give it `#[serde(deny_unknown_fields)]`, so that a misspelt key is
    /// an error and not a default.
    type Config: DeserializeOwned;

    /// The manifest: JSON, usually `include_str!("../manifest.json")`.
    const MANIFEST: &'static str;

    /// Validates constraints that deserialization does not enforce.
    ///
    /// # Errors
    /// Return a message for the operator that names the invalid key.
    fn validate(config: &Self::Config) -> Result<(), String> {
        let _ = config;
        Ok(())
    }

    /// Does a bounded amount of work. The same tick may run twice (on two nodes, or again
    /// after a crash), so every step must be idempotent.
    ///
    /// # Errors
    /// `?` accepts any error, and adds its line. [`Error`] says which ones are retried.
    fn run(host: &mut impl Host, config: &Self::Config) -> Result<Report, Error> {
        let _ = (host, config);
        Err("the plugin does not implement `Plugin::run`".into())
    }

    /// The function that the host calls. Implement it instead of [`run`](Plugin::run) to
    /// report failures without a source line.
    ///
    /// # Errors
    /// Return [`Failure::Retry`] for a transient failure, or [`Failure::Reject`] for one
    /// that an operator must fix.
    fn tick(host: &mut impl Host, config: &Self::Config) -> Result<Report, Failure> {
        Self::run(host, config).map_err(Failure::from)
    }
}

impl Report {
    /// The report of a tick that had no work. It is not recorded in the run history.
    #[must_use]
    pub fn idle() -> Self {
        Self {
            summary: String::new(),
            done: 0,
            failed: 0,
            more: false,
        }
    }
}

impl Failure {
    /// Requests a retry after a delay. A zero delay lets the host choose.
    #[must_use]
    pub fn retry(after: Duration, reason: impl Into<String>) -> Self {
        Self::Retry(Retry {
            after_ms: u64::try_from(after.as_millis()).unwrap_or(u64::MAX),
            reason: reason.into(),
        })
    }
}

/// An invalid argument is a bug in the plugin, so it is rejected. Unavailability is
/// retried.
impl From<HostError> for Failure {
    fn from(error: HostError) -> Self {
        match error {
            HostError::InvalidArgument(text) => Self::Reject(format!("invalid argument: {text}")),
            HostError::Unavailable(text) => Self::retry(Duration::ZERO, text),
        }
    }
}

impl CallError {
    /// Creates an error with a message for the operator.
    #[must_use]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }
}

/// Errors that can clear up without an operator are retried. That includes a missing object,
/// which may have been compacted since the tick began. All others are rejected.
impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        match error.kind {
            ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::NotFound => {
                Self::retry(Duration::ZERO, error.message)
            }
            _ => Self::Reject(error.message),
        }
    }
}

/// A wrong offset and an unknown outcome are retried. The next tick must find out what the stream
/// holds before it appends at another offset.
impl From<AppendError> for Failure {
    fn from(error: AppendError) -> Self {
        let reason = match error {
            AppendError::WrongOffset(end) => {
                format!("nothing was appended: the stream ends at offset {end}")
            }
            AppendError::Unknown(cause) => format!("the outcome of an append is unknown: {cause}"),
            AppendError::Failed(error) => return error.into(),
        };
        Self::retry(Duration::ZERO, reason)
    }
}

/// Generates the component exports and the manifest section for a [`Plugin`]. Use it once
/// per crate. It has no effect in a native build.
#[macro_export]
macro_rules! export {
    ($plugin:ty) => {
        #[cfg(target_family = "wasm")]
        #[allow(unsafe_code, missing_debug_implementations)]
        const _: () = {
            struct Component;

            impl $crate::bindings::exports::aedile::maintenance::maintenance::Guest for Component {
                fn validate_config(config: String) -> Result<(), String> {
                    $crate::guest::validate::<$plugin>(&config)
                }

                fn tick() -> Result<$crate::Report, $crate::Failure> {
                    $crate::guest::tick::<$plugin>()
                }
            }

    $crate::bindings::export_component!(Component with_types_in $crate::bindings);

            #[used]
            #[unsafe(link_section = "aedile:manifest")]
            static MANIFEST: [u8; <$plugin as $crate::Plugin>::MANIFEST.len()] =
                $crate::guest::bytes(<$plugin as $crate::Plugin>::MANIFEST);
        };
    };
}

//! Errors of the runtime as a whole.

use std::path::PathBuf;

/// A failure that prevents the runtime from starting or continuing. Failures of a single
/// plugin are reported in that plugin's status instead.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// An option is invalid.
    #[error("option `{option}`: {reason}")]
    Option {
        /// Name of the option.
        option: &'static str,
        /// The problem and the accepted values.
        reason: String,
    },
    /// A built-in plugin failed to load.
    #[error("failed to load built-in plugin `{name}`: {reason}")]
    Builtin {
        /// Plugin name.
        name: String,
        /// The load error.
        reason: String,
    },
    /// The plugin directory cannot be read.
    #[error("the plugin directory {} cannot be read: {reason}", path.display())]
    Directory {
        /// Path of the directory.
        path: PathBuf,
        /// The I/O error.
        reason: String,
    },
    /// The metadata log failed.
    #[error("the metadata log failed")]
    Log(#[source] aedile_log::LogError),
    /// The object store failed.
    #[error("the object store failed: {0}")]
    Storage(String),
    /// An operator's decision could not be written to the log.
    #[error("the decision was not recorded: {0}")]
    NotRecorded(String),
    /// A standalone database and a store may not be confirmed as the cluster.
    #[error("nothing was confirmed: {0}")]
    NotConfirmed(String),
    /// The lease was not acquired in time.
    #[error("timed out waiting for the lease after {} s: {reason}", waited.as_secs())]
    NoLease {
        /// Time spent waiting.
        waited: std::time::Duration,
        /// The current holder, or why this node does not contend.
        reason: String,
    },
    /// The database or the store became unavailable during a pass.
    #[error("the pass could not continue: {reason}")]
    Unavailable {
        /// The underlying error.
        reason: String,
    },
    /// The lease was lost during a pass. Completed work is kept, and the next pass resumes
    /// from there.
    #[error("the lease was lost during the pass; run it again")]
    LeaseLost,
    /// The runtime was asked to stop before it was done.
    #[error("stopped before the pass was done")]
    Stopped,
}

/// An error with its causes, on one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

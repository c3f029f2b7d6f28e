//! Exit codes, and the mapping from errors to them.

use std::fmt::Write;

use aedile_admin::AdminError;
use aedile_control::RuntimeError;
use aedile_ops::ErrorKind;

use crate::config::ConfigError;
use crate::project::BuildError;

/// How a command ended. The numbers are part of the command line's contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Success. With `--until-idle`, no work remains.
    Ok = 0,
    /// An unclassified failure.
    Internal = 1,
    /// Invalid command line or configuration.
    Usage = 2,
    /// The database cannot be reached or refuses writes.
    Database = 3,
    /// The database contents are corrupt or unsupported.
    Content = 4,
    /// The object store failed or is the wrong one.
    Storage = 5,
    /// A plugin was refused or failed.
    Plugin = 6,
    /// `--until-idle`: only conflicts and parked objects are left.
    LeftOver = 7,
    /// A demo check failed.
    Verdict = 8,
    /// The lease was not acquired in time, or was lost.
    Lease = 9,
    /// A signal interrupted the work.
    Stopped = 10,
    /// A concurrent change to the plugin won.
    Conflict = 11,
    /// `probe`: the node is unreachable or unhealthy.
    Unhealthy = 12,
    /// The admin address cannot be bound. The port may become free, so this is distinct
    /// from [`Exit::Usage`], after which the service is not restarted.
    Address = 13,
    /// `apply --dry-run --exit-code`: applying the file would change something.
    Drift = 14,
}

impl Exit {
    /// All exit codes, in numeric order.
    pub(crate) const ALL: [Self; 15] = [
        Self::Ok,
        Self::Internal,
        Self::Usage,
        Self::Database,
        Self::Content,
        Self::Storage,
        Self::Plugin,
        Self::LeftOver,
        Self::Verdict,
        Self::Lease,
        Self::Stopped,
        Self::Conflict,
        Self::Unhealthy,
        Self::Address,
        Self::Drift,
    ];

    /// The process exit status.
    pub(crate) fn code(self) -> u8 {
        self as u8
    }

    /// The description shown in `--help`.
    pub(crate) fn about(self) -> &'static str {
        match self {
            Self::Ok => "success; with --until-idle, no work remains",
            Self::Internal => "internal error, or output cannot be written",
            Self::Usage => "invalid command line or configuration",
            Self::Database => "the database is unreachable or refuses writes",
            Self::Content => "unexpected table, corrupt row or unsupported format in the database",
            Self::Storage => {
                "the store is unavailable or wrong, deletes failed, or the database is outdated"
            }
            Self::Plugin => "a job is refused, unavailable or keeps failing, or --wait timed out",
            Self::LeftOver => "--until-idle: only conflicts and parked objects are left",
            Self::Verdict => "a demo check failed",
            Self::Lease => "timed out waiting for the lease, or lost it during a pass",
            Self::Stopped => "interrupted by a signal",
            Self::Conflict => "the job was changed concurrently; nothing was written",
            Self::Unhealthy => "probe: the node is unreachable or unhealthy",
            Self::Address => "the --admin address is in use or not assigned to this machine",
            Self::Drift => "apply --dry-run --exit-code: applying the file would change something",
        }
    }
}

/// A plugin failed to load.
#[derive(Debug, thiserror::Error)]
#[error("{what} is refused: {reason}")]
pub(crate) struct Refused {
    /// The module's path.
    pub(crate) what: String,
    /// The cause and a suggested fix.
    pub(crate) reason: String,
}

/// The node is unreachable or unhealthy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unhealthy(pub(crate) String);

/// The table of codes for `--help`.
pub(crate) fn help() -> String {
    let mut text = "Exit codes:\n".to_owned();
    for exit in Exit::ALL {
        let _ = writeln!(text, "  {:>2}  {}", exit.code(), exit.about());
    }
    text.push_str("  128 + n  terminated immediately by a second signal n\n\n");
    text.push_str("Order of precedence: flags, environment, configuration file, defaults.");
    text
}

/// Returns the exit code of the first recognised error in the chain.
pub(crate) fn class(error: &anyhow::Error) -> Exit {
    error.chain().find_map(class_of).unwrap_or(Exit::Internal)
}

fn class_of(error: &(dyn std::error::Error + 'static)) -> Option<Exit> {
    if error.is::<ConfigError>() {
        return Some(Exit::Usage);
    }
    if error.is::<Unhealthy>() {
        return Some(Exit::Unhealthy);
    }
    if error.is::<Refused>() {
        return Some(Exit::Plugin);
    }
    if let Some(error) = error.downcast_ref() {
        return Some(match error {
            BuildError::Failed { .. } => Exit::Plugin,
            _ => Exit::Usage,
        });
    }
    if let Some(error) = error.downcast_ref::<AdminError>() {
        return Some(match error {
            AdminError::Listen { .. } => Exit::Address,
            _ => Exit::Usage,
        });
    }
    match error.downcast_ref() {
        Some(RuntimeError::NoLease { .. } | RuntimeError::LeaseLost) => Some(Exit::Lease),
        Some(RuntimeError::Stopped) => Some(Exit::Stopped),
        _ => ErrorKind::of_one(error).map(Exit::from),
    }
}

impl From<ErrorKind> for Exit {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Invalid => Self::Usage,
            ErrorKind::Database => Self::Database,
            ErrorKind::Content => Self::Content,
            ErrorKind::Storage => Self::Storage,
            ErrorKind::Plugin | ErrorKind::NotStopped => Self::Plugin,
            ErrorKind::Conflict => Self::Conflict,
            ErrorKind::Internal => Self::Internal,
        }
    }
}

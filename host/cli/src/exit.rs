//! Exit codes, by class of what happened.

use std::fmt::Write;

use aedile_admin::AdminError;
use aedile_engine::LoadError;
use aedile_lease::LeaseError;
use aedile_log::{LogError, LogErrorKind};
use aedile_runtime::RuntimeError;
use aedile_runtime::control::{ChangeError, ControlError};
use aedile_storage::{ModuleError, StorageError};
use aedile_supply::{SupplyError, SupplyErrorKind};

use crate::commands::control::{Lost, Unfit};
use crate::commands::parked::Refused;
use crate::commands::probe::Unwell;
use crate::config::ConfigError;

/// How a command ended. The numbers are part of the command line's contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Done; for `--until-idle`: nothing is left.
    Ok = 0,
    /// A failure that has no class of its own.
    Internal = 1,
    /// The command line or the configuration.
    Usage = 2,
    /// The database cannot be reached or refuses writes.
    Database = 3,
    /// What the database holds.
    Content = 4,
    /// The object storage.
    Storage = 5,
    /// A plugin.
    Plugin = 6,
    /// `--until-idle`: only conflicts and parked objects are left.
    LeftOver = 7,
    /// The demo's verdict.
    Verdict = 8,
    /// The lease.
    Lease = 9,
    /// A signal came before the work was done.
    Stopped = 10,
    /// Somebody else changed it first.
    Lost = 11,
    /// `probe`: the node does not answer, or says that it is not well.
    Unwell = 12,
    /// The address of the admin listener cannot be had now. Not [`Exit::Usage`], after which
    /// a service is not started again: whoever holds the port may give it up.
    Address = 13,
}

impl Exit {
    /// All of them, in order.
    pub(crate) const ALL: [Self; 14] = [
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
        Self::Lost,
        Self::Unwell,
        Self::Address,
    ];

    /// The number.
    pub(crate) fn code(self) -> u8 {
        self as u8
    }

    /// What it means.
    pub(crate) fn about(self) -> &'static str {
        match self {
            Self::Ok => "success; with --until-idle, no work remains",
            Self::Internal => "internal error, or output cannot be written",
            Self::Usage => "invalid command line or configuration",
            Self::Database => "the database is unreachable or refuses writes",
            Self::Content => "unexpected table, corrupt row or unsupported format in the database",
            Self::Storage => {
                "the store is missing, denied, unreachable or the wrong one, or deletes failed"
            }
            Self::Plugin => "a plugin is refused, unavailable or keeps failing",
            Self::LeftOver => "--until-idle: only conflicts and parked objects are left",
            Self::Verdict => "a demo check failed",
            Self::Lease => "timed out waiting for the lease, or lost it during a pass",
            Self::Stopped => "interrupted by a signal",
            Self::Lost => "the plugin was changed concurrently; nothing was written",
            Self::Unwell => "probe: the node is unreachable or unhealthy",
            Self::Address => "the --admin address is in use or not assigned to this machine",
        }
    }
}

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

/// The class of a failure: the first error of the chain that has one.
pub(crate) fn class(error: &anyhow::Error) -> Exit {
    error.chain().find_map(class_of).unwrap_or(Exit::Internal)
}

fn class_of(error: &(dyn std::error::Error + 'static)) -> Option<Exit> {
    if error.is::<ConfigError>() || error.is::<Refused>() {
        return Some(Exit::Usage);
    }
    if error.is::<Lost>() {
        return Some(Exit::Lost);
    }
    if error.is::<Unwell>() {
        return Some(Exit::Unwell);
    }
    if error.is::<Unfit>() {
        return Some(Exit::Plugin);
    }
    if let Some(error) = error.downcast_ref::<ChangeError>() {
        return Some(class_of_change(error));
    }
    if let Some(error) = error.downcast_ref::<AdminError>() {
        return Some(match error {
            AdminError::Listen { .. } => Exit::Address,
            _ => Exit::Usage,
        });
    }
    if let Some(error) = error.downcast_ref::<ModuleError>() {
        return Some(match error {
            ModuleError::TooLarge { .. } => Exit::Plugin,
            _ => Exit::Storage,
        });
    }
    match error.downcast_ref::<ControlError>() {
        Some(ControlError::Name(_) | ControlError::TooLarge { .. }) => return Some(Exit::Usage),
        Some(ControlError::Change(error)) => return Some(class_of_change(error)),
        Some(ControlError::NoPrevious { .. }) => return Some(Exit::Content),
        Some(ControlError::Log(error)) => return Some(class_of_log(error)),
        _ => {}
    }
    if let Some(error) = error.downcast_ref::<LogError>() {
        return Some(class_of_log(error));
    }
    if let Some(error) = error.downcast_ref::<LeaseError>() {
        return Some(match error {
            LeaseError::Thread(_) | LeaseError::Randomness(_) => Exit::Internal,
            LeaseError::Unchanged(_) => Exit::Database,
            _ => Exit::Usage,
        });
    }
    if let Some(error) = error.downcast_ref::<StorageError>() {
        return Some(match error {
            StorageError::BadUri { .. } | StorageError::BadOption { .. } => Exit::Usage,
            _ => Exit::Storage,
        });
    }
    if error.is::<LoadError>() || error.is::<crate::commands::author::Refused>() {
        return Some(Exit::Plugin);
    }
    if let Some(error) = error.downcast_ref::<SupplyError>() {
        return Some(match error.kind() {
            SupplyErrorKind::Configuration => Exit::Usage,
            _ => Exit::Plugin,
        });
    }
    error.downcast_ref::<RuntimeError>().and_then(runtime)
}

fn class_of_change(error: &ChangeError) -> Exit {
    match error {
        ChangeError::Unreadable(_) => Exit::Content,
        _ => Exit::Usage,
    }
}

/// The class of a failure of the log.
pub(crate) fn class_of_log(error: &LogError) -> Exit {
    match error.kind() {
        LogErrorKind::Configuration => Exit::Usage,
        LogErrorKind::Unavailable | LogErrorKind::ReadOnly => Exit::Database,
        LogErrorKind::Content => Exit::Content,
        LogErrorKind::Ended => Exit::Internal,
    }
}

fn runtime(error: &RuntimeError) -> Option<Exit> {
    Some(match error {
        // The modules of the binary are sound: what one refuses is what it was told.
        RuntimeError::Builtin { .. }
        | RuntimeError::Option { .. }
        | RuntimeError::Directory { .. } => Exit::Usage,
        RuntimeError::Storage(_) => Exit::Storage,
        RuntimeError::NoLease { .. } | RuntimeError::LeaseLost => Exit::Lease,
        RuntimeError::NotRecorded(_) => Exit::Database,
        RuntimeError::Stopped => Exit::Stopped,
        // Its source has the class.
        RuntimeError::Log(_) => return None,
        _ => Exit::Internal,
    })
}

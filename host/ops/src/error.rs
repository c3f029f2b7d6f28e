//! Errors, and their classification by cause.

use std::error::Error as StdError;
use std::{fmt, iter};

use aedile_control::{ChangeError, ControlError, Damaged, Revision, RuntimeError};
use aedile_engine::{EngineError, LoadError};
use aedile_lease::LeaseError;
use aedile_log::{LogError, LogErrorKind};
use aedile_storage::{ModuleError, StorageError};
use aedile_supply::{SupplyError, SupplyErrorKind};
use serde::{Deserialize, Serialize};

use crate::Report;
use crate::controls::Held;

pub(crate) type Cause = Box<dyn StdError + Send + Sync>;

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// One value in the request is invalid.
    #[error("`{name}`: {reason}")]
    Setting {
        /// The setting, named like its command-line flag.
        name: &'static str,
        /// What is wrong with the value.
        reason: String,
    },
    /// The request cannot be applied to this plugin or cluster.
    #[error("{0}")]
    Invalid(String),
    /// The request is valid, but the cluster's current state does not allow it.
    #[error("{0}")]
    Precondition(String),
    /// The database and the store do not belong together, so acting on them could destroy data.
    #[error("{0}")]
    Unsafe(String),
    /// No lease has this name.
    #[error("there is no lease `{}`", name.escape_debug())]
    UnknownLease {
        /// The name in the request.
        name: String,
        /// The leases that exist.
        known: Vec<String>,
    },
    /// No requested run has this id.
    #[error("there is no run `{}`; `aedile runs` and `aedile runs requested` list the last 1000 of each job", id.escape_debug())]
    UnknownRun {
        /// The id in the request.
        id: String,
    },
    /// The log cannot be read, so it is unknown whether a freeze would be safe.
    #[error("nothing was frozen, because PicoMQ may need its lease for failover: {0}")]
    NotFrozen(#[source] LogError),
    /// The operation needs [`Cluster::storage`](crate::Cluster::storage).
    #[error("this operation needs the object store, but none is configured")]
    NoStorage,
    /// A module, its signature or its configuration failed validation.
    #[error("{subject} is refused")]
    Refused {
        /// The plugin or the module's origin.
        subject: String,
        /// The check that failed.
        source: Cause,
    },
    /// The latest revision is not [`Author::if_revision`](crate::Author::if_revision).
    #[error(
        "`{plugin}` is at revision {latest}, not {expected}. Nothing was written; see `aedile \
         plugin history {plugin}` for the changes"
    )]
    Stale {
        /// The plugin's name.
        plugin: String,
        /// The revision that the caller expected.
        expected: u64,
        /// The latest revision.
        latest: u64,
    },
    /// A concurrent change was written first.
    #[error("{0}")]
    Conflict(Box<Conflict>),
    /// The run that an operator has agreed to is not the one that the plugin holds now.
    #[error(
        "`{plugin}` no longer holds the run that was shown, so it was not approved; see `aedile \
         plugin show {plugin}`"
    )]
    HoldChanged {
        /// The plugin's name.
        plugin: String,
    },
    /// A revocation was applied, but other grants still allow what it named.
    #[error(
        "`{plugin}` still has {rights}, which covers what you revoked. To revoke that: aedile plugin \
         revoke {plugin} {rights}",
        plugin = .0.plugin,
        rights = .0.still_granted.join(" ")
    )]
    StillGranted(Box<Report>),
    /// A freeze, a disable or a removal is stored, but a tick may still be running.
    #[error("{0}")]
    NotStopped(String),
    /// A hold was recorded, but PicoMQ's own cleaner can delete what it covers for good.
    #[error(
        "the hold is recorded and binds Aedile, but PicoMQ's own cleaner can still delete the data, \
         and {cause}; {remedy}, then repeat `aedile hold add`"
    )]
    Unenforceable {
        /// The hold.
        held: Box<Held>,
        /// Why no version of a deleted object would remain.
        cause: String,
        /// What would protect the data.
        remedy: &'static str,
    },
    /// A revision cannot be read or written.
    #[error(transparent)]
    Control(#[from] ControlError),
    /// A lower layer, such as the database or the store, failed.
    #[error(transparent)]
    Backend(Cause),
}

macro_rules! from_backend {
    ($($error:ty),*) => {$(
        impl From<$error> for Error {
            fn from(error: $error) -> Self {
                Self::Backend(error.into())
            }
        }
    )*};
}
from_backend!(EngineError, LoadError, LogError, ModuleError);
from_backend!(LeaseError, RuntimeError, StorageError, SupplyError);

impl From<ChangeError> for Error {
    fn from(error: ChangeError) -> Self {
        Self::Control(error.into())
    }
}

impl Error {
    /// The category of the failure.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Setting { .. } | Self::Invalid(_) | Self::NoStorage => ErrorKind::Invalid,
            Self::Precondition(_) | Self::UnknownLease { .. } | Self::UnknownRun { .. } => {
                ErrorKind::Invalid
            }
            Self::Unsafe(_) | Self::Unenforceable { .. } => ErrorKind::Storage,
            Self::NotFrozen(error) => ErrorKind::of(error).unwrap_or(ErrorKind::Internal),
            Self::Refused { source, .. } => ErrorKind::of(&**source).unwrap_or(ErrorKind::Plugin),
            Self::StillGranted(_) => ErrorKind::Plugin,
            Self::NotStopped(_) => ErrorKind::NotStopped,
            Self::Stale { .. } | Self::Conflict(_) | Self::HoldChanged { .. } => {
                ErrorKind::Conflict
            }
            Self::Control(error) => ErrorKind::of(error).unwrap_or(ErrorKind::Internal),
            Self::Backend(error) => ErrorKind::of(&**error).unwrap_or(ErrorKind::Internal),
        }
    }

    /// The error of a lower layer, if it has this type.
    pub fn backend<T: StdError + 'static>(&self) -> Option<&T> {
        match self {
            Self::Backend(error) => error.downcast_ref(),
            _ => None,
        }
    }

    pub(crate) fn setting(name: &'static str) -> impl Fn(String) -> Self {
        move |reason| Self::Setting { name, reason }
    }

    pub(crate) fn refused<E: Into<Cause>>(subject: &str) -> impl Fn(E) -> Self {
        move |source| Self::Refused {
            subject: subject.to_owned(),
            source: source.into(),
        }
    }
}

/// Two changes that competed for the same revision number.
#[derive(Debug)]
pub struct Conflict {
    /// The change that was not written.
    pub attempt: Report,
    /// The revision that was written instead.
    pub winner: Result<Revision, Damaged>,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.attempt.plugin;
        write!(f, "`{name}` was changed concurrently: ")?;
        let Revision { number, record } = match &self.winner {
            Ok(winner) => winner,
            Err(damaged) => return write!(f, "{damaged}. Nothing was written"),
        };
        write!(f, "revision {number} by {}, {}", record.who, record.action)?;
        if let Some(digest) = record.module.digest() {
            write!(f, " {} ({digest:.12})", record.version)?;
        }
        if !record.why.is_empty() {
            write!(f, " (\"{}\")", record.why)?;
        }
        write!(
            f,
            ". Nothing was written; review `aedile plugin diff {name}`, then try again"
        )
    }
}

/// The category of a failure, which decides the exit code and the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorKind {
    /// The request or the configuration is invalid.
    Invalid,
    /// The database is unreachable or refuses writes.
    Database,
    /// The database holds corrupt data or an unsupported format.
    Content,
    /// The object store is missing, denied, unreachable or the wrong one.
    Storage,
    /// A plugin is refused or unavailable.
    Plugin,
    /// Another writer changed the plugin; nothing was written.
    Conflict,
    /// The change is stored, but a tick that it stops may still be running.
    NotStopped,
    /// Any other failure.
    Internal,
}

impl ErrorKind {
    /// Classifies an error by the first of Aedile's error types in its source chain.
    pub fn of(error: &(dyn StdError + 'static)) -> Option<Self> {
        iter::successors(Some(error), |&error| error.source()).find_map(Self::of_one)
    }

    /// Classifies an error without following its source chain.
    pub fn of_one(error: &(dyn StdError + 'static)) -> Option<Self> {
        Some(if let Some(error) = error.downcast_ref::<Error>() {
            error.kind()
        } else if let Some(error) = error.downcast_ref::<LogError>() {
            match error.kind() {
                LogErrorKind::Configuration => Self::Invalid,
                LogErrorKind::Unavailable | LogErrorKind::ReadOnly => Self::Database,
                LogErrorKind::Content => Self::Content,
                LogErrorKind::Ended => Self::Internal,
            }
        } else if let Some(error) = error.downcast_ref() {
            match error {
                ControlError::Name(_) | ControlError::TooLarge { .. } => Self::Invalid,
                ControlError::NoPrevious { .. } => Self::Content,
                ControlError::Change(error) => Self::of_one(error)?,
                ControlError::Log(error) => Self::of_one(error)?,
                _ => return None,
            }
        } else if let Some(error) = error.downcast_ref() {
            match error {
                // Built-in modules are valid, so only their settings can be refused.
                RuntimeError::Builtin { .. }
                | RuntimeError::Option { .. }
                | RuntimeError::Directory { .. } => Self::Invalid,
                RuntimeError::Storage(_) | RuntimeError::NotConfirmed(_) => Self::Storage,
                RuntimeError::NotRecorded(_) => Self::Database,
                RuntimeError::Log(error) => Self::of_one(error)?,
                _ => Self::Internal,
            }
        } else if let Some(error) = error.downcast_ref() {
            match error {
                ChangeError::Unreadable(_) => Self::Content,
                _ => Self::Invalid,
            }
        } else if let Some(error) = error.downcast_ref() {
            match error {
                ModuleError::TooLarge { .. } => Self::Plugin,
                _ => Self::Storage,
            }
        } else if let Some(error) = error.downcast_ref() {
            match error {
                StorageError::BadUri { .. } | StorageError::BadOption { .. } => Self::Invalid,
                _ => Self::Storage,
            }
        } else if let Some(error) = error.downcast_ref() {
            match error {
                LeaseError::Thread(_) | LeaseError::Randomness(_) => Self::Internal,
                LeaseError::Unchanged(_) => Self::Database,
                _ => Self::Invalid,
            }
        } else if let Some(error) = error.downcast_ref::<SupplyError>() {
            match error.kind() {
                SupplyErrorKind::Configuration => Self::Invalid,
                _ => Self::Plugin,
            }
        } else {
            return error.is::<LoadError>().then_some(Self::Plugin);
        })
    }
}

/// Formats an error with its causes, omitting causes that the message already quotes.
pub fn describe(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    for cause in iter::successors(error.source(), |&error| error.source()) {
        if !text.contains(&cause.to_string()) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use aedile_control::{Action, ModuleRef, Record, StoredModule};

    use super::*;

    #[test]
    fn a_conflict_names_the_winning_change() {
        let module = ModuleRef::Stored(StoredModule {
            digest: "ab".repeat(32),
            size: 7,
            signature: None,
            source: None,
        });
        let record = Record::new(Action::Deploy, module, "1.2.0".to_owned());
        let record = record.by(Action::Deploy, "ci@rack-4", "OPS-7");
        let error = Error::Conflict(Box::new(Conflict {
            attempt: Report::draft("kv-ttl", 3, None, record.clone()),
            winner: Ok(Revision { number: 4, record }),
        }));
        assert_eq!(error.kind(), ErrorKind::Conflict);
        let winner = "revision 4 by ci@rack-4, deploy 1.2.0 (abababababab) (\"OPS-7\")";
        for part in [winner, "`aedile plugin diff kv-ttl`"] {
            assert!(error.to_string().contains(part), "{error}");
        }
    }
}

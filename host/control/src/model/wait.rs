//! What a run waits for without using an attempt.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

/// Why a node that may have a copy of the database runs no job with effects, and the override.
pub const UNVERIFIED_ADDRESS: &str = "no node has verified the database at this address, so it may \
    be a copy. If it is the cluster's own, `aedile store trust-database` ends that wait without the store";

/// The kind of a [`Wait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WaitCause {
    /// Other jobs hold all connections to a database.
    Connection,
    /// Another transaction locks the run's key.
    Key,
    /// The metadata is not known to be current, so a write was refused.
    Store,
    /// The database may be a copy, so the tick did not start.
    Address,
    /// The plugin has asked for it.
    Pause,
}

/// What a run waits for without using an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// Its kind.
    pub cause: WaitCause,
    /// The words that follow "waits for".
    pub text: String,
}

impl Wait {
    /// A wait for a connection to `database`.
    pub fn connection(database: &str, max_connections: u16) -> Self {
        Self {
            cause: WaitCause::Connection,
            text: format!(
                "a connection to `{database}`: other jobs hold them all (max-connections = \
                 {max_connections})"
            ),
        }
    }

    /// A wait for the transaction that locks the run's key in `database`.
    pub fn key(database: &str) -> Self {
        Self {
            cause: WaitCause::Key,
            text: format!(
                "a transaction on `{database}` that locks its key, such as that of an earlier attempt"
            ),
        }
    }

    /// A wait for the verification of the metadata against the store.
    pub fn store(detail: impl Display) -> Self {
        Self {
            cause: WaitCause::Store,
            text: format!("the verification of the metadata: {detail}"),
        }
    }

    /// A pause that the plugin has asked for.
    pub fn pause(reason: &str) -> Self {
        let separator = if reason.is_empty() { "" } else { ": " };
        Self {
            cause: WaitCause::Pause,
            text: format!("the end of its pause{separator}{reason}"),
        }
    }

    /// Whether the plugin has asked for it.
    pub fn is_pause(&self) -> bool {
        self.cause == WaitCause::Pause
    }

    /// A wait for the verification of the database's address.
    pub fn address() -> Self {
        Self {
            cause: WaitCause::Address,
            text: format!("the comparison with the store: {UNVERIFIED_ADDRESS}"),
        }
    }
}

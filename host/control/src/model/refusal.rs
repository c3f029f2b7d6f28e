//! Why a standalone database and a store may not run jobs.

use serde::{Deserialize, Serialize};

/// A copy that only gets another store would run every job a second time.
pub const STAGING_ADVICE: &str = "For a staging copy, follow docs/operate/moving.md";

/// The class of a [`Refusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RefusalKind {
    /// The store is empty or another cluster's.
    WrongStore,
    /// The store is a copy of the cluster's.
    StaleStore,
    /// The database does not continue the archive.
    Outdated,
    /// An operator has confirmed another database.
    Superseded,
    /// The nodes of another database use the store, or the database is a copy of a file that is in place.
    Copy,
}

/// Why no job may run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub struct Refusal {
    /// Its class.
    pub kind: RefusalKind,
    /// The evidence, and what to do.
    pub reason: String,
}

//! The archive of the metadata: chains of one snapshot and the log segments that follow it.
//!
//! `file` is the format and `chain` the names in the store. `replay` reads a chain, `continuity`
//! compares two histories, and `head` compares the archive with a database and extends it.
//! `coverage` says how current it is. `fork_record` and `lost_rows` keep a refusal after its evidence
//! has gone.

pub mod chain;
pub mod continuity;
pub mod coverage;
pub(crate) mod file;
pub mod fork_record;
pub mod head;
pub(crate) mod lost_rows;
pub(crate) mod modules;
pub mod replay;
pub mod serial;

pub use aedile_control::model::lineage::{
    Abandoned, Excluded, Lineage, Position, REHEARSAL, RecordPosition, RestoreRecord,
    STALE_RESTORE, is_pending, node_epochs, why_pending,
};
use aedile_log::LogError;
use aedile_storage::{FileError, StorageError, Store};
pub use chain::{Chain, File, group_below, list};
pub use continuity::{Fork, History, Relation, find_fork, supersedes};
pub use coverage::Coverage;
pub use file::{GENERATION_KEY, Header, decode, encode, encode_snapshot, generation};
pub use fork_record::{recorded_fork, recorded_fork_from_store};
pub use head::{Addition, Head};
pub use lost_rows::LostRows;
pub use modules::{archived_modules, named_modules};
pub use replay::{Replay, ReplayStep, Unusable, replay};
pub use serial::{note_failure, raise_serial};

/// Why an operation on the archive failed.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A request to the store failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The database failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The store accepts files, but does not serve them.
    #[error("{0}")]
    Unreadable(String),
    /// Anything else, such as a fork.
    #[error("{0}")]
    Refused(String),
}

impl From<FileError> for ArchiveError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::Storage(error) => error.into(),
            other => Self::Refused(other.to_string()),
        }
    }
}

/// Runs work that grows with the catalog where it cannot delay the lease's renewal.
async fn compute<T: Send + 'static>(
    store: &Store,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ArchiveError> {
    let result = store.clock().workers().run(work).await;
    result.map_err(|error| ArchiveError::Refused(error.to_string()))
}

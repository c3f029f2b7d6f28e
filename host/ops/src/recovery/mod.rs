//! Gets data back: inspects the archive, restores a database, and undeletes streams.
//!
//! ```no_run
//! # async fn example(cluster: aedile_ops::Cluster) -> Result<(), aedile_ops::Error> {
//! let mut request = aedile_ops::recovery::Undelete::new("/orders");
//! request.write = true;
//! let report = cluster.undelete(&request, &Default::default()).await?;
//! println!("{}: {:?}", report.name, report.outcome);
//! # Ok(())
//! # }
//! ```

mod archive;
mod backup;
mod blocks;
mod filler;
mod history;
mod offsets;
pub(crate) mod online;
mod patch;
mod rename;
mod restore;
mod status;
mod undelete;

use std::sync::{Mutex, PoisonError};

use aedile_state::names;

pub use self::archive::{BackupChain, Backups};
pub use self::offsets::Offsets;
pub use self::rename::{Rename, Renamed};
pub use self::restore::{
    Base, Changes, Consent, Diagnosed, Diagnosis, LeftOut, NameChange, PluginChange,
    PluginChangeKind, ProducerReset, RESTORE_HOLDER, Restore, RestoreOutcome, RestoreReport,
    RestoredStream, StreamRecords, rebuild_snapshot, restore_or_diagnose,
};
pub(crate) use self::restore::{WalComparison, compare_wal};
pub(crate) use self::status::reported_health;
pub use self::status::{BACKUP_PLUGIN, BackupStatus, backup_status};
pub use self::undelete::{
    DeletedPartition, DeletedStream, DeletedStreams, Undelete, UndeleteOutcome, UndeleteReport,
    undelete,
};

/// The most requests to the store at a time.
const CONCURRENCY: usize = 32;

/// What a long operation is doing. Another task can read it meanwhile.
#[derive(Debug, Default)]
pub struct Progress(Mutex<String>);

impl Progress {
    /// A short description, such as `listed 12,000 objects`.
    pub fn get(&self) -> String {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn set(&self, text: impl Into<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = text.into();
    }
}

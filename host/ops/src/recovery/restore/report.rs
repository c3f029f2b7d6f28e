//! The request to restore a database, and the report.

use serde::Serialize;

use crate::recovery::Offsets;

/// A request to restore a database. The default previews the newest state. Times are Unix
/// milliseconds.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Restore {
    /// Write the database. Otherwise only report the result.
    pub write: bool,
    /// Allow what [`RestoreReport::needs_accept_loss`] describes.
    pub accept_loss: bool,
    /// Trim a stream past a gap that is too long to fill.
    pub trim_gaps: bool,
    /// Start from the last backup up to this time, which undoes later trims and deletions.
    pub at: Option<i64>,
    /// Set aside everything that was stored after this time.
    pub until: Option<i64>,
    /// Restore the history of the chain with this name or number.
    pub chain: Option<String>,
}

/// The result of a restore or of its preview.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct RestoreReport {
    /// Whether the database was written.
    pub outcome: RestoreOutcome,
    /// The state that was rolled forward.
    pub base: Base,
    /// The log's dialect.
    pub dialect: String,
    /// The generation of the restored history.
    pub generation: u64,
    /// The number of stored objects that were added to the catalog.
    pub objects_added: u64,
    /// The number of the base's objects that are gone, or replaced by others.
    pub objects_removed: u64,
    /// The number of new objects, with copied records or with fillers for gaps.
    pub objects_written: u64,
    /// The evidence that PicoMQ has used the store with another database.
    pub fork: Option<String>,
    /// The time after which writes are set aside, in Unix milliseconds.
    pub cut: Option<i64>,
    /// Whether the restore writes data objects, sets stored records aside or skips an unreadable
    /// backup. It must then not be rehearsed on the store of a cluster that stays in use.
    pub needs_accept_loss: bool,
    /// The objects that the catalog does not use. Each has a hold.
    pub left_out: Vec<LeftOut>,
    /// Every stream.
    pub streams: Vec<RestoredStream>,
    /// The id of the next object.
    pub next_object_id: u64,
    /// The id of the next stream.
    pub next_stream_id: u64,
    /// The key under which the replaced state was saved.
    pub saved: Option<String>,
    /// The keys of the write-ahead log objects to move out of the store before PicoMQ starts.
    pub damaged_wal: Vec<String>,
    /// Damage and anything else that needs attention.
    pub warnings: Vec<String>,
}

/// Whether a restore wrote the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RestoreOutcome {
    /// Nothing was written.
    Preview,
    /// The database has the restored state.
    Restored,
    /// The database already matches the store.
    Unchanged,
}

/// The state from which a restore starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "source", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Base {
    /// A chain of the archive.
    #[non_exhaustive]
    Archive {
        /// The chain's name.
        chain: String,
        /// Its last usable row.
        index: u64,
        /// When that row was archived, in Unix milliseconds.
        time: i64,
    },
    /// The database, because the archive has nothing newer.
    #[non_exhaustive]
    Database {
        /// Its last row.
        index: u64,
    },
    /// Nothing: the catalog comes from the stored objects alone.
    Bucket,
}

/// A stream after the restore.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct RestoredStream {
    /// The stream's id.
    pub id: u64,
    /// Its name.
    pub name: Option<String>,
    /// The offsets that can be read once PicoMQ has started, apart from the gaps.
    pub readable: Offsets,
    /// How many of them are only in a write-ahead log.
    pub in_wal: u64,
    /// The node that has to start, or be failed over, to recover those.
    pub wal_node: Option<i32>,
    /// The offsets that the store lacks. Those before `readable` may have been trimmed; the others
    /// are filled.
    pub gaps: Vec<Offsets>,
}

/// A stored object that the restored catalog does not use.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct LeftOut {
    /// The object's id.
    pub id: u64,
    /// Why it is not used.
    pub reason: String,
}

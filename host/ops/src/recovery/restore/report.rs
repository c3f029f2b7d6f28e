//! The request to restore a database, and the report.

use std::time::Duration;

use serde::Serialize;

use super::changes::Changes;
use crate::recovery::Offsets;

/// A request to restore a database. The default previews the newest state. Times are Unix
/// milliseconds.
#[derive(Clone, Debug, Default)]
pub struct Restore {
    /// Write the database. Otherwise only report the result.
    pub write: bool,
    /// Allow [`RestoreReport::losses`], and what [`Self::copy_records`] allows.
    pub accept_loss: bool,
    /// Allow copies of records to be written to the store.
    pub copy_records: bool,
    /// Write a scratch database, also beside a running cluster. Neither this restore nor any later
    /// operation on that database writes to the store.
    pub rehearsal: bool,
    /// Trim a stream past a gap that is too long to fill.
    pub trim_gaps: bool,
    /// Start from the last backup up to this time, which undoes later trims and deletions.
    pub at: Option<i64>,
    /// Set aside everything that was stored after this time.
    pub until: Option<i64>,
    /// Restore the history of the chain with this name or number.
    pub chain: Option<String>,
    /// How long ago [`Self::until`] was, if the operator gave a duration. The next restore is refused
    /// if it has the same one.
    pub until_ago: Option<Duration>,
}

impl Restore {
    pub(super) fn until_ago_ms(&self) -> Option<i64> {
        i64::try_from(self.until_ago?.as_millis()).ok()
    }
}

/// The result of a restore or of its preview.
#[derive(Debug, Serialize)]
pub struct RestoreReport {
    /// Whether the database was written.
    pub outcome: RestoreOutcome,
    /// What was found.
    pub diagnosis: Diagnosis,
    /// The evidence that the cluster is running.
    pub running: Option<String>,
    /// The time of PicoMQ's last write that was read, in Unix milliseconds by the store's clock.
    pub reached: Option<i64>,
    /// When the same request was carried out before, in Unix milliseconds. It then chooses no time
    /// or history again.
    pub repeats: Option<i64>,
    /// Whether it is a declared rehearsal.
    pub rehearsal: bool,
    /// Whether the database is standalone, and so pending until `aedile store confirm`.
    pub standalone: bool,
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
    /// Whether it needs any [consent](Self::consent). [`Restore::accept_loss`] gives either.
    pub needs_accept_loss: bool,
    /// The consent that it needs.
    pub consent: Option<Consent>,
    /// Whether it also needs [`Restore::trim_gaps`].
    pub needs_trim_gaps: bool,
    /// The ways in which records are, or may be, dropped or filled.
    pub losses: Vec<String>,
    /// How the result differs from the current state.
    pub changes: Changes,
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

impl RestoreReport {
    /// The findings that a running cluster's writes can cause, if there are any.
    pub(super) fn suspicion(&self) -> Option<(Vec<Offsets>, Vec<String>, Option<String>)> {
        let gaps: Vec<_> = self
            .streams
            .iter()
            .flat_map(|stream| stream.gaps.clone())
            .collect();
        let is_sound = gaps.is_empty()
            && self.damaged_wal.is_empty()
            && self.fork.is_none()
            && self.objects_written == 0;
        (!is_sound).then(|| (gaps, self.damaged_wal.clone(), self.fork.clone()))
    }
}

/// The situation that a restore has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Diagnosis {
    /// The database has everything that the archive and the store show.
    Current,
    /// So it has, but the store lacks records or has a damaged write-ahead log.
    Damaged,
    /// The database has nothing of the cluster's.
    Empty,
    /// The database lacks rows.
    Outdated,
    /// PicoMQ has used the store with an empty or outdated database.
    Forked,
}

/// What an operator must allow, besides writing the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consent {
    /// [`Restore::copy_records`]: the restore writes to the store, but drops no record.
    CopyRecords,
    /// [`Restore::accept_loss`].
    AcceptLoss,
}

/// Whether a restore wrote the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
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
pub enum Base {
    /// A chain of the archive.
    Archive {
        /// The chain's name.
        chain: String,
        /// Its last usable row.
        index: u64,
        /// When that row was archived, in Unix milliseconds.
        time: i64,
    },
    /// The database, because the archive has nothing newer.
    Database {
        /// Its last row.
        index: u64,
    },
    /// Nothing: the catalog comes from the stored objects alone.
    Bucket,
}

/// A stream after the restore.
#[derive(Debug, Serialize)]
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
pub struct LeftOut {
    /// The object's id.
    pub id: u64,
    /// Why it is not used.
    pub reason: String,
}

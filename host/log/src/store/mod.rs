//! Database backends, behind the [`SqlBackend`] trait.

mod common;
mod fault;
mod health;
mod history;
mod mariadb;
mod pool;
mod position;
mod postgres;
mod rows;
#[cfg(feature = "simulation")]
pub(crate) mod simulated;
mod sqlite;
mod sqlite_file;
mod statement;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_connect::DatabaseUrl;
use async_trait::async_trait;
pub(crate) use fault::{Classified, classify};
pub(crate) use position::{Anchor, Bounds, Fingerprint, Position};

use crate::excerpt::Excerpt;
use crate::health::HealthStore;
use crate::history::HistoryStore;
use crate::records::{DivergenceRecord, LeaseRecord, NodeRecord};
use crate::schema::Table;
use crate::{Fence, LogError, LogOptions, MetaUrl, Verification};

/// Whether a connection may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// It may create tables and append.
    Write,
    /// It never writes, not even where the role could.
    Read,
}

/// Where a connection has found the database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Location {
    /// As [`crate::Log::addresses`].
    pub(crate) addresses: Vec<String>,
    /// The PostgreSQL schema that has the log, or in which it would be created.
    pub(crate) schema: Option<String>,
}

impl Location {
    fn at(addresses: Vec<String>) -> Self {
        Self {
            addresses,
            schema: None,
        }
    }
}

/// Client-side statement timeouts.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    /// For statements that touch a few rows.
    small: Duration,
    /// For appends. It exceeds the server-side timeout, so that the server's error arrives
    /// first.
    append: Duration,
    /// For fetching log rows.
    fetch: Duration,
    /// For reading or writing a snapshot.
    snapshot: Duration,
}

impl Timeouts {
    fn of(options: &LogOptions) -> Self {
        let statement = options.statement_timeout;
        Self {
            small: statement * 2,
            append: statement + statement / 2,
            fetch: statement * 5,
            snapshot: statement * 60,
        }
    }
}

/// Where log and snapshot end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tip {
    /// Index of the last row; 0 if there is none.
    pub(crate) row: u64,
    /// Index of the snapshot; none if there is no snapshot.
    pub(crate) snapshot: Option<u64>,
}

impl Tip {
    /// The last index that is taken.
    pub(crate) fn last(self) -> u64 {
        self.row.max(self.snapshot.unwrap_or(0))
    }
}

/// A row of the log.
pub(crate) type Row = (u64, Vec<u8>);

/// The size of a row's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RowSize {
    pub(crate) index: u64,
    pub(crate) bytes: u64,
}

/// A fetch stops once its new rows reach this size. Otherwise a fetch of large rows could
/// time out on every attempt.
pub(crate) const FETCH_BYTES: usize = 16 << 20;

/// The consistent result of one fetch statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fetch {
    /// Identifies the server that answered, if queried. On PostgreSQL it also changes when
    /// the server restarts.
    pub(crate) server: Option<i64>,
    /// The database clock, if queried.
    pub(crate) now: Option<UnixMillis>,
    /// Index of the snapshot.
    pub(crate) snapshot: Option<u64>,
    /// The rows from the requested index, inclusive, in ascending order.
    pub(crate) rows: Vec<Row>,
    /// What `rows` has of the row at the requested index.
    pub(crate) excerpt: Excerpt,
}

impl Fetch {
    /// Whether a fetch with these arguments reached the end of the log.
    pub(crate) fn reached_end(&self, from: u64, limit: u32) -> bool {
        let new = self.rows.iter().filter(|(index, _)| *index > from);
        let bytes: usize = new.map(|(_, payload)| payload.len()).sum();
        self.rows.len() < limit as usize && bytes < FETCH_BYTES
    }
}

/// The state that an append's transaction observed. Together with the appended rows, it is
/// equivalent to a fetch from the preceding row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppendContext {
    /// Index of the snapshot.
    pub(crate) snapshot: Option<u64>,
    /// The [`Excerpt::Suffix`] of the preceding row, unless it was truncated.
    pub(crate) before: Option<Vec<u8>>,
}

/// The outcome of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Append {
    /// All rows were committed, starting at this index, by this attempt or an earlier one.
    /// Only [`Position::At`] returns a context.
    Landed(u64, Option<AppendContext>),
    /// Nothing was committed: the index is taken, is at or below the snapshot, or has no
    /// predecessor.
    Conflict,
    /// This attempt committed nothing: the log is outside its [`Bounds`].
    Stale,
    /// This attempt committed nothing: the snapshot is above [`Bounds::after`], and may
    /// contain an earlier attempt.
    Covered,
    /// Nothing was committed: the fence's term has ended. The text describes the lease row.
    FencedOut(String),
}

/// A failed append.
#[derive(Debug)]
pub(crate) enum AppendError {
    /// The database rejected the append. Nothing was committed.
    Refused(LogError),
    /// The reply was lost. The rows may have been committed.
    Unknown(LogError),
}

impl From<LogError> for AppendError {
    /// There was no connection: nothing was sent.
    fn from(error: LogError) -> Self {
        Self::Refused(error)
    }
}

/// A database that holds a log.
#[async_trait]
pub(crate) trait SqlBackend: Send + Sync {
    /// Where the database is.
    fn location(&self) -> Location {
        Location::default()
    }

    /// The columns of a table as the database describes them; none if there is
    /// no such table.
    async fn columns(&self, table: &Table) -> Result<Option<Vec<(String, String)>>, LogError>;

    /// Create a table, and its first row where it has one.
    async fn create(&self, table: &Table) -> Result<(), LogError>;

    /// Gives a table that an administrator has created to the role that will use it.
    async fn hand_over(&self, _table: &'static str) -> Result<(), LogError> {
        Ok(())
    }

    /// Drops a table if it exists.
    async fn drop_table(&self, _: &Table) -> Result<(), LogError> {
        Err(LogError::NotConvertible(
            "this database cannot drop tables".to_owned(),
        ))
    }

    /// Checks that this role can write.
    async fn writable(&self) -> Result<(), LogError>;

    /// Where the log ends.
    async fn tip(&self) -> Result<Tip, LogError>;

    /// Reads the snapshot index and the rows starting at `from` in one statement, up to
    /// `limit` rows and about [`FETCH_BYTES`]. The size limit never excludes the first two
    /// rows.
    async fn fetch(&self, from: u64, limit: u32) -> Result<Fetch, LogError> {
        self.poll(from, Excerpt::Whole, limit).await
    }

    /// Like [`SqlBackend::fetch`], with only an excerpt of the row at `from`.
    async fn poll(&self, from: u64, excerpt: Excerpt, limit: u32) -> Result<Fetch, LogError>;

    /// The sizes of the rows from `first` to `last` inclusive, newest first.
    async fn row_sizes(&self, first: u64, last: u64) -> Result<Vec<RowSize>, LogError>;

    /// The snapshot.
    async fn snapshot(&self) -> Result<Option<Row>, LogError>;

    /// Atomically appends consecutive rows at `position`, if the fence, if any, holds.
    async fn append(
        &self,
        position: &Position,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError>;

    /// Stores a snapshot if it is newer than the current one and [`Fetch::server`] still
    /// equals `server`, then deletes the rows up to `truncate`. Returns whether it was
    /// stored.
    async fn store_snapshot(
        &self,
        server: i64,
        index: u64,
        payload: Vec<u8>,
        truncate: u64,
    ) -> Result<bool, LogError>;

    /// Deletes the rows up to `index`, if the snapshot covers them. A server that has just taken
    /// over may not have it.
    async fn truncate(&self, index: u64) -> Result<(), LogError>;

    /// Fails with [`LogError::TooLarge`] if the server would refuse a snapshot of this size.
    async fn check_snapshot_size(&self, _bytes: usize) -> Result<(), LogError> {
        Ok(())
    }

    /// The database's clock.
    async fn now(&self) -> Result<UnixMillis, LogError>;

    /// Writes a node's row in the table of heartbeats or of activity, and deletes expired ones.
    async fn heartbeat(&self, table: &Table, record: &NodeRecord) -> Result<(), LogError>;

    /// All rows of that table.
    async fn nodes(&self, table: &Table) -> Result<Vec<NodeRecord>, LogError>;

    /// The run history.
    fn history(&self) -> &dyn HistoryStore;

    /// The jobs' health.
    fn health(&self) -> &dyn HealthStore;

    /// All leases.
    async fn leases(&self) -> Result<Vec<LeaseRecord>, LogError>;

    /// Records that a node has diverged.
    async fn record_divergence(&self, record: &DivergenceRecord) -> Result<(), LogError>;

    /// Every node that has diverged.
    async fn divergences(&self) -> Result<Vec<DivergenceRecord>, LogError>;

    /// Removes a node's divergence record. Returns whether there was one.
    async fn clear_divergence(&self, node: &str) -> Result<bool, LogError>;

    /// The stored verification of the dialect. Storing one is optional.
    async fn verification(&self) -> Result<Option<Verification>, LogError> {
        Ok(None)
    }

    /// Replace or remove the stored verification.
    async fn set_verification(&self, _: Option<Verification>) -> Result<(), LogError> {
        Ok(())
    }

    /// In one statement, replace row `last` by `payload` and empty the rows before it.
    async fn collapse(&self, _last: u64, _payload: Vec<u8>) -> Result<(), LogError> {
        Err(LogError::NotConvertible(
            "this database cannot rewrite rows".to_owned(),
        ))
    }

    /// Whether the store must be reopened because a SQLite file was replaced, or changed while
    /// it was open as immutable.
    fn is_stale(&self) -> bool {
        false
    }

    /// Close every connection.
    async fn close(&self);
}

type Connecting<'a> =
    Pin<Box<dyn Future<Output = Result<Arc<dyn SqlBackend>, LogError>> + Send + 'a>>;

/// Connect to the database that a URL names. The future is boxed so that it is compiled once, and
/// not again in each calling crate.
#[inline(never)]
pub(crate) fn connect<'a>(
    url: &'a MetaUrl,
    access: Access,
    options: &'a LogOptions,
    clock: &'a SharedClock,
) -> Connecting<'a> {
    Box::pin(async move {
        #[cfg(feature = "simulation")]
        if let Some(store) = simulated::routed(url, options, clock) {
            return Ok(store);
        }
        let store: Arc<dyn SqlBackend> = match url.address() {
            DatabaseUrl::Sqlite(_) => {
                Arc::new(sqlite::Sqlite::connect(url, access, options, clock).await?)
            }
            DatabaseUrl::Postgres(_) => {
                Arc::new(postgres::Postgres::connect(url, access, options, clock).await?)
            }
            DatabaseUrl::Mariadb(server) => {
                Arc::new(mariadb::Mariadb::connect(url, server, access, options, clock).await?)
            }
        };
        Ok(store)
    })
}

/// Converts an index to its column value.
pub(crate) fn to_column(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

/// Converts a column value to an index.
pub(crate) fn from_column(table: &'static str, value: i64) -> Result<u64, LogError> {
    u64::try_from(value).map_err(|_| LogError::Index { table, value })
}

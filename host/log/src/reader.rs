//! Access to a metadata database without a running log client.

pub(crate) mod follow;
pub(crate) mod trace;

use std::fmt;
use std::io::ErrorKind;
use std::sync::{Arc, PoisonError, RwLock};

use aedile_clock::{SharedClock, UnixMillis};
use aedile_state::Mode;
use tokio::sync::Mutex;

use crate::applier::Applier;
use crate::history::query::RowKind;
use crate::history::read::RunHistory;
use crate::history::writer::write_directly;
use crate::records::{DivergenceRecord, LeaseRecord, NodeRecord, RunRecord, take_divergence};
use crate::schema::{self, TableState};
use crate::store::{self, Access, Location, SqlBackend};
use crate::view::View;
use crate::{DialectOptions, LogError, LogOptions, MetaUrl, Verification};

pub use trace::{Change, Trace};

/// A read-only connection to a metadata database. It never creates tables or appends rows.
pub struct Reader {
    url: MetaUrl,
    store: Mutex<Arc<dyn SqlBackend>>,
    /// That of `store`, readable without waiting for it.
    location: Box<RwLock<Location>>,
    /// The tables that it has found, and has had no failure since.
    known_tables: Box<RwLock<Vec<&'static str>>>,
    options: LogOptions,
    dialect: DialectOptions,
    clock: SharedClock,
    /// `None` unless the reader is [`follow::following`].
    bookmark: Option<Box<follow::Bookmark>>,
}

/// The maximum number of attempts when the data changes during a read.
const ATTEMPTS: usize = 10;

impl Reader {
    /// Connects to the database.
    ///
    /// # Errors
    /// [`LogError::Unreachable`] if connecting fails or the SQLite file does not exist.
    pub async fn open(url: &MetaUrl, clock: &SharedClock) -> Result<Self, LogError> {
        let options = LogOptions::default();
        let store = store::connect(url, Access::Read, &options, clock).await?;
        Ok(Self {
            url: url.clone(),
            location: Box::new(RwLock::new(store.location())),
            store: Mutex::new(store),
            known_tables: Box::default(),
            options,
            dialect: DialectOptions::default(),
            clock: clock.clone(),
            bookmark: None,
        })
    }

    /// Reads with these options for the dialect.
    #[must_use]
    pub fn with_dialect(mut self, dialect: DialectOptions) -> Self {
        self.dialect = dialect;
        self
    }

    pub(crate) fn location(&self) -> Location {
        self.location
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Runs a query, retrying if the SQLite file changed during it.
    pub(crate) async fn read<T, F>(
        &self,
        query: impl Fn(Arc<dyn SqlBackend>) -> F,
    ) -> Result<T, LogError>
    where
        F: Future<Output = Result<T, LogError>>,
    {
        for _ in 0..ATTEMPTS {
            let store = self.current().await?;
            let answer = query(store.clone()).await;
            let is_stale = store.is_stale();
            if is_stale || answer.is_err() {
                self.remember(&[]);
            }
            if !is_stale {
                return answer;
            }
        }
        Err(LogError::Unreachable {
            url: self.url.to_string(),
            reason: "the file kept changing during the read; try again".to_owned(),
        })
    }

    async fn current(&self) -> Result<Arc<dyn SqlBackend>, LogError> {
        let mut current = self.store.lock().await;
        if current.is_stale() {
            let new = store::connect(&self.url, Access::Read, &self.options, &self.clock).await?;
            *self
                .location
                .write()
                .unwrap_or_else(PoisonError::into_inner) = new.location();
            self.remember(&[]);
            let old = std::mem::replace(&mut *current, new);
            old.close().await;
        }
        Ok(current.clone())
    }

    /// Loads the current state.
    ///
    /// # Errors
    /// [`LogError::MissingTable`] or [`LogError::ForeignTable`] if this is not a metadata
    /// database; [`LogError::Row`] or [`LogError::Snapshot`] if decoding fails.
    pub async fn view(&self) -> Result<View, LogError> {
        Ok(self.verified_view().await?.0)
    }

    /// The state now, and the last verification of its dialect.
    ///
    /// # Errors
    /// As [`Reader::view`].
    pub async fn verified_view(&self) -> Result<(View, Option<Verification>), LogError> {
        self.check_log().await?;
        self.read(|store| self.load(store)).await
    }

    /// [`Reader::view`], or the state before the first missing row if the log has a hole.
    ///
    /// # Errors
    /// As [`Reader::view`].
    pub async fn view_before_hole(&self) -> Result<View, LogError> {
        self.check_log().await?;
        self.read(|store| async move {
            let mut applier = Applier::new(self.clock.workers(), self.dialect);
            match applier.load(store.as_ref(), &self.options).await {
                Ok(()) | Err(LogError::Gap { .. }) => Ok(applier.view),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Checks that PicoMQ's tables exist.
    async fn check_log(&self) -> Result<(), LogError> {
        if schema::LOG_TABLES
            .iter()
            .all(|table| self.knows(table.name))
        {
            return Ok(());
        }
        for table in self.tables().await? {
            if table.of_log && !table.present {
                if self.has_pico_meta().await? {
                    return Err(LogError::UnsupportedPicomq);
                }
                return Err(LogError::MissingTable {
                    table: table.name.to_owned(),
                });
            }
        }
        Ok(())
    }

    /// Checks each table against its expected schema.
    ///
    /// # Errors
    /// [`LogError::ForeignTable`] for the first table that differs.
    pub async fn tables(&self) -> Result<Vec<TableState>, LogError> {
        let inspect = |store: Arc<dyn SqlBackend>| async move {
            schema::inspect(store.as_ref(), self.url.backend()).await
        };
        let tables = self.read(inspect).await?;
        self.remember(&tables);
        Ok(tables)
    }

    /// Checks that the log is not that of a PicoMQ which has moved its catalog to other tables.
    ///
    /// # Errors
    /// [`LogError::UnsupportedPicomq`] if those tables exist, unless the log is a standalone cluster's.
    pub async fn check_picomq(&self) -> Result<(), LogError> {
        if self.has_pico_meta().await? && Mode::of(&self.view().await?.state).has_streams() {
            return Err(LogError::UnsupportedPicomq);
        }
        Ok(())
    }

    async fn has_pico_meta(&self) -> Result<bool, LogError> {
        let columns = self.read(|store| async move { store.columns(&schema::PICO_META).await });
        Ok(columns.await?.is_some())
    }

    fn remember(&self, tables: &[TableState]) {
        let present = tables.iter().filter(|table| table.present);
        let known = self.known_tables.write();
        *known.unwrap_or_else(PoisonError::into_inner) = present.map(|table| table.name).collect();
    }

    fn knows(&self, table: &str) -> bool {
        let known = self.known_tables.read();
        known
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&table)
    }

    /// The index of the last committed row. A view with this index is current.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn tip(&self) -> Result<u64, LogError> {
        self.read(|store| async move { Ok(store.tip().await?.last()) })
            .await
    }

    /// Reads the database clock.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn database_now(&self) -> Result<UnixMillis, LogError> {
        self.read(|store| async move { store.now().await }).await
    }

    /// Lists all leases. A missing table counts as empty.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn lease_rows(&self) -> Result<Vec<LeaseRecord>, LogError> {
        self.read(|store| async move { store.leases().await }).await
    }

    /// Lists the nodes that have written a heartbeat. A missing table counts as empty.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn nodes(&self) -> Result<Vec<NodeRecord>, LogError> {
        if self.present("aedile_node").await? {
            self.read(|store| async move { crate::activity::nodes(store.as_ref()).await })
                .await
        } else {
            Ok(Vec::new())
        }
    }

    /// Lists the most recent runs, newest first. A missing table counts as empty.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn runs(&self, limit: u32) -> Result<Vec<RunRecord>, LogError> {
        self.runs_before(i64::MAX, limit).await
    }

    /// Lists runs with an id below `before`, newest first. Pass the last id of a page to
    /// get the next page.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn runs_before(&self, before: i64, limit: u32) -> Result<Vec<RunRecord>, LogError> {
        let mut query = RowKind::Runs(None).all();
        query.before = (before < i64::MAX).then_some(before);
        RunHistory::Reader(self).newest(query, limit as usize).await
    }

    /// Lists the lease history, like [`crate::Records::terms`]. A missing table counts as
    /// empty.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn terms(&self, limit: u32) -> Result<Vec<RunRecord>, LogError> {
        RunHistory::Reader(self)
            .newest(RowKind::Terms.all(), limit as usize)
            .await
    }

    /// Lists the nodes that have diverged. A missing table counts as empty.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn divergences(&self) -> Result<Vec<DivergenceRecord>, LogError> {
        if self.present("aedile_divergence").await? {
            self.read(|store| async move { store.divergences().await })
                .await
        } else {
            Ok(Vec::new())
        }
    }

    pub(crate) async fn present(&self, name: &str) -> Result<bool, LogError> {
        if self.knows(name) {
            return Ok(true);
        }
        let tables = self.tables().await?;
        Ok(tables
            .iter()
            .any(|table| table.name == name && table.present))
    }

    /// Close the connections.
    pub async fn close(self) {
        self.store.lock().await.close().await;
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

/// Checks, without writing, that the URL grants write access.
///
/// # Errors
/// [`LogError::ReadOnly`] if it does not, or a database error.
pub async fn check_writable(url: &MetaUrl, clock: &SharedClock) -> Result<(), LogError> {
    if let Some(path) = url.path() {
        // Open the file instead of inspecting permissions: some users bypass them, and the
        // file system may be read-only.
        return match std::fs::OpenOptions::new().append(true).open(path) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(LogError::Unreachable {
                url: url.to_string(),
                reason: error.to_string(),
            }),
            Err(error) => Err(LogError::ReadOnly {
                url: url.to_string(),
                reason: format!("this user may not write the file: {error}"),
            }),
        };
    }
    let store = store::connect(url, Access::Write, &LogOptions::default(), clock).await?;
    let writable = store.writable().await;
    store.close().await;
    writable
}

/// Adds a record to the history without reading the log, which may be damaged.
///
/// # Errors
/// The database is unreachable or rejects the statement.
pub async fn add_record(
    url: &MetaUrl,
    record: &RunRecord,
    clock: &SharedClock,
) -> Result<(), LogError> {
    let store = store::connect(url, Access::Write, &LogOptions::default(), clock).await?;
    let added = write_directly(store.history(), record).await;
    store.close().await;
    added
}

/// Like [`crate::Records::clear_divergence`], without reading the log.
///
/// # Errors
/// [`LogError::MissingTable`] if no node has started yet, or a database error.
pub async fn clear_divergence(
    url: &MetaUrl,
    node: &str,
    clock: &SharedClock,
) -> Result<Option<DivergenceRecord>, LogError> {
    const TABLE: &str = "aedile_divergence";
    let reader = Reader::open(url, clock).await?;
    let present = reader.present(TABLE).await;
    reader.close().await;
    if !present? {
        return Err(LogError::MissingTable {
            table: TABLE.to_owned(),
        });
    }
    let store = store::connect(url, Access::Write, &LogOptions::default(), clock).await?;
    let cleared = take_divergence(store.as_ref(), node).await;
    store.close().await;
    cleared
}

//! The log as the database stores it, for backup, restore and uninstall.

use std::sync::Arc;

use aedile_clock::SharedClock;
use aedile_state::{Action, Command, Entry, key_bytes};

use crate::history::query::RowKind;
use crate::history::read::RunHistory;
use crate::store::{self, Access, SqlBackend};
use crate::{Log, LogError, LogOptions, MetaUrl, RUNS_KEPT, Reader, RunRecord, View, schema};

/// How often a read starts again because a snapshot has replaced its rows.
const ATTEMPTS: usize = 10;

/// The snapshot and the rows after it, as the database has them.
#[derive(Clone, Debug, Default)]
pub struct StoredLog {
    /// The snapshot's index; 0 without one.
    pub index: u64,
    /// The snapshot.
    pub snapshot: Option<Vec<u8>>,
    /// The rows from `index + 1`.
    pub rows: Vec<Vec<u8>>,
}

impl StoredLog {
    /// Reads through a log client.
    ///
    /// # Errors
    /// The database fails, or rows are missing.
    pub async fn of_log(log: &Log) -> Result<Self, LogError> {
        Self::read(log.store()).await
    }

    /// Reads through a read-only connection.
    ///
    /// # Errors
    /// As [`StoredLog::of_log`].
    pub async fn of_reader(reader: &Reader) -> Result<Self, LogError> {
        reader
            .read(|store| async move { Self::read(store.as_ref()).await })
            .await
    }

    async fn read(store: &dyn SqlBackend) -> Result<Self, LogError> {
        for _ in 1..ATTEMPTS {
            match Self::read_once(store).await {
                Err(LogError::Gap { .. }) => {}
                result => return result,
            }
        }
        Self::read_once(store).await
    }

    async fn read_once(store: &dyn SqlBackend) -> Result<Self, LogError> {
        let (index, snapshot) = store.snapshot().await?.unzip();
        let mut log = Self {
            index: index.unwrap_or(0),
            snapshot,
            rows: Vec::new(),
        };
        loop {
            let next = |log: &Self| log.index + log.rows.len() as u64 + 1;
            let fetch = store.fetch(next(&log), LogOptions::default().fetch).await?;
            if fetch.rows.is_empty() {
                return match fetch.snapshot.filter(|found| *found >= next(&log)) {
                    Some(found) => Err(LogError::Gap {
                        expected: next(&log),
                        found,
                    }),
                    None => Ok(log),
                };
            }
            for (found, payload) in fetch.rows {
                if found != next(&log) {
                    return Err(LogError::Gap {
                        expected: next(&log),
                        found,
                    });
                }
                log.rows.push(payload);
            }
        }
    }
}

/// Rows with their indexes.
pub type Rows = Vec<(u64, Vec<u8>)>;

impl Log {
    /// Names of the database, without a login or options. Two clients that share any one name use the
    /// same database. The first is for operators.
    pub fn addresses(&self) -> Vec<String> {
        self.store().location().addresses
    }

    /// The rows from `first` to `last` inclusive that the database has above its snapshot.
    ///
    /// # Errors
    /// The database fails.
    pub async fn rows(&self, first: u64, last: u64) -> Result<Rows, LogError> {
        rows(self.store(), first, last).await
    }

    /// The records with the prefix [`OF_BACKUP`], newest first.
    ///
    /// # Errors
    /// The database fails.
    pub async fn backup_notes(&self) -> Result<Vec<RunRecord>, LogError> {
        RunHistory::Records(&self.records())
            .newest(RowKind::BackupNotes.all(), RUNS_KEPT as usize)
            .await
    }

    /// The applied rows from `first` to `last` inclusive, if the client still has them in memory.
    pub fn recent_rows(&self, first: u64, last: u64) -> Option<Vec<Arc<[u8]>>> {
        self.journal().get(first, last)
    }
}

impl Reader {
    /// [`Log::addresses`] for a read-only connection.
    pub fn addresses(&self) -> Vec<String> {
        self.location().addresses
    }

    /// The PostgreSQL schema that has the log, or in which it would be created.
    pub fn schema(&self) -> Option<String> {
        self.location().schema
    }

    /// [`Log::rows`] through a read-only connection.
    ///
    /// # Errors
    /// The database fails.
    pub async fn rows(&self, first: u64, last: u64) -> Result<Rows, LogError> {
        self.read(|store| async move { rows(store.as_ref(), first, last).await })
            .await
    }

    /// [`Log::backup_notes`] through a read-only connection.
    ///
    /// # Errors
    /// The database fails.
    pub async fn backup_notes(&self) -> Result<Vec<RunRecord>, LogError> {
        RunHistory::Reader(self)
            .newest(RowKind::BackupNotes.all(), RUNS_KEPT as usize)
            .await
    }

    /// Checks, without writing, that the server accepts a snapshot as large as this view's keys.
    ///
    /// # Errors
    /// [`LogError::TooLarge`] if it does not, or a database error.
    pub async fn check_snapshot_size(&self, view: &View) -> Result<(), LogError> {
        let bytes = usize::try_from(key_bytes(&view.state)).unwrap_or(usize::MAX);
        self.read(|store| async move { store.check_snapshot_size(bytes).await })
            .await
    }

    /// The names of Aedile's own tables that exist.
    ///
    /// # Errors
    /// The database fails.
    pub async fn own_tables(&self) -> Result<Vec<&'static str>, LogError> {
        self.read(|store| async move {
            let mut names = Vec::new();
            for table in schema::own_tables() {
                names.extend(store.columns(table).await?.map(|_| table.name));
            }
            Ok(names)
        })
        .await
    }
}

impl MetaUrl {
    /// The first PostgreSQL schema that a URL names.
    pub fn schema(&self) -> Option<String> {
        aedile_connect::named_schema(self.postgres().ok()?)
    }
}

async fn rows(store: &dyn SqlBackend, mut next: u64, last: u64) -> Result<Rows, LogError> {
    let mut rows = Rows::new();
    while next <= last {
        let remaining = u32::try_from(last - next)
            .unwrap_or(u32::MAX)
            .saturating_add(1);
        let fetch = store
            .fetch(next, remaining.min(LogOptions::default().fetch))
            .await?;
        let Some((end, _)) = fetch.rows.last() else {
            break;
        };
        next = end + 1;
        // PicoMQ can insert below a snapshot, and nobody applies such a row.
        let wanted = fetch.snapshot.unwrap_or(0) + 1..=last;
        rows.extend(
            fetch
                .rows
                .into_iter()
                .filter(|(index, _)| wanted.contains(index)),
        );
    }
    Ok(rows)
}

/// The prefix of [`RunRecord::plugin`] in the outcomes of requested runs, followed by the plugin's
/// name. They are kept apart from the plugin's runs, which would soon displace them.
pub const OF_REQUEST: &str = "request:";

/// The prefix of [`RunRecord::plugin`] in a database's notes about its backups.
pub const OF_BACKUP: &str = "backup:";

/// Whether a restore that lacks this entry loses nothing.
pub fn is_routine(entry: &Entry) -> bool {
    let expiry = matches!(
        entry.action,
        Action::Common(Command::ExpirePreparedObjects { .. })
    );
    expiry || entry.action == Action::Heartbeat || crate::proposer::is_nonce(entry)
}

/// Drops Aedile's own tables, unless one of them has another schema.
///
/// # Errors
/// The database fails or is not PicoMQ's.
pub async fn drop_own_tables(url: &MetaUrl, clock: &SharedClock) -> Result<(), LogError> {
    let store = store::connect(url, Access::Write, &LogOptions::default(), clock).await?;
    let dropped = async {
        schema::inspect(store.as_ref(), url.backend()).await?;
        for table in schema::own_tables() {
            store.drop_table(table).await?;
        }
        Ok(())
    };
    let dropped = dropped.await;
    store.close().await;
    dropped
}

/// Replaces a log that ends at `last` with a snapshot at a higher `index`, creating missing tables.
/// Returns `false`, with the log unchanged, if it ends elsewhere.
///
/// # Errors
/// The database fails or is not PicoMQ's.
pub async fn replace_log(
    url: &MetaUrl,
    last: u64,
    (index, snapshot): (u64, Vec<u8>),
    clock: &SharedClock,
) -> Result<bool, LogError> {
    let store = store::connect(url, Access::Write, &LogOptions::default(), clock).await?;
    let replaced = async {
        let tables = schema::inspect(store.as_ref(), url.backend()).await?;
        schema::ensure(store.as_ref(), url.backend(), &tables).await?;
        for table in tables.iter().filter(|table| !table.present) {
            store.hand_over(table.name).await?;
        }
        let server = store.fetch(last + 1, 1).await?.server.unwrap_or_default();
        if store.tip().await?.last() != last {
            return Ok(false);
        }
        // Neither says anything about the new history.
        store.set_verification(None).await?;
        for record in store.divergences().await? {
            store.clear_divergence(&record.node).await?;
        }
        store.store_snapshot(server, index, snapshot, index).await
    };
    let replaced = replaced.await;
    store.close().await;
    replaced
}

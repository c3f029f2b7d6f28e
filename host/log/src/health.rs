//! The optional table `aedile_health`, which has one row for each job.

use async_trait::async_trait;

use crate::schema::AEDILE_HEALTH;
use crate::{Log, LogError, Reader, TableState};

/// The most rows in one statement.
const BATCH: usize = 64;

/// What is known about one job's attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthRow {
    /// The job's name.
    pub plugin: String,
    /// Only a higher one replaces the row, so a former leader's late write has no effect.
    pub serial: i64,
    /// A JSON document.
    pub facts: String,
}

impl HealthRow {
    /// A row with these columns.
    pub fn new(plugin: String, serial: i64, facts: String) -> Self {
        Self {
            plugin,
            serial,
            facts,
        }
    }
}

/// A selection from the table.
#[derive(Clone, Copy, Debug)]
pub enum HealthRows<'a> {
    /// All rows. Those with a lower serial have empty facts, so that a poll need not download them.
    ChangedFrom(i64),
    /// The row of this job.
    Of(&'a str),
}

/// The statements on the table.
#[async_trait]
pub(crate) trait HealthStore: Send + Sync {
    async fn rows(&self, selection: HealthRows<'_>) -> Result<Vec<HealthRow>, LogError>;

    /// Adds or replaces between one and [`BATCH`] rows of different jobs.
    async fn put(&self, rows: &[HealthRow]) -> Result<(), LogError>;

    /// Deletes a row if it still has this serial.
    async fn remove(&self, plugin: &str, serial: i64) -> Result<(), LogError>;
}

/// A node's access to the table, which its first write creates.
#[derive(Debug)]
pub struct HealthTable {
    log: Log,
    /// Cleared by any failure, because the table may have been dropped.
    is_known_to_exist: bool,
}

impl HealthTable {
    /// The table in this log's database.
    pub fn new(log: Log) -> Self {
        Self {
            log,
            is_known_to_exist: false,
        }
    }

    /// Reads rows. A missing table has none.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn read(&mut self, selection: HealthRows<'_>) -> Result<Vec<HealthRow>, LogError> {
        if !self.exists().await? {
            return Ok(Vec::new());
        }
        let rows = self.log.store().health().rows(selection).await?;
        self.is_known_to_exist = true;
        Ok(rows)
    }

    /// Stores the rows, each unless its job has one with the same or a higher serial.
    ///
    /// # Errors
    /// The database is unreachable or rejects a statement. Some of the rows may have been stored.
    pub async fn write(&mut self, rows: &[HealthRow]) -> Result<(), LogError> {
        for batch in rows.chunks(BATCH) {
            if !self.exists().await? {
                self.log.store().create(&AEDILE_HEALTH).await?;
            }
            self.log.store().health().put(batch).await?;
            self.is_known_to_exist = true;
        }
        Ok(())
    }

    /// Deletes a job's row if it still has this serial.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn delete(&self, plugin: &str, serial: i64) -> Result<(), LogError> {
        self.log.store().health().remove(plugin, serial).await
    }

    async fn exists(&mut self) -> Result<bool, LogError> {
        Ok(std::mem::take(&mut self.is_known_to_exist)
            || self.log.store().columns(&AEDILE_HEALTH).await?.is_some())
    }
}

/// Whether the table exists.
///
/// # Errors
/// The database is unreachable or rejects the statement.
pub async fn health_table(reader: &Reader) -> Result<TableState, LogError> {
    let columns = reader.read(|store| async move { store.columns(&AEDILE_HEALTH).await });
    Ok(TableState {
        name: AEDILE_HEALTH.name,
        of_log: false,
        present: columns.await?.is_some(),
    })
}

/// All rows; `None` if there is no table, or if this login cannot see it.
///
/// # Errors
/// The database is unreachable or rejects the statement.
pub async fn health_rows(reader: &Reader) -> Result<Option<Vec<HealthRow>>, LogError> {
    if !health_table(reader).await?.present {
        return Ok(None);
    }
    let rows =
        reader.read(|store| async move { store.health().rows(HealthRows::ChangedFrom(0)).await });
    rows.await.map(Some)
}

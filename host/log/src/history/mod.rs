//! The table `aedile_run`: runs, lease terms, outcomes of requested runs and notes about backups.
//!
//! A row's *name* is its [`RunRecord::plugin`]. Each name keeps its newest
//! [`RUNS_KEPT`](crate::RUNS_KEPT) rows. Older ones are *surplus*: `writer` deletes them in batches
//! when `pruning` says so, and `read` leaves them out meanwhile. Both rely on `index` for their
//! speed, but not for their results.

pub(crate) mod index;
mod pruning;
pub(crate) mod query;
pub(crate) mod read;
pub(crate) mod writer;

use async_trait::async_trait;

use self::index::IndexState;
use self::query::HistoryQuery;
use crate::{LogError, RunRecord};

/// The most rows that one statement deletes.
pub(crate) const DELETE_BATCH: usize = 128;

/// The statements on the history.
#[async_trait]
pub(crate) trait HistoryStore: Send + Sync {
    /// Adds all of the rows in order, or none.
    async fn insert(&self, records: &[&RunRecord]) -> Result<(), LogError>;

    /// The newest matching rows, newest first, including surplus ones.
    async fn select(
        &self,
        query: HistoryQuery<'_>,
        limit: usize,
    ) -> Result<Vec<RunRecord>, LogError>;

    /// The ids of a name's newest surplus rows, newest first, up to [`DELETE_BATCH`].
    async fn surplus(&self, name: &str) -> Result<Vec<i64>, LogError>;

    /// Deletes between one and [`DELETE_BATCH`] rows, and returns how many existed.
    async fn delete(&self, ids: &[i64]) -> Result<u64, LogError>;

    /// Looks for an index that starts with `(plugin, id)`, whatever its name.
    async fn index_state(&self) -> Result<IndexState, LogError>;

    /// Builds the index, unless it exists or another client is building it.
    async fn build_index(&self) -> Result<(), LogError>;
}

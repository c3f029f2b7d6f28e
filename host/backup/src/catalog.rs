//! Read access to the real metadata database, also from a dry run.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use aedile_log::{Log, LogError, Reader, Rows, RunRecord, Trace, View};
use aedile_state::{ObjectId, State, is_composite};
use async_trait::async_trait;

/// Committed sizes in bytes, by object.
pub type Sizes = BTreeMap<ObjectId, u64>;

/// The source of the catalog that observations of the store are compared with.
#[async_trait]
pub trait Catalog: Debug + Send + Sync {
    /// A view that includes every row committed before the call.
    async fn current(&self) -> Result<Arc<View>, LogError>;

    /// The sizes that these objects had while they were live, as far as the last
    /// snapshot and the rows after it still show them. Replays those rows.
    async fn former_sizes(&self, ids: &[ObjectId]) -> Result<Sizes, LogError>;

    /// The rows from `first` to `last` inclusive that the database has above its snapshot.
    async fn rows(&self, first: u64, last: u64) -> Result<Rows, LogError>;

    /// What the database has noted about its backups outside the log, newest first.
    async fn backup_notes(&self) -> Result<Vec<RunRecord>, LogError>;

    /// The log client, unless this connection is read-only.
    fn log(&self) -> Option<&Log> {
        None
    }
}

/// A log client, with the time it may take to catch up.
#[derive(Debug)]
pub struct Tailed(pub Log, pub Duration);

#[async_trait]
impl Catalog for Tailed {
    fn log(&self) -> Option<&Log> {
        Some(&self.0)
    }

    async fn backup_notes(&self) -> Result<Vec<RunRecord>, LogError> {
        self.0.backup_notes().await
    }

    async fn rows(&self, first: u64, last: u64) -> Result<Rows, LogError> {
        self.0.rows(first, last).await
    }

    async fn current(&self) -> Result<Arc<View>, LogError> {
        self.0.catch_up(self.1).await
    }

    async fn former_sizes(&self, ids: &[ObjectId]) -> Result<Sizes, LogError> {
        self.0.trace(|state| sizes(state, ids)).await.map(merge)
    }
}

#[async_trait]
impl Catalog for Reader {
    async fn backup_notes(&self) -> Result<Vec<RunRecord>, LogError> {
        self.backup_notes().await
    }

    async fn rows(&self, first: u64, last: u64) -> Result<Rows, LogError> {
        self.rows(first, last).await
    }

    async fn current(&self) -> Result<Arc<View>, LogError> {
        self.view().await.map(Arc::new)
    }

    async fn former_sizes(&self, ids: &[ObjectId]) -> Result<Sizes, LogError> {
        self.trace(|state| sizes(state, ids)).await.map(merge)
    }
}

/// The size that a live object must have in the store. `None` for a composite,
/// whose catalog size is that of its parts, and where no size was committed.
pub fn stored_size(state: &State, id: ObjectId) -> Option<u64> {
    let object = state.object(id)?;
    if object.size == 0 || is_composite(object.attributes) {
        return None;
    }
    Some(object.size)
}

fn sizes(state: &State, ids: &[ObjectId]) -> Sizes {
    ids.iter()
        .filter_map(|&id| Some((id, stored_size(state, id)?)))
        .collect()
}

fn merge(trace: Trace<Sizes>) -> Sizes {
    let later = trace.changes.into_iter().flat_map(|change| change.now);
    trace.first.into_iter().chain(later).collect()
}

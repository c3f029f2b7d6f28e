//! Aedile's own tables: node heartbeats, run history and divergences. Only divergences
//! affect maintenance.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::UnixMillis;

use crate::LogError;
use crate::history::query::RowKind;
use crate::history::read::RunHistory;
use crate::history::writer::{HistoryWriter, IfAbandoned, write_directly};
use crate::schema::AEDILE_NODE;
use crate::store::SqlBackend;

/// The number of runs retained per plugin.
pub const RUNS_KEPT: u32 = 1000;

/// How long a node's row is retained after its last heartbeat.
pub const NODE_KEPT: Duration = Duration::from_secs(30 * 24 * 3600);

/// The prefix of [`RunRecord::plugin`] in lease history records, followed by the lease
/// name. No plugin name starts with it.
pub const OF_LEASE: &str = "lease:";

/// The name under which `meta_lease` is listed once Aedile elects on a row of its own.
/// No plugin's lease can have it.
pub const PICOMQ_LEASE: &str = "PicoMQ";

/// A node's latest heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRecord {
    /// The node's name.
    pub node: String,
    /// When it started, by its own wall clock.
    pub started: UnixMillis,
    /// When it was last seen, by the database's clock. Filled in by the
    /// database.
    pub seen: UnixMillis,
    /// The node's Aedile version.
    pub version: String,
    /// The last row that it had applied.
    pub applied_index: u64,
    /// The node's self-reported status, as a JSON object.
    pub status: serde_json::Value,
}

/// A history entry for ticks of one plugin that did work or failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunRecord {
    /// The record id, assigned by the database.
    pub id: i64,
    /// Name of the plugin.
    pub plugin: String,
    /// Its version.
    pub version: String,
    /// SHA-256 of its module, in hex.
    pub digest: String,
    /// The node that ran it.
    pub node: String,
    /// Epoch of the lease under which it ran.
    pub epoch: u64,
    /// When it began, by the node's wall clock.
    pub started: UnixMillis,
    /// When it ended, by the node's wall clock.
    pub ended: UnixMillis,
    /// A one-word outcome.
    pub outcome: String,
    /// The summary line reported by the plugin.
    pub summary: String,
    /// Statistics, as a JSON object.
    pub detail: serde_json::Value,
}

/// A lease row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Its name. `shared` is the row that elects Aedile's leader; see also [`PICOMQ_LEASE`].
    pub name: String,
    /// The current or most recent holder; empty if the lease was never held.
    pub holder: String,
    /// The fencing epoch.
    pub epoch: u64,
    /// When it expires; 0 after a release.
    pub expires: UnixMillis,
}

/// A node whose state contradicts the cluster's snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DivergenceRecord {
    /// The node.
    pub node: String,
    /// Index of the snapshot.
    pub index: u64,
    /// The first section that differs.
    pub section: String,
    /// A description of the mismatch.
    pub reason: String,
    /// When it was found, by the database's clock. Filled in by the database.
    pub found: UnixMillis,
}

/// Reads and writes the client's own tables.
#[derive(Clone)]
pub struct Records {
    pub(crate) store: Arc<dyn SqlBackend>,
    pub(crate) writer: HistoryWriter,
}

impl Records {
    /// Writes a node's heartbeat and deletes those older than [`NODE_KEPT`]. The database
    /// sets `seen`.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn heartbeat(&self, record: &NodeRecord) -> Result<(), LogError> {
        self.store.heartbeat(&AEDILE_NODE, record).await
    }

    /// Adds a run to the history and keeps the plugin's newest [`RUNS_KEPT`] runs. Older ones are
    /// no longer listed, and are deleted in batches. Concurrent calls share a statement.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn run(&self, record: &RunRecord) -> Result<(), LogError> {
        // This handle can outlive its log.
        if self.writer.has_ended() {
            return write_directly(self.store.history(), record).await;
        }
        self.writer
            .write(vec![record.clone()], IfAbandoned::Withdraw)
            .await
    }

    /// Lists the nodes that wrote a heartbeat within [`NODE_KEPT`].
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn nodes(&self) -> Result<Vec<NodeRecord>, LogError> {
        crate::activity::nodes(self.store.as_ref()).await
    }

    /// Lists the most recent runs, newest first.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn runs(&self, limit: u32) -> Result<Vec<RunRecord>, LogError> {
        RunHistory::Records(self)
            .newest(RowKind::Runs(None).all(), limit as usize)
            .await
    }

    /// Lists the lease history, newest first: the records with the [`OF_LEASE`] prefix.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn terms(&self, limit: u32) -> Result<Vec<RunRecord>, LogError> {
        RunHistory::Records(self)
            .newest(RowKind::Terms.all(), limit as usize)
            .await
    }

    /// Removes and returns a node's divergence record, if any. A running node reloads the
    /// log at its next poll.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn clear_divergence(&self, node: &str) -> Result<Option<DivergenceRecord>, LogError> {
        take_divergence(self.store.as_ref(), node).await
    }

    /// Lists all leases.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn leases(&self) -> Result<Vec<LeaseRecord>, LogError> {
        self.store.leases().await
    }
}

/// See [`Records::clear_divergence`].
pub(crate) async fn take_divergence(
    store: &dyn SqlBackend,
    node: &str,
) -> Result<Option<DivergenceRecord>, LogError> {
    let all = store.divergences().await?;
    let recorded = all.into_iter().find(|recorded| recorded.node == node);
    Ok(match recorded {
        Some(recorded) if store.clear_divergence(node).await? => Some(recorded),
        _ => None,
    })
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records").finish_non_exhaustive()
    }
}

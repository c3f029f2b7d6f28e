//! The optional table `aedile_activity`, which holds the part of a large heartbeat that changes often.
//!
//! A row amends the heartbeat with the same node, start and serial number. Readers get the two merged.

use serde_json::{Value, json};

use crate::schema::{AEDILE_ACTIVITY, AEDILE_NODE};
use crate::store::SqlBackend;
use crate::{Log, LogError, NodeRecord, Reader, TableState};

const SERIAL: &str = "serial";
const ACTIVITY: &str = "activity";

/// Identifies a heartbeat whose activity can be replaced.
#[derive(Debug)]
pub struct ActivityLink(NodeRecord);

impl ActivityLink {
    /// Numbers a heartbeat before it is written. A process uses each `serial` once.
    pub fn new(heartbeat: &mut NodeRecord, serial: u64) -> Self {
        heartbeat.status[SERIAL] = serial.into();
        Self(NodeRecord {
            node: heartbeat.node.clone(),
            version: heartbeat.version.clone(),
            status: json!({ SERIAL: serial }),
            ..*heartbeat
        })
    }

    /// Creates the table unless it exists.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn prepare_table(log: &Log) -> Result<(), LogError> {
        if log.store().columns(&AEDILE_ACTIVITY).await?.is_none() {
            log.store().create(&AEDILE_ACTIVITY).await?;
        }
        Ok(())
    }

    /// Replaces the heartbeat's activity.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn write(&self, log: &Log, activity: Value) -> Result<(), LogError> {
        let mut row = self.0.clone();
        row.status[ACTIVITY] = activity;
        log.store().heartbeat(&AEDILE_ACTIVITY, &row).await
    }
}

/// The heartbeats, each with its latest activity.
pub(crate) async fn nodes(store: &dyn SqlBackend) -> Result<Vec<NodeRecord>, LogError> {
    let mut nodes = store.nodes(&AEDILE_NODE).await?;
    if nodes.iter().any(is_amendable) && store.columns(&AEDILE_ACTIVITY).await?.is_some() {
        // A login without access to the table still gets the heartbeats.
        for row in store.nodes(&AEDILE_ACTIVITY).await.unwrap_or_default() {
            if let Some(node) = nodes.iter_mut().find(|node| amends(&row, node)) {
                node.seen = row.seen;
                node.status[ACTIVITY] = row.status[ACTIVITY].clone();
            }
        }
    }
    Ok(nodes)
}

/// The state of the table, if any node has a heartbeat that is large enough to use it.
///
/// # Errors
/// The database is unreachable or rejects the statement.
pub async fn activity_table(reader: &Reader) -> Result<Option<TableState>, LogError> {
    let is_used = reader.nodes().await?.iter().any(is_amendable);
    let columns = reader.read(|store| async move { store.columns(&AEDILE_ACTIVITY).await });
    Ok(is_used.then_some(TableState {
        name: AEDILE_ACTIVITY.name,
        of_log: false,
        present: columns.await?.is_some(),
    }))
}

fn is_amendable(heartbeat: &NodeRecord) -> bool {
    heartbeat.status[SERIAL].is_u64()
}

fn amends(row: &NodeRecord, heartbeat: &NodeRecord) -> bool {
    is_amendable(heartbeat)
        && row.node == heartbeat.node
        && row.started == heartbeat.started
        && row.status[SERIAL] == heartbeat.status[SERIAL]
}

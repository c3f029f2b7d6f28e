//! Opens the write-ahead logs at the locations that their nodes have registered.

use std::path::Path;

use aedile_backup::archive::node_epochs;
use aedile_state::{NodeId, State};
use aedile_storage::{StorageUri, Store, StoreOptions};

use crate::describe;

/// A node's own store for its log.
pub(super) struct RegisteredLog {
    pub(super) node: NodeId,
    /// Without credentials.
    pub(super) location: String,
    /// Or why it cannot be read.
    pub(super) store: Result<Store, String>,
}

impl RegisteredLog {
    /// Says that this log was not read.
    pub(super) fn unread(&self, reason: &str) -> String {
        format!(
            "the write-ahead log of node {} at {} was not read, so its newest records may be \
             lost: {reason}. If it has moved, pass its location with --wal",
            self.node,
            self.location.escape_debug()
        )
    }
}

/// The stores other than `searched` that the nodes of `state` have registered. `is_found` says
/// whether a node's log has already been found for an epoch or a later one.
pub(super) async fn registered(
    state: &State,
    searched: &Store,
    is_found: &(dyn Fn(NodeId, i64) -> bool + Sync),
) -> Vec<RegisteredLog> {
    let mut logs = Vec::new();
    for (node, epoch) in node_epochs(state) {
        let node = NodeId(node);
        let text = state.node_details(node).map_or("", |details| &details.wal);
        if text.is_empty() || is_found(node, epoch) {
            continue;
        }
        if let Some(store) = open(text, searched).await.transpose() {
            logs.push(RegisteredLog {
                node,
                location: aedile_connect::mask(text),
                store,
            });
        }
    }
    logs
}

/// `None` if the location is that of `searched`.
async fn open(location: &str, searched: &Store) -> Result<Option<Store>, String> {
    let uri: StorageUri = location
        .parse()
        .map_err(|_| "that is not an object store which Aedile can read")?;
    if (uri.directory(), uri.s3()) == (searched.uri().directory(), searched.uri().s3()) {
        return Ok(None);
    }
    let is_relative = uri.directory().is_some_and(Path::is_relative);
    let uri = uri.with_variables_of(searched.uri());
    let opening = async {
        let store = Store::open(&uri, StoreOptions::default(), searched.clock().clone())?;
        store.check().await?;
        let is_other = store.identity().await? != searched.identity().await?;
        Ok::<_, aedile_storage::StorageError>(is_other.then_some(store))
    };
    match opening.await {
        Ok(Some(_)) if is_relative => Err("that path depends on the node's directory".to_owned()),
        opened => opened.map_err(|error| describe(&error)),
    }
}

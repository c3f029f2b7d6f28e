//! What `restore` and `store confirm` have decided about a database's history.

use std::collections::BTreeMap;

use aedile_state::{ObjectId, State};
use serde::{Deserialize, Serialize};

/// Why a restored database does not act on the store yet.
pub const PENDING: &str = "no PicoMQ node has started on this database since it was restored, so \
    it may be a rehearsal; Aedile changes nothing outside the database until one does";

/// Why a pending database can no longer be used.
pub const STALE_RESTORE: &str = "this database is a restore that was never put to use, such as a \
    rehearsal, and the cluster has moved on since; discard it, and restore into an empty database";

/// The end of a chain at some time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The chain's name.
    pub chain: String,
    /// The highest row in any of its files.
    pub row: u64,
}

/// The decisions, as the database stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lineage {
    /// The archived history that this one replaces. The decision lapses if that history grows.
    pub supersedes: Option<Position>,
    /// Each node's epoch at the last restore, unless the store has been confirmed since.
    pub restored_epochs: Option<BTreeMap<i32, i64>>,
    /// Stored data that no restore may use.
    pub excluded: Excluded,
}

/// Stored data that belongs to another history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excluded {
    /// Inclusive ranges of object ids.
    pub objects: Vec<(u64, u64)>,
    /// Each node's write-ahead logs up to this epoch.
    pub wal_epochs: BTreeMap<i32, i64>,
    /// What an operator gave up by confirming a database that does not continue the archive.
    pub abandoned: Option<Abandoned>,
}

/// The contents of a store when its earlier history was given up. That history's ids are reissued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abandoned {
    /// The first object id that the confirmed database had not issued.
    pub first_object: u64,
    /// The last write to the store, in Unix milliseconds by its clock.
    pub until: i64,
}

impl Excluded {
    /// Whether every version of an object is excluded.
    pub fn contains(&self, id: ObjectId) -> bool {
        let mut ranges = self.objects.iter();
        ranges.any(|&(first, last)| (first..=last).contains(&id.0))
    }
}

impl Lineage {
    /// Its key, which no plugin can write.
    pub const KEY: &str = "aedile/backup/lineage";

    /// The decisions in `state`. An unreadable record authorises nothing.
    pub fn of(state: &State) -> Self {
        let record = state.kv_get(Self::KEY).map(serde_json::from_slice);
        record.and_then(Result::ok).unwrap_or_default()
    }

    /// The value of [`Self::KEY`].
    pub fn encode(&self) -> Vec<u8> {
        // Strings and numbers always serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// The epochs of PicoMQ's nodes. Aedile's own sender has neither slots nor an address.
pub fn node_epochs(state: &State) -> BTreeMap<i32, i64> {
    let nodes = state.nodes_after(None);
    let serving = nodes.filter(|(_, node)| node.slots > 0 || !node.http_address.is_empty());
    serving.map(|(id, node)| (id.0, node.epoch)).collect()
}

/// Whether a PicoMQ node has started since the nodes had these epochs.
pub(crate) fn has_started_since(epochs: &BTreeMap<i32, i64>, state: &State) -> bool {
    let now = node_epochs(state);
    now.iter().any(|(id, epoch)| Some(epoch) > epochs.get(id))
}

/// Whether the database was restored, and nothing shows yet that it is the cluster's own.
pub fn is_pending(state: &State) -> bool {
    let restored = Lineage::of(state).restored_epochs;
    restored.is_some_and(|epochs| !has_started_since(&epochs, state))
}

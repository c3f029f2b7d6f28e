//! What `restore` and `store confirm` have decided about a database's history.

use std::collections::BTreeMap;

use aedile_state::{Mode, ObjectId, RestoreActivation, State};
use serde::{Deserialize, Serialize};

/// Why a restored database does not act on the store yet.
const PENDING: &str = "no PicoMQ node has started on this database since it was restored, so \
    it may be a rehearsal; Aedile changes nothing outside the database until one does";

/// The same for a standalone database, which no start can put to use.
const UNCONFIRMED: &str = "this database was restored, and is pending until you run `aedile store \
    confirm`; until then, Aedile changes nothing outside it. For a staging copy, follow \
    docs/operate/moving.md instead";

/// Why a declared rehearsal never does.
pub const REHEARSAL: &str = "this database is a rehearsal, so Aedile changes nothing outside it. \
    To put a restore to use, restore into an empty database without --rehearsal";

/// Why a pending database can no longer be used.
pub const STALE_RESTORE: &str = "this database is a restore that was never put to use, such as a \
    rehearsal, and the cluster has moved on since; discard it, and restore into an empty database";

/// The end of a chain at some time. Later chains sort after earlier ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
    /// The end of the last chain that an operator gave up, whose files may be missing. It is never
    /// continued, and new chains get higher numbers, so that it does no harm if they return.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub abandoned_chain: Option<Position>,
    /// When an operator last kept a database that may have lacked later changes, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub abandoned_at: Option<i64>,
    /// When an operator confirmed the last restore. Until then, nodes may have used the former database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_confirmed_at: Option<i64>,
    /// Each node's epoch at the last restore, unless the store has been confirmed since.
    pub restored_epochs: Option<BTreeMap<i32, i64>>,
    /// Stored data that no restore may use.
    pub excluded: Excluded,
    /// Whether the operator declared the last restore a rehearsal.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub rehearsal: bool,
    /// The latest restores that led to this history, oldest first. Release 0.1.2 recorded none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<RestoreRecord>,
}

/// What a restore was asked for, and what it found. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreRecord {
    /// When it ran.
    pub time: i64,
    /// The number of the newest chain of the history that it restored.
    pub chain: Option<u64>,
    /// The number of the chain that has the state it replaced, if it named an earlier one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undone_chain: Option<u64>,
    /// Its `--at`.
    pub at: Option<i64>,
    /// Its `--until`.
    pub until: Option<i64>,
    /// How long before the restore that was, if it was given as a duration.
    pub until_ago_ms: Option<i64>,
    /// PicoMQ's last write to the store before it, by the store's clock.
    pub last_write: i64,
    /// The first object id of the new history.
    pub first_object: u64,
    /// How many copies and fillers it wrote, from that id on.
    pub objects_written: u64,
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
    /// Logged records that PicoMQ had refused. The restored state may lack the evidence for that.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<RecordPosition>,
}

/// The records of a stream epoch from an offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPosition {
    /// The stream's id.
    pub stream: u64,
    /// The stream epoch.
    pub epoch: i64,
    /// The first offset.
    pub offset: u64,
}

impl RecordPosition {
    /// Whether `other` is in the same stream epoch, and not earlier.
    pub fn covers(&self, other: &Self) -> bool {
        (self.stream, self.epoch) == (other.stream, other.epoch) && self.offset <= other.offset
    }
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
pub fn has_started_since(epochs: &BTreeMap<i32, i64>, state: &State) -> bool {
    let now = node_epochs(state);
    now.iter().any(|(id, epoch)| Some(epoch) > epochs.get(id))
}

/// Why the database may not act on the store, if it was restored and nothing shows yet that it is
/// the cluster's own.
pub fn why_pending(state: &State) -> Option<&'static str> {
    let lineage = Lineage::of(state);
    if lineage.rehearsal {
        return Some(REHEARSAL);
    }
    let epochs = lineage.restored_epochs?;
    match Mode::of(state).restore_activation() {
        RestoreActivation::OperatorConfirmation => Some(UNCONFIRMED),
        RestoreActivation::PicomqStart => (!has_started_since(&epochs, state)).then_some(PENDING),
    }
}

/// Whether [`why_pending`] has a reason.
pub fn is_pending(state: &State) -> bool {
    why_pending(state).is_some()
}

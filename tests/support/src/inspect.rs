//! Inspects a database directly, using no Aedile code except the codec.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::databases::{Raw, Replay};
use aedile_state::{Command, Outcome, State};
use sha2::{Digest, Sha256};

/// The lease row that is shared with PicoMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The current or most recent holder.
    pub holder: String,
    /// The lease epoch.
    pub epoch: i64,
    /// The expiry time in Unix milliseconds, or 0 if the lease is free.
    pub expires: i64,
}

impl Lease {
    /// Whether the holder is any incarnation of `node`.
    pub fn names(&self, node: &str) -> bool {
        self.holder
            .strip_prefix(node)
            .is_some_and(|rest| rest.starts_with('-'))
    }
}

/// Opens a direct database connection.
pub async fn connect(url: &str) -> Raw {
    Raw::connect(url).await.expect("the database can be read")
}

/// Reads the lease row. Returns `None` if the table or row does not exist yet.
pub async fn lease(raw: &mut Raw) -> Option<Lease> {
    let rows = raw
        .texts("SELECT holder || '|' || epoch || '|' || expires_at_ms FROM meta_lease WHERE id = 0")
        .await
        .ok()?;
    let row = rows.into_iter().next()?;
    let mut parts = row.rsplitn(3, '|');
    let expires = parts.next()?.parse().ok()?;
    let epoch = parts.next()?.parse().ok()?;
    Some(Lease {
        holder: parts.next()?.to_owned(),
        epoch,
        expires,
    })
}

/// Reads the snapshot and the rows after it.
pub async fn replay(raw: &mut Raw) -> Replay {
    raw.read().await.expect("the log can be read")
}

/// Replays the log and returns the resulting state.
pub async fn state(raw: &mut Raw) -> State {
    replay(raw).await.state().0
}

/// The commands in all rows after `index`, with their outcomes.
pub async fn after(raw: &mut Raw, index: i64) -> Vec<(Command, Outcome)> {
    let (_, rows) = replay(raw).await.state();
    rows.into_iter()
        .filter(|(at, _)| *at > index)
        .flat_map(|(_, commands)| commands)
        .collect()
}

/// Counts how many clean commands named each id for removal from the destroyed queue.
pub fn cleaned(commands: &[(Command, Outcome)]) -> BTreeMap<u64, usize> {
    let mut ids = BTreeMap::new();
    for (command, _) in commands {
        if let Command::CleanDestroyedObjects { objects } = command {
            for object in objects {
                *ids.entry(object.0).or_default() += 1;
            }
        }
    }
    ids
}

/// Ids of all marks.
pub fn marks(state: &State) -> BTreeSet<u64> {
    state.marks_after(None).map(|(_, id, _)| id.0).collect()
}

/// Ids of all reservations.
pub fn reservations(state: &State) -> BTreeSet<u64> {
    state.reservations_after(None).map(|(id, _)| id.0).collect()
}

/// Ids of all objects of the catalog.
pub fn live(state: &State) -> BTreeSet<u64> {
    state.live_after(None).map(|id| id.0).collect()
}

/// Hashes every file under `root`, by path, except SQLite's `-wal` and `-shm` files.
pub fn files(root: &Path) -> BTreeMap<String, [u8; 32]> {
    let mut files = crate::checksums::all(root);
    files.retain(|name, _| !name.ends_with("-wal") && !name.ends_with("-shm"));
    files
}

/// Hash of one file.
pub fn hash(path: &Path) -> [u8; 32] {
    let bytes = std::fs::read(path).expect("the file can be read");
    Sha256::digest(&bytes).into()
}

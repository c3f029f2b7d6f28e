//! The id by which a standalone database and its store name each other.
//!
//! The store's file is always written first. So a database that has the id proves that its store has one.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use aedile_control::keys::confirmed_write::record_decision;
use aedile_control::model::cluster_id;
use aedile_control::model::refusal::Refusal;
use aedile_control::model::store_record::{Record, VERIFIED_ADDRESSES};
use aedile_control::{RuntimeError, nonce};
use aedile_log::Log;
use aedile_state::{Command, STANDALONE_KEY, State};
use aedile_storage::{CLUSTER_ID_KEY, StorageError, Store, read_cluster_file, write_cluster_file};
use serde::{Deserialize, Serialize};

use super::advice;

/// The database's copy of the id. In the control range, which no plugin can write.
pub const KEY: &str = "aedile/store-id";
/// Says that the store has refused the id, which explains why it has no backups either.
pub const READ_ONLY_KEY: &str = "aedile/store-read-only";
/// The keys that relate a database to its archive.
const ARCHIVE_KEYS: &str = "aedile/backup/";

/// Names a cluster, and the database and the store that were last confirmed for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreId {
    pub(super) cluster: String,
    /// The number of confirmations.
    pub(super) epoch: u64,
    /// Tells concurrent confirmations apart.
    pub(super) token: String,
}

/// How a store's id relates to a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pairing {
    /// The id cannot be read.
    #[default]
    Unknown,
    /// Neither has the id yet.
    Unassigned,
    /// Only the store has it so far.
    Unnoted,
    /// Both have the same id.
    Paired,
    /// Only the database has it.
    Missing,
    /// They have different ids.
    Foreign,
    /// The database has since been confirmed with another copy of the store.
    StoreReplaced,
    /// The store has since been confirmed with another database.
    DatabaseReplaced,
}

pub(super) fn cluster_of(state: &State) -> String {
    String::from_utf8_lossy(state.kv_get(STANDALONE_KEY).unwrap_or_default()).into_owned()
}

impl StoreId {
    fn noted(state: &State) -> Option<Self> {
        serde_json::from_slice(state.kv_get(KEY)?).ok()
    }

    /// The id that the database's store should have. The first is the same on every node, so that
    /// several may assign it at once.
    pub fn expected(state: &State) -> Self {
        Self::noted(state).unwrap_or_else(|| Self {
            cluster: cluster_of(state),
            epoch: 0,
            token: cluster_of(state),
        })
    }

    /// A damaged file counts as absent.
    pub async fn read(store: &Store) -> Result<Option<Self>, StorageError> {
        let bytes = read_cluster_file(store, CLUSTER_ID_KEY).await?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    pub(super) async fn write(&self, store: &Store) -> Result<(), StorageError> {
        write_cluster_file(store, CLUSTER_ID_KEY, self.encode().into()).await
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        // Strings and numbers always serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

impl Pairing {
    /// `state` must have been read before the store.
    pub fn of(state: &State, stored: Option<&StoreId>) -> Self {
        let expected = StoreId::expected(state);
        let is_noted = state.kv_get(KEY).is_some();
        match stored {
            None if is_noted => Self::Missing,
            None => Self::Unassigned,
            Some(id) if id.cluster != expected.cluster => Self::Foreign,
            Some(id) if id.epoch < expected.epoch => Self::StoreReplaced,
            Some(id) if *id != expected => Self::DatabaseReplaced,
            Some(_) if is_noted => Self::Paired,
            Some(_) => Self::Unnoted,
        }
    }

    /// Whether the store has the expected id.
    pub fn matches(self) -> bool {
        matches!(self, Self::Paired | Self::Unnoted)
    }

    /// What the ids alone say against the pair.
    pub fn refusal(self) -> Option<Refusal> {
        match self {
            Self::Unknown | Self::Unassigned | Self::Unnoted | Self::Paired => None,
            Self::Missing => Some(advice::unmarked_store()),
            Self::Foreign => Some(advice::foreign_store()),
            Self::StoreReplaced => Some(advice::replaced_store()),
            Self::DatabaseReplaced => Some(advice::superseded()),
        }
    }
}

/// Whether `store` is a copy of a directory that is still at a recorded address. A second mount of that
/// directory is not, and one that does not answer is no evidence.
pub(super) async fn has_original(store: &Store, state: &State) -> bool {
    const LIMIT: Duration = Duration::from_secs(5);
    let locations = Record::read(state).unwrap_or_default().locations;
    let own = store
        .uri()
        .directory()
        .map(|directory| directory.join(CLUSTER_ID_KEY));
    let id = StoreId::expected(state).encode();
    let search = move || has_id_elsewhere(&locations, own.as_deref(), &id);
    let clock = store.clock();
    matches!(
        clock.timeout(LIMIT, clock.workers().run(search)).await,
        Ok(Ok(true))
    )
}

/// Whether a directory among `locations` has the id in another file than `own`.
fn has_id_elsewhere(locations: &[String], own: Option<&Path>, id: &[u8]) -> bool {
    let own = own.and_then(inode);
    let directories = locations
        .iter()
        .filter_map(|location| location.strip_prefix("file://"));
    let mut files = directories.map(|directory| Path::new(directory).join(CLUSTER_ID_KEY));
    files.any(|file| inode(&file) != own && fs::read(&file).is_ok_and(|bytes| bytes == id))
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

pub(super) fn random_token(store: &Store) -> String {
    format!("{:016x}", nonce(store.clock()))
}

/// Writes the cluster's id to a store that is known to be its own, and notes that in the database.
///
/// # Errors
/// The store or the database fails.
pub async fn claim_store(log: &Log, store: &Store) -> Result<(), RuntimeError> {
    let view = log.view();
    let id = StoreId::expected(&view.state);
    let written = match StoreId::read(store).await {
        Ok(None) => id.write(store).await,
        Ok(Some(stored)) if stored == id => Ok(()),
        Ok(Some(_)) => return Err(RuntimeError::Storage("it has another id".to_owned())),
        Err(error) => Err(error),
    };
    let note = match &written {
        Ok(()) => Some((KEY, id.encode())),
        Err(error) if error.is_temporary() => None,
        Err(_) => Some((READ_ONLY_KEY, Vec::new())),
    };
    if let Some((key, value)) = note.filter(|(key, _)| view.state.kv_get(key).is_none()) {
        // It must not replace the id of a concurrent confirmation.
        let key = key.to_owned();
        record_decision(log, vec![Command::PutKvIfAbsent { key, value }]).await?;
    }
    written.map_err(|error| RuntimeError::Storage(error.to_string()))
}

/// Makes a copy of a database a cluster of its own with `store`, which must be no other cluster's.
///
/// # Errors
/// The store or the database fails.
pub async fn assign_new_id(log: &Log, store: &Store) -> Result<(), RuntimeError> {
    let location = store.identity().await;
    let location = location.map_err(|error| RuntimeError::Storage(error.to_string()))?;
    let view = log.view();
    let inherited = view.state.kv_scan(ARCHIVE_KEYS, None).map(|(key, _)| key);
    let inherited = inherited.chain([KEY, READ_ONLY_KEY, VERIFIED_ADDRESSES, cluster_id::KEY]);
    let mut commands: Vec<Command> = inherited
        .filter(|key| view.state.kv_get(key).is_some())
        .map(str::to_owned)
        .map(|key| Command::DeleteKv { key })
        .collect();
    commands.push(Command::PutKv {
        key: STANDALONE_KEY.to_owned(),
        value: random_token(store).into(),
    });
    let address = Record {
        locations: vec![location],
        confirmation: None,
    };
    commands.push(address.replace());
    record_decision(log, commands).await?;
    let written = StoreId::expected(&log.view().state).write(store).await;
    written.map_err(|error| RuntimeError::Storage(error.to_string()))?;
    claim_store(log, store).await
}

//! The files by which a standalone cluster knows its store.

use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{Access, access};

use crate::plugin_files::OWN_PREFIX;
use crate::source::storage_error;
use crate::store::{Backend, on_file};
use crate::{FileKey, StorageError, Store};

const PREFIX: &str = "aedile/cluster/";
/// The file that names the store's cluster.
pub const CLUSTER_ID_KEY: &str = "aedile/cluster/id";
/// The file that says which database's nodes are running.
pub const PRESENCE_KEY: &str = "aedile/cluster/presence";
const PROBE_KEY: &str = "aedile/cluster/probe";
const MAX_BYTES: u32 = 64 << 10;

fn file_key(store: &Store, key: &str) -> Result<FileKey, StorageError> {
    FileKey::below(PREFIX.to_owned(), key.trim_start_matches(PREFIX))
        .map_err(|error| storage_error(store, error))
}

fn always_open() -> Option<Duration> {
    Some(Duration::MAX)
}

/// Reads one of these files, if it exists.
///
/// # Errors
/// The request fails.
pub async fn read_cluster_file(store: &Store, key: &str) -> Result<Option<Bytes>, StorageError> {
    let read = store.read_file(&file_key(store, key)?, 0, MAX_BYTES).await;
    read.map_err(|error| storage_error(store, error))
}

/// Creates or replaces one of these files.
///
/// # Errors
/// The request fails.
pub async fn write_cluster_file(
    store: &Store,
    key: &str,
    contents: Bytes,
) -> Result<(), StorageError> {
    let key = file_key(store, key)?;
    let written = store.put_file(&key, contents, &always_open).await;
    written.map_err(|error| storage_error(store, error))
}

/// Whether this process may write Aedile's files. A directory is not changed; a bucket gets a file
/// for a moment.
///
/// # Errors
/// The store does not answer.
pub async fn accepts_files(store: &Store) -> Result<bool, StorageError> {
    if let Backend::File(files) = store.backend() {
        return on_file(files, |files| {
            let own = files.path().join(OWN_PREFIX);
            let directory = if own.exists() { &own } else { files.path() };
            Ok(access(directory, Access::WRITE_OK).is_ok())
        })
        .await;
    }
    match write_cluster_file(store, PROBE_KEY, Bytes::new()).await {
        Ok(()) => {
            let probe = file_key(store, PROBE_KEY)?;
            // A role that may not delete leaves this one file.
            let _ = store.delete_file(&probe, &always_open).await;
            Ok(true)
        }
        Err(error) if error.is_temporary() => Err(error),
        Err(_) => Ok(false),
    }
}

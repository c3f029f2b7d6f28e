//! Removes what Aedile has stored: unused modules, a removed plugin's data, or everything.

pub(crate) mod modules;
mod plugin;
mod uninstall;

use std::time::Duration;

use aedile_control::{RuntimeOptions, delete_keys};
use aedile_guard::{StoreVerdict, verify_store_with_reader};
use aedile_log::{Log, Reader, View};
use aedile_state::State;
use aedile_storage::{CLUSTER_ID_KEY, FileError, FileKey, Store, Stored};
use futures_util::future::try_join_all;
use serde::Serialize;

pub use self::modules::{PrunedModules, prune_with_modules};
pub use self::plugin::Purge;
pub use self::uninstall::{Uninstall, Uninstalled};
use crate::{Cluster, Error};

/// Keys per listing request.
const PAGE: usize = 1000;
/// Deletes per row, and concurrent deletes of files.
const BATCH: usize = 64;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// What is removed, or would be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Removed {
    /// Keys in the metadata.
    pub keys: u64,
    /// Their size with their values.
    pub key_bytes: u64,
    /// Files in the store.
    pub files: u64,
    /// Their size.
    pub file_bytes: u64,
}

/// The keys and files to remove.
#[derive(Default)]
struct Selection {
    keys: Vec<String>,
    files: Vec<FileKey>,
    totals: Removed,
}

impl Selection {
    fn add_keys(&mut self, state: &State, prefix: &str) {
        for (key, value) in state.kv_scan(prefix, None) {
            self.add_key(key, value);
        }
    }

    fn add_key(&mut self, key: &str, value: &[u8]) {
        self.keys.push(key.to_owned());
        self.totals.keys += 1;
        self.totals.key_bytes += (key.len() + value.len()) as u64;
    }

    async fn add_files(&mut self, store: &Store, prefix: &str) -> Result<(), Error> {
        for file in list_files(store, prefix).await? {
            self.files
                .push(FileKey::own(&file.key).map_err(file_error)?);
            self.totals.files += 1;
            self.totals.file_bytes = self.totals.file_bytes.saturating_add(file.size);
        }
        Ok(())
    }

    /// [`verify_store`], if there are files to remove.
    async fn verify(&self, reader: &Reader, view: &View, store: &Store) -> Result<(), Error> {
        if self.totals.files == 0 {
            return Ok(());
        }
        verify_store(reader, view, store).await
    }

    /// Deletes the files first, because the keys identify the store. `check` precedes each batch.
    async fn remove(
        &self,
        log: &Log,
        store: Option<&Store>,
        check: impl AsyncFn() -> Result<(), Error>,
    ) -> Result<(), Error> {
        // Without its id, the store would be refused when an interrupted removal is repeated.
        let is_id = |key: &&FileKey| key.as_str() == CLUSTER_ID_KEY;
        let (id, others): (Vec<_>, Vec<_>) = self.files.iter().partition(is_id);
        for files in others.chunks(BATCH).chain(id.chunks(1)) {
            check().await?;
            let store = store.ok_or(Error::NoStorage)?;
            let deletes = files
                .iter()
                .map(|key| store.delete_file(key, &|| Some(REQUEST_TIMEOUT)));
            try_join_all(deletes).await.map_err(file_error)?;
        }
        for keys in self.keys.chunks(BATCH) {
            check().await?;
            delete_keys(log, keys).await?;
        }
        Ok(())
    }
}

/// A reader and a log client of one cluster.
struct Connections {
    reader: Reader,
    log: Log,
}

impl Connections {
    async fn open(cluster: &Cluster) -> Result<Self, Error> {
        let reader = cluster.reader().await?;
        match cluster.open_log().await {
            Ok(log) => Ok(Self { reader, log }),
            Err(error) => {
                reader.close().await;
                Err(error.into())
            }
        }
    }

    async fn close(self) {
        self.log.close().await;
        self.reader.close().await;
    }
}

/// The files below a prefix.
async fn list_files(store: &Store, prefix: &str) -> Result<Vec<Stored>, Error> {
    let mut files: Vec<Stored> = Vec::new();
    loop {
        let after = files.last().map(|last| last.key.as_str());
        let page = store.list(prefix, after, PAGE).await?;
        let is_last = page.len() < PAGE;
        files.extend(page);
        if is_last {
            // Consoles and file gateways create empty folder markers, which are not Aedile's.
            files.retain(|file| !file.key.ends_with('/'));
            return Ok(files);
        }
    }
}

/// Fails if the store's files could be another cluster's, or the backups of a lost database.
async fn verify_store(reader: &Reader, view: &View, store: &Store) -> Result<(), Error> {
    let options = RuntimeOptions::default();
    let reason = match verify_store_with_reader(reader, view, store, &options).await? {
        StoreVerdict::Verified(_) | StoreVerdict::Damaged(_) => return Ok(()),
        StoreVerdict::Refused(reason) => reason,
        StoreVerdict::Undetermined(_) => {
            "nothing shows that the store belongs to this database; if it does, run `aedile \
              store confirm` first"
                .to_owned()
        }
    };
    Err(Error::Unsafe(format!(
        "nothing was removed: {reason}. If the database was lost or set back, do not confirm the \
         store: a restore needs these files"
    )))
}

fn file_error(error: FileError) -> Error {
    match error {
        FileError::Storage(error) => error.into(),
        error => Error::Unsafe(error.to_string()),
    }
}

//! The files that plugins keep under `aedile/data/<plugin>/`.
//!
//! Every write takes a [`FileKey`], so none can reach a data object, a module or another
//! plugin's file. Writes are atomic, are never retried, and check the [`Gate`] just before they
//! take effect.

mod compose;
mod key;

use std::io::Cursor;
use std::sync::Arc;

use bytes::Bytes;
use object_store::GetRange;

pub(crate) use self::compose::Parts;
pub(crate) use self::key::STAGING;
pub use self::key::{ARCHIVE_PREFIX, FILES_PREFIX, FileKey, OWN_PREFIX};
use crate::file::FileStore;
use crate::s3::FileWrite;
use crate::store::{Backend, on_file};
use crate::{Gate, StorageError, Store, Stored, object_key};

/// An operation on a plugin's file failed.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The key could resolve to a location outside the plugin's prefix.
    #[error("key `{key}` is outside the plugin's prefix: {reason}")]
    OutsidePrefix {
        /// The key.
        key: String,
        /// The rule that it breaks.
        reason: &'static str,
    },
    /// The store cannot hold a file with this key.
    #[error("key `{key}` cannot be used: {reason}")]
    InvalidKey {
        /// The key.
        key: String,
        /// The rule that it breaks.
        reason: &'static str,
    },
    /// The source of a copy, given by its key, does not exist.
    #[error("cannot copy `{0}`: it is not in the store")]
    NotFound(String),
    /// The [`Gate`] was closed, so nothing changed.
    #[error("the write was not sent")]
    NotSent,
    /// The store failed. A write may have taken effect.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// What [`Store::copy_file`] reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopySource {
    /// A data object, by id.
    Object(u64),
    /// A plugin's file.
    File(FileKey),
}

impl CopySource {
    /// The whole key in the store.
    pub fn key(&self) -> String {
        match self {
            Self::Object(id) => object_key(*id),
            Self::File(key) => key.as_str().to_owned(),
        }
    }
}

impl Store {
    /// Returns a file's size, or `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if a storage request fails or the key leads through a symbolic link.
    pub async fn file_size(&self, key: &FileKey) -> Result<Option<u64>, FileError> {
        match self.backend() {
            Backend::File(store) => on_key(store, key, FileStore::file_size).await,
            Backend::S3(store) => Ok(store.head_key(key.as_str()).await?.map(|file| file.size)),
        }
    }

    /// Reads up to `length` bytes at `offset`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// As [`Store::file_size`].
    pub async fn read_file(
        &self,
        key: &FileKey,
        offset: u64,
        length: u32,
    ) -> Result<Option<Bytes>, FileError> {
        let length = u64::from(length);
        // Neither S3 nor a filesystem accepts these ranges.
        if length == 0 || i64::try_from(offset.saturating_add(length)).is_err() {
            return Ok(self.file_size(key).await?.map(|_| Bytes::new()));
        }
        match self.backend() {
            Backend::File(store) => {
                on_key(store, key, move |store, key| {
                    store.read_file(key, offset, length)
                })
                .await
            }
            Backend::S3(store) => {
                let range = GetRange::Bounded(offset..offset + length);
                let read = store.read_key(key.as_str(), range, length).await?;
                Ok(read.map(|(bytes, _)| bytes))
            }
        }
    }

    /// Like [`Store::list`], for one plugin's files. All keys are relative to its prefix.
    ///
    /// # Errors
    /// Fails if `prefix` cannot begin a valid key or a storage request fails.
    pub async fn list_files(
        &self,
        plugin: &str,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Stored>, FileError> {
        let root = FileKey::prefix_of(plugin)?;
        // A prefix may be empty or end in a slash, which a key may not.
        let key = FileKey::new(plugin, prefix)
            .or_else(|error| FileKey::new(plugin, &format!("{prefix}x")).map_err(|_| error))?;
        match self.backend() {
            Backend::File(store) => {
                let prefix = prefix.to_owned();
                let after = after.map(str::to_owned);
                on_key(store, &key, move |store, key| {
                    store.list_files(key.prefix(), &prefix, after.as_deref(), limit)
                })
                .await
            }
            Backend::S3(store) => {
                let after = after.map(|after| format!("{root}{after}"));
                let page = store
                    .list(&format!("{root}{prefix}"), after.as_deref(), limit)
                    .await?;
                let relative = |file: Stored| {
                    let key = file.key.strip_prefix(&root)?.to_owned();
                    Some(Stored { key, ..file })
                };
                Ok(page.into_iter().filter_map(relative).collect())
            }
        }
    }

    /// Creates or replaces a file.
    ///
    /// # Errors
    /// Fails if the gate is closed, the store cannot hold the key, or a request fails.
    pub async fn put_file(
        &self,
        key: &FileKey,
        contents: Bytes,
        gate: Gate<'_>,
    ) -> Result<(), FileError> {
        match self.backend() {
            Backend::File(store) => {
                let staged = on_key(store, key, |store, key| {
                    store.stage(key, Cursor::new(contents))
                })
                .await?;
                gate().ok_or(FileError::NotSent)?;
                on_key(store, key, move |store, key| store.publish(&staged, key)).await
            }
            Backend::S3(store) => store.write_file(key, FileWrite::Put(contents), gate).await,
        }
    }

    /// Copies within the store, replacing the file at `key`.
    ///
    /// # Errors
    /// As [`Store::put_file`], or if the source does not exist.
    pub async fn copy_file(
        &self,
        source: CopySource,
        key: &FileKey,
        gate: Gate<'_>,
    ) -> Result<(), FileError> {
        match self.backend() {
            Backend::File(store) => {
                let staged = on_key(store, key, move |store, key| {
                    store.stage(key, store.open_source(&source)?)
                })
                .await?;
                gate().ok_or(FileError::NotSent)?;
                on_key(store, key, move |store, key| store.publish(&staged, key)).await
            }
            Backend::S3(store) => {
                store
                    .write_file(key, FileWrite::Copy(source.key()), gate)
                    .await
            }
        }
    }

    /// Deletes a file if it exists.
    ///
    /// # Errors
    /// As [`Store::put_file`].
    pub async fn delete_file(&self, key: &FileKey, gate: Gate<'_>) -> Result<(), FileError> {
        match self.backend() {
            Backend::File(store) => {
                gate().ok_or(FileError::NotSent)?;
                on_key(store, key, FileStore::delete_file).await
            }
            Backend::S3(store) => store.write_file(key, FileWrite::Delete, gate).await,
        }
    }
}

/// Runs a filesystem operation for `key` on a blocking worker.
pub(crate) async fn on_key<T: Send + 'static>(
    store: &Arc<FileStore>,
    key: &FileKey,
    work: impl FnOnce(&FileStore, &FileKey) -> Result<T, FileError> + Send + 'static,
) -> Result<T, FileError> {
    let key = key.clone();
    on_file(store, move |store| Ok(work(store, &key))).await?
}

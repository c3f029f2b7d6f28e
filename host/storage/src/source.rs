//! Reads objects by key and version, and writes them back, for backup, restore and undelete.

use std::io::Cursor;
use std::ops::Range;

use bytes::Bytes;
use object_store::GetRange;

use crate::format::composite::{self, FOOTER, Footer};
use crate::format::contents::{self, ENTRY, TAIL};
use crate::format::index::{IndexEntry, index_entry, is_filler};
use crate::plugin_files::on_key;
use crate::store::Backend;
use crate::{Composite, FileError, FileKey, ObjectIndex, StorageError, Store, Stored, object_key};

/// A stored key, or one of its noncurrent versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The whole key.
    pub key: String,
    /// The version id; `None` for the current version.
    pub version: Option<String>,
    /// Its size in bytes.
    pub size: u64,
}

impl From<&Stored> for Source {
    fn from(stored: &Stored) -> Self {
        Self {
            key: stored.key.clone(),
            version: None,
            size: stored.size,
        }
    }
}

/// What an object contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A data object's blocks.
    Blocks(Vec<IndexEntry>),
    /// The blocks of an object that Aedile wrote in place of lost records.
    Filler(Vec<IndexEntry>),
    /// A composite's parts.
    Links(Vec<u64>),
    /// Why the object cannot be used.
    Invalid(String),
}

/// Reads bytes of a source. `None` if it is gone, or shorter than the range.
///
/// # Errors
/// The request fails.
pub async fn read(
    store: &Store,
    source: &Source,
    range: Range<u64>,
) -> Result<Option<Bytes>, StorageError> {
    let length = range.end.saturating_sub(range.start);
    let bytes = match store.backend() {
        _ if length == 0 => Some(Bytes::new()),
        Backend::File(files) => {
            let key = FileKey::unchecked(source.key.clone());
            let read = on_key(files, &key, move |files, key| {
                files.read_file(key, range.start, length)
            });
            read.await.map_err(|error| storage_error(store, error))?
        }
        Backend::S3(bucket) => {
            let version = source.version.clone();
            let read = bucket.read_version(&source.key, version, GetRange::Bounded(range), length);
            read.await?.map(|(bytes, _)| bytes)
        }
    };
    Ok(bytes.filter(|bytes| bytes.len() as u64 == length))
}

/// Reads an object's index or links, with one request if they are small.
///
/// # Errors
/// A request fails.
pub async fn layout(store: &Store, source: &Source) -> Result<Layout, StorageError> {
    let gone = || Layout::Invalid("it disappeared while it was being read".to_owned());
    let size = source.size;
    let tail_start = source.size.saturating_sub(TAIL);
    let Some(tail) = read(store, source, tail_start..size).await? else {
        return Ok(gone());
    };
    let fetch = async |range: Range<u64>| match range.start.checked_sub(tail_start) {
        Some(start) => Ok(Some(
            tail.slice(start as usize..(range.end - tail_start) as usize),
        )),
        None => read(store, source, range).await,
    };
    let footer = &tail[tail.len().saturating_sub(FOOTER as usize)..];
    match composite::footer(footer, size, store.options().link_list_bytes) {
        Footer::Bad(reason) => return Ok(Layout::Invalid(reason)),
        Footer::LinkList(length) => {
            return Ok(
                match fetch(0..length)
                    .await?
                    .map(|list| composite::links(&list, length))
                {
                    Some(Composite::Links(parts)) => Layout::Links(parts),
                    Some(Composite::Unreadable(reason)) => Layout::Invalid(reason),
                    _ => gone(),
                },
            );
        }
        Footer::Plain | Footer::Unknown => {}
    }
    let (position, length) = match contents::index(&tail, size) {
        Ok(index) => index,
        Err(ObjectIndex::Damaged(reason)) => return Ok(Layout::Invalid(reason)),
        Err(_) => return Ok(Layout::Invalid("it has no PicoMQ footer".to_owned())),
    };
    let Some(index) = fetch(position..position + length).await? else {
        return Ok(gone());
    };
    let (entries, _) = index.as_chunks::<{ ENTRY as usize }>();
    let entries = entries.iter().map(|entry| index_entry(entry, position));
    let invalid = || Layout::Invalid("an entry of its index is out of range".to_owned());
    let layout = if is_filler(footer) {
        Layout::Filler
    } else {
        Layout::Blocks
    };
    Ok(entries.collect::<Option<_>>().map_or_else(invalid, layout))
}

/// Uploads a data object under an id that the caller has reserved.
///
/// # Errors
/// The object exists already, or a request fails.
pub async fn create_object(store: &Store, id: u64, bytes: Bytes) -> Result<(), StorageError> {
    if store.head(id).await?.is_some() {
        let reason = format!(
            "object {id} exists already, although its id was just issued; if another recovery is running, wait for it, then try again"
        );
        return Err(StorageError::Failed {
            place: store.place(),
            reason,
        });
    }
    match store.backend() {
        Backend::S3(bucket) => bucket.put_key(&object_key(id), bytes).await,
        Backend::File(files) => {
            let key = FileKey::unchecked(object_key(id));
            let write = on_key(files, &key, move |files, key| {
                files.publish(
                    &files.stage_beside(&FileKey::archive("object")?, Cursor::new(bytes), false)?,
                    key,
                )
            });
            write.await.map_err(|error| storage_error(store, error))
        }
    }
}

/// Converts the error of an operation on a file.
pub fn storage_error(store: &Store, error: FileError) -> StorageError {
    match error {
        FileError::Storage(error) => error,
        other => StorageError::Failed {
            place: store.place(),
            reason: other.to_string(),
        },
    }
}

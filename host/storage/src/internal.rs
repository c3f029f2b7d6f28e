//! Access for backup, restore and undelete. Shared between Aedile's crates; not a stable interface.

use std::io::Cursor;
use std::ops::Range;

use bytes::Bytes;
use object_store::GetRange;

use crate::composite::{self, FOOTER, Footer};
use crate::contents::{self, ENTRY, TAIL};
use crate::plugin_files::on_key;
pub use crate::plugin_files::{ARCHIVE_PREFIX, OWN_PREFIX};
use crate::store::Backend;
use crate::{Composite, FileError, FileKey, ObjectIndex, StorageError, Store, Stored, object_key};

#[cfg(feature = "simulation")]
pub use crate::simulation::route;

/// The key of a file in the metadata archive.
///
/// # Errors
/// `name` could lead outside the archive.
pub fn archive_key(name: &str) -> Result<FileKey, FileError> {
    FileKey::below(ARCHIVE_PREFIX.to_owned(), name)
}

/// The key of a listed file below [`OWN_PREFIX`].
///
/// # Errors
/// `key` is elsewhere, or could lead there.
pub fn own_key(key: &str) -> Result<FileKey, FileError> {
    FileKey::own(key)
}

/// Like [`Store::leftovers_of`], for any key.
///
/// # Errors
/// As [`Store::leftovers_of`].
pub async fn leftovers_at(
    store: &Store,
    kind: crate::LeftoverKind,
    key: &str,
) -> Result<crate::LeftoverPage, StorageError> {
    store.leftovers_at(kind, key).await
}

/// The store's source of time.
pub fn clock(store: &Store) -> &aedile_clock::SharedClock {
    let (_, clock, _) = store.pacing();
    clock
}

/// Marks an object whose records only stand in for lost ones. PicoMQ ignores the footer's padding.
const FILLER_MARK: &[u8; 8] = b"AEDILE01";
/// Where the padding begins in the footer.
const PADDING_AT: usize = 12;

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

/// A block of one stream's records, as an object's index describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The stream.
    pub stream: u64,
    /// The offsets of its records.
    pub offsets: Range<u64>,
    /// The number of record batches.
    pub batches: u32,
    /// Where the block is in the object.
    pub bytes: Range<u64>,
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
    let (size, tail_start) = (source.size, source.size.saturating_sub(TAIL));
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
    match composite::footer(footer, size, store.pacing().2.link_list_bytes) {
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
    let entries = index
        .chunks_exact(ENTRY as usize)
        .map(|entry| index_entry(entry, position));
    let invalid = || Layout::Invalid("an entry of its index is out of range".to_owned());
    let layout = match footer[PADDING_AT..].starts_with(FILLER_MARK) {
        true => Layout::Filler,
        false => Layout::Blocks,
    };
    Ok(entries.collect::<Option<_>>().map_or_else(invalid, layout))
}

/// Parses an entry whose block must end within `limit` bytes.
fn index_entry(entry: &[u8], limit: u64) -> Option<IndexEntry> {
    let number = |at: Range<usize>| {
        entry[at]
            .iter()
            .fold(0, |all, byte| all << 8 | u64::from(*byte))
    };
    let (stream, start, position) = (number(0..8), number(8..16), number(24..32));
    // PicoMQ's ids and offsets are signed.
    i64::try_from(stream.max(start)).ok()?;
    let end = position
        .checked_add(number(32..36))
        .filter(|end| *end <= limit)?;
    Some(IndexEntry {
        stream,
        offsets: start..start + number(16..20),
        batches: number(20..24) as u32,
        bytes: position..end,
    })
}

/// Appends the index and the footer to a data object's blocks.
pub fn finish_object(mut blocks: Vec<u8>, index: &[IndexEntry]) -> Bytes {
    let position = blocks.len() as u64;
    for entry in index {
        let length = |range: &Range<u64>| (range.end - range.start) as u32;
        blocks.extend(entry.stream.to_be_bytes());
        blocks.extend(entry.offsets.start.to_be_bytes());
        blocks.extend(length(&entry.offsets).to_be_bytes());
        blocks.extend(entry.batches.to_be_bytes());
        blocks.extend(entry.bytes.start.to_be_bytes());
        blocks.extend(length(&entry.bytes).to_be_bytes());
    }
    blocks.extend(position.to_be_bytes());
    blocks.extend(((index.len() as u64 * ENTRY) as u32).to_be_bytes());
    blocks.extend([0; 28]);
    blocks.extend(composite::DATA_MAGIC.to_be_bytes());
    blocks.into()
}

/// [`finish_object`] for a [`Layout::Filler`].
pub fn finish_filler(blocks: Vec<u8>, index: &[IndexEntry]) -> Bytes {
    let mut object = Vec::from(finish_object(blocks, index));
    let padding = object.len() - FOOTER as usize + PADDING_AT;
    object[padding..][..FILLER_MARK.len()].copy_from_slice(FILLER_MARK);
    object.into()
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
            place: store.uri().to_string(),
            reason,
        });
    }
    match store.backend() {
        Backend::S3(bucket) => bucket.put_key(&object_key(id), bytes).await,
        Backend::File(files) => {
            let key = FileKey::unchecked(object_key(id));
            let write = on_key(files, &key, move |files, key| {
                files.publish(
                    &files.stage(&archive_key("object")?, Cursor::new(bytes))?,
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
            place: store.uri().to_string(),
            reason: other.to_string(),
        },
    }
}

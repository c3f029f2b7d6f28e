//! The stored record of composites.
//!
//! The replicated state has a manifest, which lists the record's files with their checksums. A file
//! is therefore believed only by the history that wrote it. Later files override earlier ones.
//!
//! A file is `AEDILEC1`, followed by entries of big-endian 64-bit words: the composite, its stream,
//! the time of its destruction, the number of its parts, and the parts. All bits set means none, and
//! as the number of parts it removes the entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_state::{Command, ObjectId, State, StreamId};
use aedile_storage::internal::{self as storage, ARCHIVE_PREFIX, Source};
use aedile_storage::{Composite, StorageError, Store};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::guard::LinkIndex;

/// The manifest's key, in the control range.
const KEY: &str = "aedile/composites";
/// The files' folder in the archive.
pub(crate) const FOLDER: &str = "composites/";
const MAGIC: &[u8; 8] = b"AEDILEC1";
const NONE: u64 = u64::MAX;

/// What is known about a composite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) parts: Arc<[ObjectId]>,
    /// Unknown if the composite was never seen live, until a part has been read.
    pub(crate) stream: Option<StreamId>,
    /// A database time at which it had already been destroyed.
    pub(crate) destroyed: Option<i64>,
}

pub(crate) type Entries = BTreeMap<ObjectId, Entry>;

/// A file of the record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    /// Relative to the archive.
    pub(super) name: String,
    size: u64,
    sha256: String,
}

impl File {
    pub(super) fn new(nonce: u64, bytes: &[u8]) -> Self {
        Self {
            name: format!("{FOLDER}{nonce:016x}"),
            size: bytes.len() as u64,
            sha256: hex::encode(Sha256::digest(bytes)),
        }
    }

    pub(super) fn key(&self) -> String {
        format!("{ARCHIVE_PREFIX}{}", self.name)
    }
}

/// The record's files, oldest first. An unreadable manifest lists none.
pub(crate) fn manifest(state: &State) -> Vec<File> {
    let value = state.kv_get(KEY).unwrap_or_default();
    serde_json::from_slice(value).unwrap_or_default()
}

/// The command that replaces the manifest.
pub(super) fn put_manifest(files: &[File]) -> Command {
    let key = KEY.to_owned();
    if files.is_empty() {
        return Command::DeleteKv { key };
    }
    let value = serde_json::to_vec(files).unwrap_or_default();
    Command::PutKv { key, value }
}

/// Encodes these composites. Those that `entries` lacks are removed from the record.
pub(super) fn encode(entries: &Entries, ids: impl Iterator<Item = ObjectId>) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for id in ids {
        let entry = entries.get(&id);
        let stream = entry.and_then(|it| it.stream).map_or(NONE, |it| it.0);
        let destroyed = entry.and_then(|it| it.destroyed);
        let destroyed = destroyed.map_or(NONE, i64::cast_unsigned);
        let count = entry.map_or(NONE, |it| it.parts.len() as u64);
        let parts = entry.iter().flat_map(|it| it.parts.iter()).map(|it| it.0);
        for word in [id.0, stream, destroyed, count].into_iter().chain(parts) {
            bytes.extend(word.to_be_bytes());
        }
    }
    bytes
}

/// Applies a file to `entries`. `None` if it is invalid.
fn apply(file: &File, bytes: &[u8], entries: &mut Entries) -> Option<()> {
    if hex::encode(Sha256::digest(bytes)) != file.sha256 {
        return None;
    }
    let (words, _) = bytes.strip_prefix(MAGIC)?.as_chunks::<8>();
    let mut words = words.iter().map(|word| u64::from_be_bytes(*word));
    while let Some(id) = words.next().map(ObjectId) {
        let (stream, destroyed, count) = (words.next()?, words.next()?, words.next()?);
        if count == NONE {
            entries.remove(&id);
            continue;
        }
        let count = usize::try_from(count)
            .ok()
            .filter(|it| *it <= words.len())?;
        let entry = Entry {
            parts: words.by_ref().take(count).map(ObjectId).collect(),
            stream: (stream != NONE).then_some(StreamId(stream)),
            destroyed: (destroyed != NONE).then_some(destroyed.cast_signed()),
        };
        entries.insert(id, entry);
    }
    Some(())
}

/// Reads the record. The inner error says why none of it can be used.
pub(crate) async fn read(
    store: &Store,
    files: &[File],
) -> Result<Result<Entries, String>, StorageError> {
    let mut entries = Entries::new();
    for file in files {
        let source = Source {
            key: file.key(),
            version: None,
            size: file.size,
        };
        if storage::archive_key(&file.name).is_err() {
            return Ok(Err(format!("the key `{KEY}` is invalid")));
        }
        let bytes = match storage::read(store, &source, 0..file.size).await {
            Err(error @ StorageError::Denied { .. }) => return Ok(Err(error.to_string())),
            bytes => bytes?,
        };
        if bytes
            .and_then(|it| apply(file, &it, &mut entries))
            .is_none()
        {
            return Ok(Err(format!("{} is missing or damaged", source.key)));
        }
    }
    Ok(Ok(entries))
}

/// Adds the recorded links to an index, so that those composites need not be read.
pub(crate) fn add_links(entries: &Entries, links: &mut LinkIndex, state: &State, now: BootInstant) {
    for (&id, entry) in entries.iter().filter(|(_, it)| !it.parts.is_empty()) {
        let parts = Composite::Links(entry.parts.iter().map(|it| it.0).collect());
        links.record(state, id, parts, now);
    }
}

/// The parts of each recorded composite. The inner error says why the record cannot be used.
///
/// # Errors
/// A request fails.
pub async fn recorded_parts(
    store: &Store,
    state: &State,
) -> Result<Result<BTreeMap<ObjectId, Arc<[ObjectId]>>, String>, StorageError> {
    let entries = read(store, &manifest(state)).await?;
    Ok(entries.map(|all| all.into_iter().map(|(id, it)| (id, it.parts)).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_adds_and_removes_entries_unless_any_byte_differs() {
        let entry = |stream, destroyed| Entry {
            parts: [ObjectId(1), ObjectId(2)].into(),
            stream,
            destroyed,
        };
        let wanted = Entries::from([
            (ObjectId(3), entry(Some(StreamId(0)), None)),
            (ObjectId(4), entry(None, Some(17))),
        ]);
        let bytes = encode(&wanted, (3..6).map(ObjectId));
        let file = File::new(0, &bytes);
        let mut entries = Entries::from([(ObjectId(5), entry(None, None))]);
        assert_eq!(apply(&file, &bytes, &mut entries), Some(()));
        assert_eq!(entries, wanted);
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(apply(&file, &changed, &mut entries), None);
            assert_eq!(apply(&file, &bytes[..at], &mut entries), None);
        }
    }
}

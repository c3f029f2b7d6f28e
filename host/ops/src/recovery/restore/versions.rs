//! The noncurrent versions of data objects and of the write-ahead log.

use std::collections::BTreeMap;

use aedile_state::ObjectId;
use aedile_storage::source::{Source, read};
use aedile_storage::{KeyKind, Leftover, LeftoverKind, StorageError, Store, Stored, key_kind};

use super::boundary::Write;

const PAGE: usize = 10_000;
/// How much of two versions is compared at a time.
const COMPARED_BYTES: u64 = 8 << 20;

/// The contents of a key during some time. Times are Unix milliseconds by the store's clock.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) source: Source,
    /// Its own key, if the source is a copy that a restore has saved.
    pub(super) copy_of: Option<String>,
    pub(super) written: i64,
    /// When it was deleted or overwritten; `i64::MAX` if it is current.
    pub(super) replaced: i64,
}

impl From<&Stored> for Version {
    fn from(stored: &Stored) -> Self {
        Self {
            source: stored.into(),
            copy_of: None,
            written: stored.modified.0,
            replaced: i64::MAX,
        }
    }
}

impl Version {
    /// This as a noncurrent version of a data object.
    pub(super) fn write(&self, id: ObjectId) -> Write {
        Write::Version {
            id,
            written: self.written,
            replaced: self.replaced,
        }
    }

    pub(super) fn is_current(&self) -> bool {
        self.source.version.is_none() && self.copy_of.is_none()
    }

    pub(super) fn key(&self) -> &str {
        self.copy_of.as_deref().unwrap_or(&self.source.key)
    }

    /// Whether both have the same bytes, as they do after a retried upload.
    pub(super) async fn equals(&self, store: &Store, other: &Self) -> Result<bool, StorageError> {
        let size = self.source.size;
        if size != other.source.size {
            return Ok(false);
        }
        for start in (0..size).step_by(COMPARED_BYTES as usize) {
            let range = start..size.min(start + COMPARED_BYTES);
            if read(store, &self.source, range.clone()).await?
                != read(store, &other.source, range).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Lists the noncurrent versions of PicoMQ's keys. Those of one key are adjacent, oldest first.
pub(super) async fn list(store: &Store) -> Result<Vec<Version>, StorageError> {
    let mut versions = Vec::new();
    let mut keys: BTreeMap<String, Vec<Leftover>> = BTreeMap::new();
    let mut after = None;
    loop {
        let page = store
            .leftovers(LeftoverKind::Version, after.as_ref(), PAGE)
            .await?;
        for entry in page.entries {
            if matches!(key_kind(&entry.key), KeyKind::Data(_) | KeyKind::Wal) {
                keys.entry(entry.key.clone()).or_default().push(entry);
            }
        }
        after = page.next;
        // The last key may continue on the next page.
        let unfinished = if after.is_some() {
            keys.pop_last()
        } else {
            None
        };
        versions.extend(keys.into_values().flat_map(noncurrent));
        keys = BTreeMap::from_iter(unfinished);
        if after.is_none() {
            return Ok(versions);
        }
    }
}

fn noncurrent(mut entries: Vec<Leftover>) -> Vec<Version> {
    // A listing has the newest first, which decides between equal times.
    entries.reverse();
    entries.sort_by_key(|entry| (entry.current, entry.created));
    let pairs = entries.windows(2).filter(|pair| !pair[0].delete_marker);
    let version = |pair: &[Leftover]| Version {
        source: Source {
            key: pair[0].key.clone(),
            version: Some(pair[0].id.clone()),
            size: pair[0].size,
        },
        copy_of: None,
        written: pair[0].created.0,
        replaced: pair[1].created.0,
    };
    pairs.map(version).collect()
}

//! Finds what a cluster has left in a store, which may also hold any number of an application's keys.

use std::ops::Range;

use aedile_storage::{
    ARCHIVE_PREFIX, CLUSTER_ID_KEY, FILES_PREFIX, KeyKind, Listing, MODULE_PREFIX, StorageError,
    Store, Stored, key_kind, wal_prefix,
};

const PAGE: usize = 1000;
/// After this many pages of other keys, the search for PicoMQ's keys only takes samples.
const PAGES: usize = 100;
/// The PicoMQ nodes whose write-ahead logs are among those samples.
const USUAL_NODES: Range<i32> = 0..8;

/// What a cluster has left in a store, with one key as evidence. The first that applies counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoreUse {
    Picomq(String),
    Backups(String),
    /// The id of a standalone cluster, and possibly a module or a plugin's file.
    Id(Option<String>),
    /// Modules or plugins' files.
    Plugins(String),
    Unused,
}

impl StoreUse {
    pub(crate) async fn of(store: &Store) -> Result<Self, StorageError> {
        if let Some(key) = picomq_key(store).await? {
            return Ok(Self::Picomq(key));
        }
        if let Some(key) = first_below(store, ARCHIVE_PREFIX).await? {
            return Ok(Self::Backups(key));
        }
        let plugins = match first_below(store, FILES_PREFIX).await? {
            None => first_below(store, MODULE_PREFIX).await?,
            file => file,
        };
        let id = store.list(CLUSTER_ID_KEY, None, 1).await?;
        if id.iter().any(|stored| stored.key == CLUSTER_ID_KEY) {
            return Ok(Self::Id(plugins));
        }
        Ok(plugins.map_or(Self::Unused, Self::Plugins))
    }
}

async fn first_below(store: &Store, prefix: &str) -> Result<Option<String>, StorageError> {
    Ok(store.list(prefix, None, 1).await?.first().map(printable))
}

/// PicoMQ's keys have no common prefix.
async fn picomq_key(store: &Store) -> Result<Option<String>, StorageError> {
    let mut listing = Listing::default();
    for _ in 0..PAGES {
        let found = first_of_picomq(&listing.next(store, PAGE).await?.objects);
        if found.is_some() || listing.is_complete() {
            return Ok(found);
        }
    }
    let mut samples = Vec::new();
    for mut part in listing.split(store) {
        samples.extend(part.next(store, PAGE).await?.objects);
    }
    for node in USUAL_NODES {
        samples.extend(store.list(&wal_prefix(node), None, PAGE).await?);
    }
    Ok(first_of_picomq(&samples))
}

fn first_of_picomq(page: &[Stored]) -> Option<String> {
    let is_picomqs =
        |stored: &&Stored| matches!(key_kind(&stored.key), KeyKind::Data(_) | KeyKind::Wal);
    page.iter().find(is_picomqs).map(printable)
}

fn printable(stored: &Stored) -> String {
    stored.key.escape_debug().to_string()
}

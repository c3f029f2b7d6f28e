//! Results of store operations.

use std::path::PathBuf;

use aedile_clock::UnixMillis;

use crate::{KeyKind, key_kind};

/// A store's location, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A local directory.
    Directory(PathBuf),
    /// A bucket.
    Bucket {
        /// The bucket's name.
        bucket: String,
        /// The service endpoint.
        endpoint: String,
    },
}

/// The result of [`Store::check`](crate::Store::check).
#[derive(Clone, Debug)]
pub struct StoreReport {
    /// The location that was checked.
    pub location: Location,
    /// The store's clock minus the local clock, in milliseconds, if the store reports its
    /// time. The resolution is one second.
    pub clock_offset_ms: Option<i64>,
    /// Whether the store is empty.
    pub empty: bool,
}

/// Properties of a store observed during use.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StoreTraits {
    /// Whether bulk deletes are in use. False for a directory, and after an S3 service has
    /// rejected them.
    pub bulk_delete: bool,
    /// Whether the bucket is known to be versioned. Deleted objects then use space until a
    /// lifecycle rule removes them.
    pub versioned: bool,
    /// The fraction of the configured concurrency in use, in (0, 1]. It starts low and
    /// halves when the store throttles.
    pub pace: f64,
    /// The current rate limit, configured or estimated from throttling. `None` if
    /// unlimited.
    pub keys_per_second: Option<f64>,
}

/// Metadata of a stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The key.
    pub key: String,
    /// The object id, or `None` if the key does not name a data object.
    pub id: Option<u64>,
    /// Size in bytes.
    pub size: u64,
    /// The modification time, by the store's clock.
    pub modified: UnixMillis,
}

/// The outcome of deleting one object.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeleteOutcome {
    /// The store confirmed the delete. S3 also confirms deletes of nonexistent objects.
    Deleted,
    /// The object did not exist.
    Absent,
    /// The store throttled the request. Retry later.
    Throttled,
    /// The delete failed or its result is unknown. A retry may succeed.
    Retry(String),
    /// The store denied the delete.
    Denied(String),
    /// The gate closed before the request was sent.
    NotSent,
}

/// An object's structure according to its own bytes.
///
/// If the catalog lists an object as a composite but it reads as plain, it is damaged or
/// truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Composite {
    /// There is no such object.
    Absent,
    /// The object holds its own data.
    Plain,
    /// The object links to these objects, in order.
    Links(Vec<u64>),
    /// The object appears to be a composite, but its links cannot be read.
    Unreadable(String),
}

impl Stored {
    pub(crate) fn new(key: String, size: u64, modified: UnixMillis) -> Self {
        let id = match key_kind(&key) {
            KeyKind::Data(id) => Some(id),
            _ => None,
        };
        Self {
            key,
            id,
            size,
            modified,
        }
    }
}

//! The breakdown of a store's bytes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Why bytes are in the store. Each byte belongs to exactly one category.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Category {
    /// Objects in the catalog.
    Live,
    /// Objects that a live composite links.
    CompositeParts,
    /// Destroyed objects, and the parts that are deleted with them.
    AwaitingDeletion,
    /// Objects that only an operator's hold keeps.
    Held,
    /// Destroyed objects that repeatedly failed to delete.
    Parked,
    /// Objects that were uploaded but not committed.
    Reserved,
    /// Data objects that are not in the catalog and that the cleaner will not delete, such as the trash.
    Orphaned,
    /// PicoMQ's write-ahead log, indexes and other per-node objects.
    WalAndIndex,
    /// Plugin modules and files.
    Aedile,
    /// Objects that are not known to belong to this cluster.
    Foreign,
    /// Deleted or overwritten objects in a versioned bucket.
    NoncurrentVersions,
    /// The parts of unfinished multipart uploads.
    IncompleteUploads,
}

/// A breakdown of the bytes in a store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Usage {
    /// When the scan began, in Unix milliseconds by the database clock.
    pub measured_at: i64,
    /// The bucket or directory.
    pub store: String,
    /// Whether everything was counted and classified.
    pub complete: bool,
    /// Why the breakdown is incomplete.
    pub problems: Vec<String>,
    /// Other findings.
    pub notes: Vec<String>,
    /// The sum of all known bytes.
    pub total_bytes: u64,
    /// The sum of all known objects, versions and uploads.
    pub total_objects: u64,
    /// The sum of the categories' reclaimable bytes.
    pub reclaimable_bytes: u64,
    /// The monthly cost of `total_bytes`, if a price was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monthly_cost: Option<f64>,
    /// The categories. Versions and uploads are omitted if the store cannot list them.
    pub categories: BTreeMap<Category, CategoryUsage>,
    /// The contents of `live` and `composite_parts`.
    pub live: LiveUsage,
    /// The part of `noncurrent_versions` that is write-ahead log objects.
    #[serde(default)]
    pub wal_version_bytes: u64,
    /// The part of `aedile` that is the archive of the metadata; unset if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupUsage>,
}

/// The size and age of the archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupUsage {
    /// The stored bytes.
    pub bytes: u64,
    /// When its newest file was written, in Unix milliseconds by the store's clock.
    pub written_at: i64,
}

/// The size of one category, and how to reclaim it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CategoryUsage {
    /// The stored bytes; unset if unknown.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub bytes: Option<u64>,
    /// The number of objects, versions or uploads; unset if unknown.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub objects: Option<u64>,
    /// Whether the figures are exact. Otherwise they are lower bounds.
    pub complete: bool,
    /// The bytes that `command` deletes, once any grace period has ended.
    pub reclaimable_bytes: u64,
    /// The command that reclaims them.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub command: Option<String>,
    /// What to know before running the command, or why there is none.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub note: Option<String>,
    /// The monthly cost of `bytes`, if a price was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monthly_cost: Option<f64>,
}

/// The contents of live objects and of their parts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LiveUsage {
    /// Data below its stream's start offset.
    pub trimmed: RangeUsage,
    /// Data of deleted streams.
    pub dead: RangeUsage,
    /// The number of streams with stored data.
    pub stream_count: u64,
    /// The largest streams, in descending order.
    pub streams: Vec<StreamUsage>,
}

/// The size of some ranges within objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RangeUsage {
    /// The stored bytes.
    pub bytes: u64,
    /// Whether an object's size had to be divided in proportion to offsets.
    pub estimated: bool,
}

/// The stored data of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StreamUsage {
    /// The stream id.
    pub id: u64,
    /// The name, which may contain any character. Partitions share their topic's name.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub name: Option<String>,
    /// The stored bytes, including trimmed ones.
    pub bytes: u64,
    /// The bytes below the start offset.
    pub trimmed_bytes: u64,
    /// Whether either size is an estimate.
    pub estimated: bool,
}

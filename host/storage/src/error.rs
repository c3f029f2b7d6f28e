//! Storage errors.

use std::path::PathBuf;

use thiserror::Error;

/// A store is unusable or a request to it failed.
#[derive(Debug, Error)]
pub enum StorageError {
    /// The storage URI is invalid. Correct the configuration.
    #[error("storage URI `{uri}`: {reason}")]
    BadUri {
        /// The URI, without its query.
        uri: String,
        /// Why the URI is invalid.
        reason: String,
    },
    /// An option of the store is out of its range. Correct the configuration.
    #[error("storage option {option}: {reason}")]
    BadOption {
        /// The option's name.
        option: &'static str,
        /// The expected values.
        reason: String,
    },
    /// The directory does not exist. It is never created.
    #[error(
        "storage directory {} does not exist; mount it, or correct --storage or --wal",
        path.display()
    )]
    MissingDirectory {
        /// The directory.
        path: PathBuf,
    },
    /// The path exists but is not a directory.
    #[error("storage path {} is not a directory; correct --storage or --wal", path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// The bucket does not exist. Correct the configuration.
    #[error(
        "bucket `{bucket}` does not exist at {endpoint}; correct the bucket, the region or the endpoint"
    )]
    MissingBucket {
        /// The bucket.
        bucket: String,
        /// The endpoint that was queried.
        endpoint: String,
    },
    /// Access was denied. Correct the credentials or permissions.
    #[error("{place} denied access: {reason}; check the credentials and their permissions")]
    Denied {
        /// The store.
        place: String,
        /// The store's error message.
        reason: String,
    },
    /// The store is throttling requests. Retry later.
    #[error("{place} is throttling requests: {reason}")]
    Throttled {
        /// The store.
        place: String,
        /// The store's error message.
        reason: String,
    },
    /// The store did not respond. Check the address and network, or retry later.
    #[error("{place} cannot be reached: {reason}")]
    Unreachable {
        /// The store.
        place: String,
        /// The connection error or timeout.
        reason: String,
    },
    /// The store returned another error or an unexpected response.
    #[error("{place}: {reason}")]
    Failed {
        /// The store.
        place: String,
        /// A description of the failure.
        reason: String,
    },
    /// The store does not offer the operation.
    #[error("{place}: {reason}")]
    Unsupported {
        /// The store.
        place: String,
        /// What is missing.
        reason: String,
    },
    /// The operation needs a bucket with versioning enabled.
    #[error("{place} does not have versioning enabled: {reason}")]
    Unversioned {
        /// The store.
        place: String,
        /// The kind of store, or its versioning status.
        reason: String,
    },
    /// The store or a gateway reported a temporary failure. Retry later.
    #[error("{place} is temporarily unavailable: {reason}")]
    Unavailable {
        /// The store.
        place: String,
        /// The store's error message.
        reason: String,
    },
}

impl StorageError {
    /// Whether the same request may succeed later without any change to the configuration.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Throttled { .. } | Self::Unreachable { .. } | Self::Unavailable { .. }
        )
    }
}

//! Incomplete multipart uploads and object versions: data that uses space in a bucket but
//! does not appear in its ordinary listing.

use std::num::NonZeroUsize;

use aedile_clock::UnixMillis;

use crate::s3::S3Store;
use crate::store::Backend;
use crate::{DeleteOutcome, Gate, KeyKind, StorageError, Store, key_kind, object_key};

/// Maximum pages read for one object. PicoMQ normally writes a key once.
const OBJECT_PAGES: usize = 100;

/// Selects a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeftoverKind {
    /// Incomplete multipart uploads.
    Upload,
    /// Object versions and delete markers, including the current ones.
    Version,
}

/// An upload, a version or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// The listing that contains it.
    pub kind: LeftoverKind,
    /// The key.
    pub key: String,
    /// The upload id or version id. It is `null` for a version written without versioning.
    pub id: String,
    /// When the upload began or the version was written, by the store's clock. For an upload
    /// whose start the store omits, it is when the first part was written; see also
    /// [`Leftover::is_dated`].
    pub created: UnixMillis,
    /// A version's size in bytes, otherwise 0. For an upload, use [`Store::upload_size`].
    pub size: u64,
    /// Whether this is the key's current version.
    pub current: bool,
    /// Whether this is a delete marker.
    pub delete_marker: bool,
}

impl Leftover {
    /// The time of an upload that cannot be dated, which keeps it from ever looking old.
    pub(crate) const UNDATED: UnixMillis = UnixMillis(i64::MAX);

    /// Whether [`Leftover::created`] is known.
    pub fn is_dated(&self) -> bool {
        self.created != Self::UNDATED
    }

    /// An upload, or an empty noncurrent version.
    pub fn new(kind: LeftoverKind, key: String, id: String, created: UnixMillis) -> Self {
        Self {
            kind,
            key,
            id,
            created,
            size: 0,
            current: false,
            delete_marker: false,
        }
    }
}

/// The position after which a listing continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListMarker {
    /// The last key listed.
    pub key: String,
    /// The last id listed; `None` skips the rest of the key. Some services end the listing
    /// early if this entry has been removed since.
    pub id: Option<String>,
}

/// One response of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftoverPage {
    /// The entries, in no particular order. Those of one key may span several pages.
    pub entries: Vec<Leftover>,
    /// Where the listing continues; `None` on the last page.
    pub next: Option<ListMarker>,
    /// The store's clock when it responded, in whole seconds, if it reported one.
    pub store_time: Option<UnixMillis>,
}

impl Store {
    /// The bucket, if it can have entries of this kind.
    pub(crate) fn bucket_with(&self, kind: LeftoverKind) -> Result<&S3Store, StorageError> {
        let what = match self.backend() {
            Backend::S3(store) if !store.is_express() => return Ok(store),
            Backend::S3(_) => "an S3 Express directory bucket",
            Backend::File(_) => "a local directory",
        };
        let place = self.place();
        Err(match kind {
            LeftoverKind::Upload => StorageError::Unsupported {
                place,
                reason: format!("multipart uploads cannot be listed in {what}"),
            },
            LeftoverKind::Version => StorageError::Unversioned {
                place,
                reason: format!("it is {what}"),
            },
        })
    }

    /// Checks that versioning is enabled. While it is suspended, each write reuses the
    /// version id `null`, so deleting a version by id could remove the current one.
    ///
    /// # Errors
    /// Fails with [`StorageError::Unversioned`], or if the setting cannot be read.
    pub async fn require_versioning(&self) -> Result<(), StorageError> {
        self.bucket_with(LeftoverKind::Version)?
            .require_versioning()
            .await
    }

    /// Whether versioning is enabled or suspended; `None` if the setting cannot be read.
    pub async fn may_have_versions(&self) -> Option<bool> {
        match self.bucket_with(LeftoverKind::Version) {
            Ok(bucket) => Some(!bucket.versioning_status().await.ok()?.is_empty()),
            Err(_) => Some(false),
        }
    }

    /// Lists one page of uploads or versions, for keys of every kind. Some services ignore
    /// `after` and `limit`, and return all uploads at once.
    ///
    /// # Errors
    /// Fails if the store has no such listing or the request fails.
    pub async fn leftovers(
        &self,
        kind: LeftoverKind,
        after: Option<&ListMarker>,
        limit: usize,
    ) -> Result<LeftoverPage, StorageError> {
        self.bucket_with(kind)?
            .leftovers(kind, "", after, limit)
            .await
    }

    /// Lists all uploads or versions of one data object.
    ///
    /// # Errors
    /// As for [`Store::leftovers`]. A partial listing is never returned.
    pub async fn leftovers_of(
        &self,
        kind: LeftoverKind,
        id: u64,
    ) -> Result<LeftoverPage, StorageError> {
        self.leftovers_at(kind, &object_key(id)).await
    }

    /// Like [`Store::leftovers_of`], for any key.
    ///
    /// # Errors
    /// As for [`Store::leftovers_of`].
    pub async fn leftovers_at(
        &self,
        kind: LeftoverKind,
        key: &str,
    ) -> Result<LeftoverPage, StorageError> {
        let bucket = self.bucket_with(kind)?;
        let key = key.to_owned();
        let mut entries = Vec::new();
        let mut after = None;
        for _ in 0..OBJECT_PAGES {
            let page = bucket
                .leftovers(kind, &key, after.as_ref(), usize::MAX)
                .await?;
            // The prefix also matches longer keys, which sort after this one.
            let passed = page.entries.iter().any(|entry| entry.key > key);
            entries.extend(page.entries.into_iter().filter(|entry| entry.key == key));
            after = if passed { None } else { page.next };
            if after.is_none() {
                return Ok(LeftoverPage {
                    entries,
                    next: None,
                    store_time: page.store_time,
                });
            }
        }
        Err(bucket.list_error(&format!(
            "the listing of {key} is longer than {OBJECT_PAGES} pages"
        )))
    }

    /// The total size of an upload's parts, in bytes. Needs `s3:ListMultipartUploadParts`.
    ///
    /// `None` if the upload is not in the bucket: it has ended since it was listed, or the service
    /// also lists other buckets' uploads, as some MinIO releases do.
    ///
    /// # Errors
    /// A request fails.
    pub async fn upload_size(&self, upload: &Leftover) -> Result<Option<u64>, StorageError> {
        let bucket = self.bucket_with(LeftoverKind::Upload)?;
        bucket.upload_size(upload).await
    }

    /// Waits until the rate limit that is shared with [`Store::delete`] allows requests, and
    /// returns how many calls of [`Store::remove_leftover`] may follow, from 1 to `wanted`.
    ///
    /// Waiting is a separate step so that the caller's safety checks can come after it.
    pub async fn admit_removals(&self, wanted: NonZeroUsize) -> usize {
        let limiter = self.limiter();
        let clock = self.clock();
        let options = self.options();
        while let Some(delay) = limiter.delay(clock.boot()) {
            clock.sleep(delay).await;
        }
        let count = limiter
            .chunk(wanted.get())
            .min(limiter.concurrency(options.single_concurrency));
        limiter.sent(clock.boot(), count);
        count
    }

    /// Aborts an upload or permanently deletes a noncurrent version, with one request.
    /// Refuses current versions, and keys of anything but data objects, the write-ahead log and
    /// Aedile's own files.
    pub async fn remove_leftover(&self, entry: &Leftover, gate: Gate<'_>) -> DeleteOutcome {
        // Without an id, the request would delete the object itself.
        let known = matches!(
            (key_kind(&entry.key), entry.kind),
            (KeyKind::Data(_), _) | (KeyKind::Wal | KeyKind::Module, LeftoverKind::Version)
        );
        if entry.id.is_empty() || entry.current || !known {
            return DeleteOutcome::Denied(
                "not an upload or a noncurrent version of a data object".to_owned(),
            );
        }
        let bucket = match self.bucket_with(entry.kind) {
            Ok(bucket) => bucket,
            Err(error) => return DeleteOutcome::Denied(error.to_string()),
        };
        let Some(limit) = gate().filter(|left| !left.is_zero()) else {
            return DeleteOutcome::NotSent;
        };
        let outcome = bucket.remove_leftover(entry, limit).await;
        let limiter = self.limiter();
        let clock = self.clock();
        let options = self.options();
        match outcome {
            DeleteOutcome::Throttled => limiter.throttled(clock.boot(), 1, 0),
            _ => limiter.succeeded(clock.boot(), 1, options.single_concurrency),
        }
        outcome
    }
}

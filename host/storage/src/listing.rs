//! A listing of the whole store, page by page.

use crate::store::{Backend, on_file};
use crate::{StorageError, Store, Stored};

/// The keys at which [`Listing::split`] divides a bucket. Data keys start with evenly
/// distributed hexadecimal digits.
const BOUNDARIES: [&str; 7] = [
    "1fffffff", "3fffffff", "5fffffff", "7fffffff", "9fffffff", "bfffffff", "dfffffff",
];

/// A position in a listing. The default starts before the first key.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    after: Option<String>,
    /// The greatest key to return.
    through: Option<&'static str>,
    complete: bool,
}

/// One page of a [`Listing`].
#[derive(Clone, Debug, Default)]
pub struct ListingPage {
    /// The objects, in the byte order of their keys.
    pub objects: Vec<Stored>,
    /// The entries of a local directory that were passed over.
    pub skipped: Vec<Skipped>,
}

/// An entry of a local directory that cannot be an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipped {
    /// A symbolic link.
    Link,
    /// A file of this size in bytes whose name is not UTF-8.
    File(u64),
    /// A directory whose name is not UTF-8.
    Directory,
    /// An unreadable file or directory whose path shows that it holds none of the cluster's data.
    Unreadable,
}

impl Listing {
    /// Whether the last page has been returned.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// Lists up to `limit` more keys. After a failure or cancellation, the next call
    /// requests the same page.
    ///
    /// # Errors
    /// A request fails, or the store lists its keys out of order.
    pub async fn next(&mut self, store: &Store, limit: usize) -> Result<ListingPage, StorageError> {
        let after = self.after.clone();
        let limit = limit.max(1);
        let mut page = match store.backend() {
            Backend::File(files) => {
                on_file(files, move |files| files.list("", after.as_deref(), limit)).await?
            }
            Backend::S3(bucket) => ListingPage {
                objects: bucket.list("", after.as_deref(), limit).await?,
                skipped: Vec::new(),
            },
        };
        // A service that ignores the position would cause a partial or endless listing.
        let mut last = self.after.as_deref();
        for Stored { key, .. } in &page.objects {
            if let Some(last) = last.replace(key).filter(|last| *last >= key.as_str()) {
                return Err(StorageError::Failed {
                    place: store.place(),
                    reason: format!("it lists its keys out of order: {key:?} after {last:?}"),
                });
            }
        }
        if let Some(through) = self.through {
            page.objects.retain(|stored| stored.key.as_str() <= through);
        }
        self.complete = page.objects.len() < limit;
        if let Some(last) = page.objects.last() {
            self.after = Some(last.key.clone());
        }
        Ok(page)
    }

    /// Divides the remaining keys among listings that can run concurrently. Directories and
    /// S3 Express buckets cannot seek to a key, so their listings stay whole.
    pub fn split(mut self, store: &Store) -> Vec<Self> {
        let mut parts = Vec::new();
        let seeks = matches!(store.backend(), Backend::S3(bucket) if !bucket.is_express());
        for boundary in BOUNDARIES {
            if seeks && self.through.is_none() && self.after.as_deref() < Some(boundary) {
                parts.push(Self {
                    after: self.after.replace(boundary.to_owned()),
                    through: Some(boundary),
                    complete: self.complete,
                });
            }
        }
        parts.push(self);
        parts
    }
}

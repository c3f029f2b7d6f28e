//! Ordered listings of an S3 Express directory bucket.
//!
//! Such a bucket lists in no order, has no `start-after`, and accepts only prefixes that
//! end in `/`. It is scanned whole, and the smallest keys are kept for the following pages.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::BootInstant;

use super::S3Store;
use crate::{StorageError, Stored};

/// Keys kept from one scan. Unit tests use few, so that they cover the next scan.
const KEPT: usize = if cfg!(test) { 10 } else { 250_000 };

/// How long the result of a scan is used.
const MAX_AGE: Duration = Duration::from_secs(600);

/// The smallest keys with `prefix` that follow `after`.
pub(super) struct Sorted {
    prefix: String,
    after: Option<String>,
    keys: BTreeMap<String, Stored>,
    /// Whether no key was dropped for lack of room.
    complete: bool,
    scanned: BootInstant,
}

impl S3Store {
    pub(super) async fn list_unordered(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Stored>, StorageError> {
        let continued = self.sorted().take().filter(|sorted| {
            (sorted.prefix.as_str(), sorted.after.as_deref()) == (prefix, after)
                && (sorted.complete || sorted.keys.len() >= limit)
                && self.clock.boot().since(sorted.scanned) < MAX_AGE
        });
        let mut sorted = match continued {
            Some(sorted) => sorted,
            None => self.sort(prefix, after, limit.max(KEPT)).await?,
        };
        let smallest = std::iter::from_fn(|| sorted.keys.pop_first());
        let page: Vec<Stored> = smallest.take(limit).map(|(_, stored)| stored).collect();
        if let Some(last) = page.last()
            && page.len() == limit
        {
            sorted.after = Some(last.key.clone());
            *self.sorted() = Some(sorted);
        }
        Ok(page)
    }

    async fn sort(
        &self,
        prefix: &str,
        after: Option<&str>,
        room: usize,
    ) -> Result<Sorted, StorageError> {
        let directory = prefix.trim_end_matches(|c| c != '/');
        let mut keys = BTreeMap::new();
        let mut complete = true;
        self.scan(directory, None, usize::MAX, |page| {
            for stored in page {
                if stored.key.starts_with(prefix) && Some(stored.key.as_str()) > after {
                    keys.insert(stored.key.clone(), stored);
                }
                if keys.len() > room {
                    keys.pop_last();
                    complete = false;
                }
            }
        })
        .await?;
        Ok(Sorted {
            prefix: prefix.to_owned(),
            after: after.map(str::to_owned),
            keys,
            complete,
            scanned: self.clock.boot(),
        })
    }

    fn sorted(&self) -> MutexGuard<'_, Option<Sorted>> {
        self.sorted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

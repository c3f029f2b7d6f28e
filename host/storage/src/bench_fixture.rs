//! Fixture objects for storage benchmarks.

use std::ops::RangeInclusive;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};

use crate::store::{Backend, on_file};
use crate::{StorageError, Store, object_key};

/// The ids reserved for benchmark objects. Catalog ids count up from 0 and never reach this
/// range, so it contains no live object. The orphan sweep ignores ids that the catalog has
/// not allocated.
pub const TRIAL_IDS: RangeInclusive<u64> = u64::MAX - (1 << 20)..=u64::MAX - 1;

/// The content of a benchmark object. It must be longer than a footer.
const BYTES: &[u8] = b"An object that `aedile bench storage` wrote. It is of no use to anybody.";

/// Maximum concurrent writes.
const WRITE_CONCURRENCY: usize = 16;

impl Store {
    /// Writes small objects at the first `count` [`TRIAL_IDS`]. The caller must delete
    /// them.
    ///
    /// # Errors
    /// Fails if a storage request fails. Some objects may already have been written.
    pub async fn put_trial(&self, count: usize) -> Result<Vec<u64>, StorageError> {
        // The previous run's directories may still be queued for removal.
        self.settle().await;
        futures_util::stream::iter(TRIAL_IDS.take(count))
            .map(|id| async move {
                let key = object_key(id);
                match self.backend() {
                    Backend::File(store) => {
                        let temp_key = format!("{key}.new");
                        on_file(store, move |store| store.put_key(&key, &temp_key, BYTES)).await?;
                    }
                    Backend::S3(store) => store.put_key(&key, Bytes::from_static(BYTES)).await?,
                }
                Ok(id)
            })
            .buffered(WRITE_CONCURRENCY)
            .try_collect()
            .await
    }
}

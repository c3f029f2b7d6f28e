//! The operations on a store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use bytes::Bytes;
use futures_util::StreamExt as _;
use object_store::GetRange;

use crate::delete::{DeleteCheck, DeleteContext, Unchecked};
use crate::dir_cleanup::{self, Pause};
use crate::file::FileStore;
use crate::format::composite::{self, FOOTER, Footer, PREFIX};
use crate::limiter::AdaptiveLimiter;
use crate::plugin_files::{ARCHIVE_PREFIX, FILES_PREFIX};
use crate::s3::S3Store;
use crate::uri::Target;
use crate::{
    Composite, DeleteAccess, DeleteOutcome, Location, StorageError, StorageUri, StoreOptions,
    StoreProbe, StoreReport, StoreTraits, Stored,
};

/// How long a batch of reads continues without any successful response.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(5);

/// Called before every delete request. Returns the request's time limit, or `None` to stop
/// sending.
pub type Gate<'a> = &'a (dyn Fn() -> Option<Duration> + Send + Sync);

/// The kinds of store.
#[derive(Debug)]
pub(crate) enum Backend {
    File(Arc<FileStore>),
    S3(Arc<S3Store>),
}

/// A handle to a directory or S3 bucket. Clones share all state.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    uri: StorageUri,
    backend: Backend,
    options: StoreOptions,
    clock: SharedClock,
    limiter: AdaptiveLimiter,
}

impl Store {
    pub(crate) fn backend(&self) -> &Backend {
        &self.inner.backend
    }

    /// The rate limiter of all deletes, with the clock and options that it works from.
    pub(crate) fn limiter(&self) -> &AdaptiveLimiter {
        &self.inner.limiter
    }

    /// The store's source of time.
    pub fn clock(&self) -> &SharedClock {
        &self.inner.clock
    }

    pub(crate) fn options(&self) -> &StoreOptions {
        &self.inner.options
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store")
            .field(&format_args!("{}", self.inner.uri))
            .finish()
    }
}

impl Store {
    /// Opens the store without writing anything or sending S3 requests. Use
    /// [`Store::check`] to test access.
    ///
    /// # Errors
    /// Fails if an option is invalid or a `file://` root is not an existing directory.
    pub fn open(
        uri: &StorageUri,
        options: StoreOptions,
        clock: SharedClock,
    ) -> Result<Self, StorageError> {
        options.validate()?;
        #[cfg(feature = "simulation")]
        let options = crate::simulation::routed(options);
        let limiter = AdaptiveLimiter::new(options.keys_per_second);
        let backend = match uri.place() {
            Target::File(path) => Backend::File(Arc::new(FileStore::open(path)?)),
            Target::S3(location) => {
                let store = S3Store::open(uri, location, &options, Arc::clone(&clock))?;
                Backend::S3(Arc::new(store))
            }
        };
        Ok(Self {
            inner: Arc::new(Inner {
                uri: uri.clone(),
                backend,
                options,
                clock,
                limiter,
            }),
        })
    }

    /// The directory that has replaced this store's own, as after a mount; `None` if there is
    /// none. Every operation on this store fails until [`Store::adopt`] accepts it.
    ///
    /// # Errors
    /// Fails if the path is not a directory.
    pub async fn replacement(&self) -> Result<Option<Self>, StorageError> {
        let Backend::File(store) = self.backend() else {
            return Ok(None);
        };
        let replacement = on_file(store, FileStore::replacement).await?;
        Ok(replacement.map(|directory| Self {
            inner: Arc::new(Inner {
                uri: self.inner.uri.clone(),
                backend: Backend::File(Arc::new(directory)),
                options: self.inner.options.clone(),
                clock: self.inner.clock.clone(),
                limiter: AdaptiveLimiter::new(self.inner.options.keys_per_second),
            }),
        }))
    }

    /// Switches this store and its clones to its [`Store::replacement`]. Verify that one
    /// first: pending deletes go there at once.
    pub fn adopt(&self, replacement: &Self) {
        if let (Backend::File(own), Backend::File(new)) = (self.backend(), replacement.backend()) {
            own.adopt(new);
        }
    }

    /// The store's URI.
    pub fn uri(&self) -> &StorageUri {
        &self.inner.uri
    }

    /// The store as errors name it.
    pub fn place(&self) -> String {
        format!("{:#}", self.inner.uri)
    }

    /// The properties observed since the store was opened.
    pub fn traits(&self) -> StoreTraits {
        let (bulk_delete, versioned) = match &self.inner.backend {
            Backend::File(_) => (false, false),
            Backend::S3(store) => (!store.bulk_unsupported(), store.versioned()),
        };
        StoreTraits {
            bulk_delete,
            versioned,
            pace: self.inner.limiter.share(),
            keys_per_second: self.inner.limiter.keys_per_second(),
        }
    }

    /// Operator-facing notes on the store's observed limitations, one sentence each.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        let Backend::S3(store) = &self.inner.backend else {
            return notes;
        };
        if store.versioned() {
            notes.push(
                "the bucket keeps versions: deletes free no space. Recovery needs recent \
                 versions; `aedile usage` shows how to purge old ones"
                    .to_owned(),
            );
        }
        if store.bulk_unsupported() {
            notes.push(
                "the service does not support bulk deletes; deleting individually".to_owned(),
            );
        }
        if let Some(found) = self.inner.limiter.estimate() {
            notes.push(format!(
                "the service is throttling; deletes are limited to {found:.0} objects per second"
            ));
        }
        notes
    }

    /// Checks that the store is usable, without writing to it.
    ///
    /// # Errors
    /// Fails if the store is missing, unreachable, throttling or denies access.
    pub async fn check(&self) -> Result<StoreReport, StorageError> {
        match &self.inner.backend {
            Backend::File(store) => {
                let location = Location::Directory(store.path().to_path_buf());
                let empty = on_file(store, FileStore::check).await?;
                Ok(StoreReport {
                    location,
                    clock_offset_ms: None,
                    empty,
                })
            }
            Backend::S3(store) => {
                let before = self.inner.clock.unix();
                let (empty, date) = store.check().await?;
                let after = self.inner.clock.unix();
                let middle = before.0 + (after.0 - before.0) / 2;
                Ok(StoreReport {
                    location: Location::Bucket {
                        bucket: store.bucket().to_owned(),
                        endpoint: store.endpoint().to_owned(),
                    },
                    clock_offset_ms: date.map(|date| date - middle),
                    empty,
                })
            }
        }
    }

    /// Probes the bucket's capabilities. Returns `None` for a directory. A denied probe
    /// yields an unknown result instead of an error.
    ///
    /// This reads bucket settings and sends a bulk delete for one reserved, nonexistent
    /// key.
    pub async fn probe(&self) -> Option<StoreProbe> {
        match &self.inner.backend {
            Backend::File(_) => None,
            Backend::S3(store) => Some(store.probe().await),
        }
    }

    /// Whether a delete is known to free space: `false` if the bucket's versioning is enabled or
    /// suspended. If that setting cannot be read, the responses to earlier deletes decide. It is
    /// cached for a minute.
    pub async fn deletes_free_space(&self) -> bool {
        match &self.inner.backend {
            Backend::File(_) => true,
            Backend::S3(store) => store.deletes_free_space().await,
        }
    }

    /// Like [`Store::probe`], and also finds out whether data objects may be deleted.
    ///
    /// This has no side effects. It deletes only keys that cannot exist, and only from a
    /// bucket known to be unversioned, where that leaves no delete marker.
    pub async fn preflight(&self) -> (Option<StoreProbe>, DeleteAccess) {
        match &self.inner.backend {
            Backend::File(store) => {
                let access = on_file(store, FileStore::delete_access).await;
                (
                    None,
                    access.unwrap_or_else(|error| DeleteAccess::Unverified(error.to_string())),
                )
            }
            Backend::S3(store) => {
                let (probe, access) = store.preflight().await;
                (Some(probe), access)
            }
        }
    }

    /// Deletes the objects and returns one outcome per id, in input order.
    ///
    /// `gate` is called before every request. All requests have finished when this returns.
    ///
    /// # Cancellation
    /// Await the future to completion. Dropping it stops new requests, but a blocking
    /// worker finishes the delete it has started.
    pub async fn delete(&self, ids: &[u64], gate: Gate<'_>) -> Vec<(u64, DeleteOutcome)> {
        self.delete_checked(ids, gate, &mut Unchecked).await
    }

    /// Like [`Store::delete`], but `check` must approve each request just before the gate is
    /// called. The result omits objects that it withdrew or that were waiting when it ended
    /// the call.
    pub async fn delete_checked(
        &self,
        ids: &[u64],
        gate: Gate<'_>,
        check: &mut dyn DeleteCheck,
    ) -> Vec<(u64, DeleteOutcome)> {
        let inner = &*self.inner;
        let _pause = match &inner.backend {
            Backend::File(store) => Some(Pause::new(store)),
            Backend::S3(_) => None,
        };
        inner.limiter.begin();
        let deleting = DeleteContext {
            backend: &inner.backend,
            options: &inner.options,
            clock: &inner.clock,
            limiter: &inner.limiter,
            gate,
        };
        deleting.run(ids, check).await
    }

    /// Waits for the background removal of empty directories. If the future is dropped,
    /// removal continues until [`Store::leave`] is called.
    pub async fn settle(&self) {
        if let Backend::File(store) = &self.inner.backend {
            dir_cleanup::settle(store).await;
        }
    }

    /// Abandons the work that [`Store::settle`] waits for, so that the process can exit.
    /// Returns the number of objects whose directories remain.
    pub fn leave(&self) -> usize {
        match &self.inner.backend {
            Backend::File(store) => store.dir_cleanup().leave(),
            Backend::S3(_) => 0,
        }
    }

    /// Returns an object's metadata, or `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn head(&self, id: u64) -> Result<Option<Stored>, StorageError> {
        match &self.inner.backend {
            Backend::File(store) => on_file(store, move |store| store.head(id)).await,
            Backend::S3(store) => store.head(id).await,
        }
    }

    /// Runs [`Store::head`] for each id, `concurrency` at a time. Results are in input
    /// order.
    pub async fn head_many(
        &self,
        ids: &[u64],
        concurrency: usize,
    ) -> Vec<(u64, Result<Option<Stored>, StorageError>)> {
        self.many(ids, concurrency, |id| self.head(id)).await
    }

    /// Reads up to `length` bytes at `offset`. Returns `None` if the object does not exist.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn read(
        &self,
        id: u64,
        offset: u64,
        length: u32,
    ) -> Result<Option<Bytes>, StorageError> {
        let read = self.range(id, offset, u64::from(length)).await?;
        Ok(read.map(|(bytes, _)| bytes))
    }

    async fn range(
        &self,
        id: u64,
        offset: u64,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        match &self.inner.backend {
            Backend::File(store) => {
                on_file(store, move |store| store.read(id, Some(offset), length)).await
            }
            // S3 has no empty range.
            Backend::S3(store) if length == 0 => {
                let found = store.head(id).await?;
                Ok(found.map(|stored| (Bytes::new(), stored.size)))
            }
            Backend::S3(store) => {
                let range = GetRange::Bounded(offset..offset.saturating_add(length));
                store.read(id, range, length).await
            }
        }
    }

    /// The last bytes of an object, and its size.
    pub(crate) async fn tail(
        &self,
        id: u64,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        match &self.inner.backend {
            Backend::File(store) => on_file(store, move |store| store.read(id, None, length)).await,
            Backend::S3(store) => store.read(id, GetRange::Suffix(length), length).await,
        }
    }

    /// Lists up to `limit` keys that start with `prefix` and follow `after`, in byte order.
    /// Fewer than `limit` results means that the listing is complete. Symbolic links are
    /// not followed.
    ///
    /// # Errors
    /// Fails if any storage request fails. A partial listing is never returned.
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Stored>, StorageError> {
        match &self.inner.backend {
            Backend::File(store) => {
                let prefix = prefix.to_owned();
                let after = after.map(str::to_owned);
                on_file(store, move |store| {
                    Ok(store.list(&prefix, after.as_deref(), limit)?.objects)
                })
                .await
            }
            Backend::S3(store) => store.list(prefix, after, limit).await,
        }
    }

    /// Up to `limit` keys in the store's own order. Unlike [`Store::list`], this never scans
    /// a whole S3 Express bucket. Plugins' files and the archive are omitted: they can be written to
    /// the wrong store too, so they say nothing about its identity.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn sample(&self, limit: usize) -> Result<Vec<Stored>, StorageError> {
        let is_file = |stored: &Stored| {
            [ARCHIVE_PREFIX, FILES_PREFIX]
                .iter()
                .any(|prefix| stored.key.starts_with(prefix))
        };
        let mut found = Vec::new();
        let ordered = match self.backend() {
            Backend::File(_) => {
                found = self.list("", None, limit).await?;
                true
            }
            Backend::S3(store) => {
                store
                    .scan("", None, limit, |page| found.extend(page))
                    .await?;
                !store.is_unordered()
            }
        };
        let cut_short = ordered && found.last().is_some_and(is_file);
        found.retain(|stored| !is_file(stored));
        if cut_short {
            // This sorts after the archive and after every plugin name.
            let after = format!("{FILES_PREFIX}~");
            found.extend(self.list("", Some(&after), limit - found.len()).await?);
        }
        Ok(found)
    }

    /// Determines whether an object is a composite and reads its links. A PicoMQ data
    /// object needs one range read; a composite or an unrecognised footer needs a second.
    ///
    /// # Errors
    /// Fails if a storage request fails.
    pub async fn links(&self, id: u64) -> Result<Composite, StorageError> {
        let Some((tail, size)) = self.tail(id, FOOTER).await? else {
            return Ok(Composite::Absent);
        };
        let max_bytes = self.inner.options.link_list_bytes;
        let length = match composite::footer(&tail, size, max_bytes) {
            Footer::Plain => return Ok(Composite::Plain),
            Footer::Unknown => {
                let head = if tail.len() as u64 == size {
                    tail
                } else {
                    let Some((head, _)) = self.range(id, 0, PREFIX).await? else {
                        return Ok(Composite::Absent);
                    };
                    head
                };
                let cut = composite::detect_truncation(&head, size, max_bytes);
                return Ok(cut.map_or(Composite::Plain, Composite::Unreadable));
            }
            Footer::Bad(reason) => return Ok(Composite::Unreadable(reason)),
            Footer::LinkList(length) => length,
        };
        match self.range(id, 0, length).await? {
            None => Ok(Composite::Absent),
            Some((_, now)) if now != size => Ok(Composite::Unreadable(format!(
                "the object changed from {size} to {now} bytes while it was being read"
            ))),
            Some((list, _)) => Ok(composite::links(&list, length)),
        }
    }

    /// Runs [`Store::links`] for each id, `concurrency` at a time. Results are in input
    /// order.
    pub async fn links_many(
        &self,
        ids: &[u64],
        concurrency: usize,
    ) -> Vec<(u64, Result<Composite, StorageError>)> {
        self.many(ids, concurrency, |id| self.links(id)).await
    }

    /// Runs `ask` for each id, `concurrency` at a time, and returns results in input order.
    /// If nothing has succeeded after [`UNRESPONSIVE_AFTER`], the remaining ids fail immediately.
    pub(crate) async fn many<T, F: Future<Output = Result<T, StorageError>>>(
        &self,
        ids: &[u64],
        concurrency: usize,
        ask: impl Fn(u64) -> F,
    ) -> Vec<(u64, Result<T, StorageError>)> {
        let began = self.inner.clock.boot();
        let mut answers = futures_util::stream::iter(ids.iter().copied())
            .map(ask)
            .buffered(concurrency.max(1));
        let mut found = Vec::with_capacity(ids.len());
        let mut answered = false;
        for &id in ids {
            let silent = !answered && self.inner.clock.boot().since(began) >= UNRESPONSIVE_AFTER;
            let answer = if silent { None } else { answers.next().await };
            let answer = answer.unwrap_or_else(|| {
                Err(StorageError::Failed {
                    place: self.place(),
                    reason: "skipped because all earlier requests in the batch failed".to_owned(),
                })
            });
            answered |= answer.is_ok();
            found.push((id, answer));
        }
        found
    }
}

/// Runs a filesystem operation on a blocking worker.
pub(crate) async fn on_file<T: Send + 'static>(
    store: &Arc<FileStore>,
    work: impl FnOnce(&FileStore) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    let worker = Arc::clone(store);
    let joined = tokio::task::spawn_blocking(move || work(&worker)).await;
    joined.unwrap_or_else(|error| {
        Err(StorageError::Failed {
            place: format!("directory {}", store.path().display()),
            reason: format!("the filesystem worker failed: {error}"),
        })
    })
}

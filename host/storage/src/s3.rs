//! The S3 backend.

mod addressing;
mod leftovers;
mod list;
mod plugin_files;
mod probe;
mod signed;
mod unordered;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use aedile_clock::{Elapsed, SharedClock, UnixMillis};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStore as _, ObjectStoreExt as _};

pub(crate) use self::plugin_files::FileWrite;
use crate::clients::Routes;
use crate::delete::DeleteResult;
use crate::response::{ErrorResponse, KeyResult, line};
use crate::wire::{Record, Response, recorded};
use crate::{
    DeleteOutcome, S3Location, StorageError, StorageUri, StoreOptions, Stored, object_key,
};

/// Maximum keys per listing page and per bulk delete.
const PAGE: usize = 1000;

/// The batch size to try when a service rejects a larger batch as malformed, before
/// concluding that it does not support bulk deletes.
const SMALL_BULK: usize = 100;

/// Consecutive failed bulk deletes after which single deletes are tried, whatever the error.
const BULK_FAILURES: usize = 3;

/// A bucket and the observed capabilities of its service.
pub(crate) struct S3Store {
    location: S3Location,
    routes: Routes,
    /// Whether the fallback route is the one that reaches the bucket, once that is known.
    use_fallback: OnceLock<bool>,
    /// The unread rest of the last listing of a directory bucket.
    sorted: Mutex<Option<unordered::Sorted>>,
    /// Bulk deletes that have failed since the last one that worked.
    bulk_failures: AtomicUsize,
    /// Whether the latest single delete since then worked.
    single_works: AtomicBool,
    request_timeout: Duration,
    read_retries: usize,
    clock: SharedClock,
    /// The service has no bulk delete.
    bulk_unsupported: AtomicBool,
    /// Maximum keys that the service accepts in a bulk delete.
    bulk_limit: AtomicUsize,
    /// Whether the bucket is known to be versioned.
    versioned: AtomicBool,
    /// Whether a delete has been answered. Without a delete marker, that shows it freed space.
    has_deleted: AtomicBool,
    /// The bucket's versioning setting, and when it was last requested.
    last_versioning: Mutex<Option<(crate::Versioning, aedile_clock::BootInstant)>>,
}

impl fmt::Debug for S3Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Store")
            .field("location", &self.location)
            .finish_non_exhaustive()
    }
}

impl S3Store {
    pub(crate) fn open(
        uri: &StorageUri,
        location: &S3Location,
        options: &StoreOptions,
        clock: SharedClock,
    ) -> Result<Self, StorageError> {
        Ok(Self {
            location: location.clone(),
            routes: Routes::build(uri, location, options, &clock)?,
            use_fallback: OnceLock::new(),
            sorted: Mutex::new(None),
            bulk_failures: AtomicUsize::new(0),
            single_works: AtomicBool::new(false),
            request_timeout: options.request_timeout,
            read_retries: options.read_retries,
            clock,
            bulk_unsupported: AtomicBool::new(false),
            bulk_limit: AtomicUsize::new(PAGE),
            versioned: AtomicBool::new(false),
            has_deleted: AtomicBool::new(false),
            last_versioning: Mutex::default(),
        })
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.routes.endpoint
    }

    pub(crate) fn bucket(&self) -> &str {
        &self.location.bucket
    }

    /// Whether the bucket lists its keys in no particular order.
    pub(crate) fn is_unordered(&self) -> bool {
        self.routes.express
    }

    pub(crate) fn bulk_unsupported(&self) -> bool {
        self.bulk_unsupported.load(Ordering::Relaxed)
    }

    pub(crate) fn bulk_limit(&self) -> usize {
        self.bulk_limit.load(Ordering::Relaxed)
    }

    pub(crate) fn versioned(&self) -> bool {
        self.versioned.load(Ordering::Relaxed)
    }

    /// Delete these objects with one request.
    pub(crate) async fn delete_chunk(
        &self,
        ids: &[u64],
        limit: Duration,
    ) -> Vec<(u64, DeleteResult)> {
        let all = |verdict: &DeleteResult| ids.iter().map(|id| (*id, verdict.clone())).collect();
        let (clients, limit) = match self.clients_within(limit).await {
            Ok(found) => found,
            Err(reason) => return all(&retry(reason)),
        };
        let keys: Vec<String> = ids.iter().map(|id| object_key(*id)).collect();
        let paths: Vec<_> = keys.iter().map(|key| Ok(exact_path(key))).collect();
        let requests = clients
            .bulk
            .delete_stream(futures_util::stream::iter(paths).boxed())
            .collect::<Vec<_>>();
        let (results, record) = recorded(self.clock.timeout(limit, requests)).await;
        let results = match results {
            Ok(results) => results,
            Err(elapsed) => return all(&retry(elapsed.to_string())),
        };
        self.learn(&record);
        let answer = match &record.response {
            Some(Response::Bulk(answer)) => answer,
            Some(Response::Refused(refusal)) => {
                return match self.chunk_refused(refusal, ids.len()) {
                    DeleteResult::Done(DeleteOutcome::Retry(reason))
                        if !refusal.no_bucket() && !refusal.wrong_endpoint() =>
                    {
                        self.chunk_failed(ids, &reason)
                    }
                    verdict => all(&verdict),
                };
            }
            Some(Response::Malformed(reason)) => {
                tracing::warn!(bucket = self.bucket(), %reason, "invalid bulk delete response; deleting objects individually");
                return all(&DeleteResult::RetrySingle);
            }
            Some(Response::Failed { text, .. }) => {
                return all(&retry(text.clone()));
            }
            Some(Response::Success | Response::Page(_)) | None => {
                let error = results.into_iter().find_map(Result::err);
                let text = error.map_or_else(|| "no response".into(), |error| error.to_string());
                return all(&retry(line(&text)));
            }
        };
        self.bulk_failures.store(0, Ordering::Relaxed);
        self.single_works.store(false, Ordering::Relaxed);
        let key_results = answer.of(keys.iter().map(String::as_str));
        ids.iter()
            .zip(key_results)
            .map(|(id, key_results)| {
                let verdict = match key_results {
                    KeyResult::Deleted => DeleteResult::Done(DeleteOutcome::Deleted),
                    KeyResult::Refused(refusal) => DeleteResult::Done(refusal.outcome()),
                    KeyResult::Unreported => DeleteResult::RetrySingle,
                };
                (*id, verdict)
            })
            .collect()
    }

    /// Maps the error of a whole bulk request to a verdict for each of its objects.
    fn chunk_refused(&self, refusal: &ErrorResponse, keys: usize) -> DeleteResult {
        if refusal.malformed() && keys > SMALL_BULK {
            if self.bulk_limit.fetch_min(SMALL_BULK, Ordering::Relaxed) > SMALL_BULK {
                tracing::warn!(
                    bucket = self.bucket(),
                    answer = %refusal.text(),
                    "the service rejected a bulk delete of {keys} keys; trying {SMALL_BULK} at \
                     a time"
                );
            }
            return DeleteResult::RetrySmaller;
        }
        if refusal.bulk_unsupported() {
            self.disable_bulk(refusal);
            return DeleteResult::RetrySingle;
        }
        let rejected = (400..500).contains(&refusal.status)
            && !matches!(refusal.status, 404 | 408 | 410)
            && !refusal.throttled()
            && !refusal.wrong_endpoint();
        if (rejected || refusal.denied()) && !refusal.is_auth_error() && !refusal.no_bucket() {
            // The cause may be one of the objects, or the form of the request.
            return DeleteResult::RetrySingle;
        }
        DeleteResult::Done(match refusal.outcome() {
            // `NoSuchKey` for a whole request does not prove that any object is absent.
            DeleteOutcome::Absent => DeleteOutcome::Retry(refusal.text()),
            outcome => outcome,
        })
    }

    /// Handle an error that may be an outage or the service's way of refusing bulk deletes.
    /// One single delete tells them apart without flooding a service that is down.
    fn chunk_failed(&self, ids: &[u64], reason: &str) -> Vec<(u64, DeleteResult)> {
        let singles = if self.bulk_failures.fetch_add(1, Ordering::Relaxed) < BULK_FAILURES {
            0
        } else if self.single_works.load(Ordering::Relaxed) {
            ids.len()
        } else {
            1
        };
        let verdicts = std::iter::repeat_n(DeleteResult::RetrySingle, singles)
            .chain(std::iter::repeat(retry(reason.to_owned())));
        ids.iter().copied().zip(verdicts).collect()
    }

    /// Delete one object with a request of its own.
    pub(crate) async fn delete_one(&self, id: u64, limit: Duration) -> DeleteOutcome {
        let (clients, limit) = match self.clients_within(limit).await {
            Ok(found) => found,
            Err(reason) => return DeleteOutcome::Retry(reason),
        };
        let path = Path::from(object_key(id));
        let request = clients
            .single
            .delete_stream(futures_util::stream::iter([Ok(path)]).boxed())
            .collect::<Vec<_>>();
        let (results, record) = recorded(self.clock.timeout(limit, request)).await;
        let results = match results {
            Ok(results) => results,
            Err(elapsed) => return DeleteOutcome::Retry(elapsed.to_string()),
        };
        self.learn(&record);
        let worked = matches!(record.response, Some(Response::Success));
        self.single_works.store(worked, Ordering::Relaxed);
        match record.response {
            Some(Response::Success) => DeleteOutcome::Deleted,
            Some(Response::Refused(refusal)) => refusal.outcome(),
            Some(Response::Failed { text, .. } | Response::Malformed(text)) => {
                DeleteOutcome::Retry(text)
            }
            Some(Response::Bulk(_) | Response::Page(_)) | None => {
                let error = results.into_iter().find_map(Result::err);
                let text = error.map_or_else(|| "no response".into(), |error| error.to_string());
                DeleteOutcome::Retry(line(&text))
            }
        }
    }

    /// Switches to single-object deletes, logging the first time.
    fn disable_bulk(&self, refusal: &ErrorResponse) {
        if !self.bulk_unsupported.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                bucket = self.bucket(),
                answer = %refusal.text(),
                "the service does not support bulk deletes; switching to single-object deletes"
            );
        }
    }

    fn learn(&self, record: &Record) {
        if record.delete_marker {
            self.mark_versioned();
        } else if matches!(record.response, Some(Response::Success | Response::Bulk(_))) {
            self.has_deleted.store(true, Ordering::Relaxed);
        }
    }

    /// Records that the bucket is versioned, logging the first time.
    fn mark_versioned(&self) {
        if !self.versioned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                bucket = self.bucket(),
                "the bucket keeps versions: deletes free no space. Recovery needs recent \
                 versions; `aedile usage` shows how to purge old ones"
            );
        }
    }

    pub(crate) async fn head(&self, id: u64) -> Result<Option<Stored>, StorageError> {
        self.head_key(&object_key(id)).await
    }

    /// Returns the metadata of the object at `key`.
    pub(crate) async fn head_key(&self, key: &str) -> Result<Option<Stored>, StorageError> {
        let clients = self.clients().await?;
        let path = exact_path(key);
        match self.request(clients.reader.head(&path)).await {
            Ok((meta, _)) => Ok(Some(stored(meta))),
            // A HEAD response has no body, and so no error code to check.
            Err((_, Some(refusal))) if refusal.status == 404 && !refusal.no_bucket() => Ok(None),
            Err((error, _)) => Err(error),
        }
    }

    /// Returns a byte range and the object's size, or `None` if the object does not exist.
    pub(crate) async fn read(
        &self,
        id: u64,
        range: GetRange,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        self.read_key(&object_key(id), range, length).await
    }

    /// [`S3Store::read`] of any key.
    pub(crate) async fn read_key(
        &self,
        key: &str,
        range: GetRange,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        self.read_version(key, None, range, length).await
    }

    /// Like [`Self::read_key`], from the given version instead of the current one.
    pub(crate) async fn read_version(
        &self,
        key: &str,
        version: Option<String>,
        range: GetRange,
        length: u64,
    ) -> Result<Option<(Bytes, u64)>, StorageError> {
        let clients = self.clients().await?;
        let path = exact_path(key);
        let request = async {
            let options = GetOptions::new()
                .with_range(Some(range))
                .with_version(version);
            let found = clients.reader.get_opts(&path, options).await?;
            let size = found.meta.size;
            let mut stream = found.into_stream();
            let mut bytes = BytesMut::new();
            while let Some(part) = stream.next().await {
                let part = part?;
                let left = length.saturating_sub(bytes.len() as u64);
                let take = usize::try_from(left).map_or(part.len(), |left| left.min(part.len()));
                bytes.extend_from_slice(&part[..take]);
                if take < part.len() {
                    break;
                }
            }
            Ok((bytes.freeze(), size))
        };
        match self
            .request_within(self.transfer_limit(length), request)
            .await
        {
            Ok((read, _)) => Ok(Some(read)),
            Err((_, Some(refusal))) if refusal.no_key() => Ok(None),
            // The range starts past the end of the object.
            Err((_, Some(refusal))) if refusal.status == 416 => {
                let found = self.head_key(key).await?;
                Ok(found.map(|stored| (Bytes::new(), stored.size)))
            }
            Err((error, _)) => Err(error),
        }
    }

    /// Write a whole object.
    pub(crate) async fn put_key(&self, key: &str, bytes: Bytes) -> Result<(), StorageError> {
        let clients = self.clients().await?;
        let path = Path::from(key);
        let limit = self.transfer_limit(bytes.len() as u64);
        let request = clients.reader.put(&path, bytes.into());
        match self.request_within(limit, request).await {
            Ok(_) => Ok(()),
            Err((error, _)) => Err(error),
        }
    }

    /// The request timeout, plus the time that `bytes` take over a slow link.
    fn transfer_limit(&self, bytes: u64) -> Duration {
        const BYTES_PER_SECOND: u64 = 128 << 10;
        let transfer = Duration::from_secs(bytes / BYTES_PER_SECOND);
        self.request_timeout
            .saturating_add(transfer.min(crate::clients::TRANSFER_TIMEOUT))
    }

    /// Runs a request under the request timeout. A failure includes the service's error
    /// response, if there was one.
    async fn request<T>(
        &self,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<(T, Record), (StorageError, Option<ErrorResponse>)> {
        self.request_within(self.request_timeout, request).await
    }

    async fn request_within<T>(
        &self,
        limit: Duration,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<(T, Record), (StorageError, Option<ErrorResponse>)> {
        let (result, record) = recorded(self.clock.timeout(limit, request)).await;
        match result {
            Ok(Ok(value)) => Ok((value, record)),
            Ok(Err(error)) => Err(self.failed(&error, record)),
            Err(elapsed) => Err((self.timed_out(elapsed), None)),
        }
    }

    fn failed(
        &self,
        error: &object_store::Error,
        record: Record,
    ) -> (StorageError, Option<ErrorResponse>) {
        let place = self.place();
        match record.response {
            Some(Response::Refused(refusal)) => {
                let reason = refusal.text();
                let error = if refusal.no_bucket() {
                    self.no_bucket()
                } else if refusal.throttled() {
                    StorageError::Throttled { place, reason }
                } else if refusal.is_temporary() {
                    StorageError::Unavailable { place, reason }
                } else if refusal.denied() {
                    StorageError::Denied { place, reason }
                } else if refusal.wrong_endpoint() {
                    let reason = format!("{reason}; correct the region or the endpoint");
                    StorageError::Failed { place, reason }
                } else {
                    StorageError::Failed { place, reason }
                };
                (error, Some(refusal))
            }
            Some(Response::Failed { text, permanent }) => {
                let reason = text;
                let error = if permanent {
                    StorageError::Denied { place, reason }
                } else {
                    StorageError::Unreachable { place, reason }
                };
                (error, None)
            }
            _ => {
                let reason = line(&error.to_string());
                (StorageError::Failed { place, reason }, None)
            }
        }
    }

    fn timed_out(&self, elapsed: Elapsed) -> StorageError {
        StorageError::Unreachable {
            place: self.place(),
            reason: elapsed.to_string(),
        }
    }

    fn no_bucket(&self) -> StorageError {
        StorageError::MissingBucket {
            bucket: self.location.bucket.clone(),
            endpoint: self.routes.endpoint.clone(),
        }
    }

    fn place(&self) -> String {
        format!(
            "bucket `{}` at {}",
            self.location.bucket, self.routes.endpoint
        )
    }
}

/// `Path::from` alone would percent-encode characters such as `%` and `#` in the stored key.
fn exact_path(key: &str) -> Path {
    Path::parse(key).unwrap_or_else(|_| Path::from(key))
}

fn retry(text: String) -> DeleteResult {
    DeleteResult::Done(DeleteOutcome::Retry(text))
}

fn stored(meta: ObjectMeta) -> Stored {
    let modified = UnixMillis(meta.last_modified.timestamp_millis());
    Stored::new(meta.location.to_string(), meta.size, modified)
}

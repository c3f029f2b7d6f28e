//! The interface through which the runtime serves host calls.

use std::any::Any;
use std::time::Duration;

use async_trait::async_trait;

use crate::sql::{SqlReply, SqlRequest};
use crate::waited::WaitedTime;
use crate::wit::{
    Answer, AppendError, Archive, AttemptInfo, BucketEntry, CallError, Compaction, Copied, Counts,
    DeleteOutcome, ErrorKind, Exchanged, Extent, HostError, HttpOptions, JobHealth, KvEntry, Level,
    Mark, NewRecord, Node, NodeStatus, Object, Put, ReadableStream, ReclaimedParts, RecordPage,
    Request, Reservation, Response, RunInfo, RunTotals, RunTrigger, SqlError, Stored, Stream,
    StreamAt, StreamCursor, StreamDescription, StreamEnd, StreamObject, StreamUsage, Sweep,
    Transfer, Trim, Upload, UploadPage, Version, VersionPage,
};

/// A host call failure that ends the tick instead of being returned to the plugin.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fatal {
    /// The term is over; the tick ends with [`TickEnd::LeaseLost`](crate::TickEnd::LeaseLost).
    #[error("the lease was lost")]
    LeaseLost,
    /// An internal host failure; the tick ends with
    /// [`TickEnd::HostError`](crate::TickEnd::HostError).
    #[error("the host failed: {0}")]
    Failed(String),
    /// The call exceeds a limit that the host enforces; the tick ends with
    /// [`TickEnd::Limit`](crate::TickEnd::Limit).
    #[error("limit `{0}` exceeded: {1}")]
    Limit(crate::LimitName, String),
    /// The call needs a grant, and cannot return an error; the tick ends with
    /// [`TickEnd::Reject`](crate::TickEnd::Reject).
    #[error("{0}")]
    Denied(String),
}

/// The result of a host call. The inner result goes to the plugin; [`Fatal`] ends the tick.
pub type Call<T> = Result<Result<T, HostError>, Fatal>;

/// Like [`Call`], for functions that fail with a [`CallError`].
pub type Reply<T> = Result<Result<T, CallError>, Fatal>;

impl CallError {
    /// Creates an error with a message for the operator.
    #[must_use]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }
}

impl From<HostError> for CallError {
    fn from(error: HostError) -> Self {
        match error {
            HostError::InvalidArgument(text) => Self::new(ErrorKind::InvalidArgument, text),
            HostError::Unavailable(text) => Self::new(ErrorKind::Unavailable, text),
        }
    }
}

/// One tick's access to the state, the log and the store.
///
/// Each method implements the function of the same name in `wit/`. The engine checks
/// grants, authority and limits before calling it.
///
/// # Implementing
///
/// The `state` methods read memory and must not block. The `commands` and `storage` methods
/// may wait. If the term ends during such a call, the engine still awaits it for up to
/// [`Limits::grace`](crate::Limits::grace), so a host that works in batches must check its
/// authority before each batch.
///
/// The host is returned in [`Tick::host`](crate::Tick::host) and can be downcast through
/// [`Any`].
#[async_trait]
pub trait Host: Any + Send {
    /// A line of the plugin's log: control characters are escaped, at most 4 KiB.
    fn log(&mut self, level: Level, line: &str);

    /// `state.applied-index`.
    fn applied_index(&mut self) -> u64;
    /// `state.sizes`.
    fn sizes(&mut self) -> Counts;
    /// `state.lapsed-reservations`.
    fn lapsed_reservations(&mut self, limit: usize) -> Vec<Reservation>;
    /// `state.lapsed-count`.
    fn lapsed_count(&mut self, limit: usize) -> u32;
    /// `state.destroyed`: the marks that are neither parked nor deferred.
    fn destroyed(&mut self, after: Option<u64>, limit: usize) -> Vec<Mark>;
    /// `state.objects`.
    fn objects(&mut self, after: Option<u64>, limit: usize) -> Vec<Object>;
    /// `state.object-ids`.
    fn object_ids(&mut self, after: Option<u64>, limit: usize) -> Vec<u64>;
    /// `state.get-object`.
    fn get_object(&mut self, id: u64) -> Option<Object>;
    /// `state.stream-objects`.
    fn stream_objects(
        &mut self,
        id: u64,
        after: Option<StreamCursor>,
        limit: usize,
    ) -> Vec<StreamObject>;
    /// `state.streams`.
    fn streams(&mut self, after: Option<u64>, limit: usize) -> Vec<Stream>;
    /// `state.get-stream`.
    fn get_stream(&mut self, id: u64) -> Option<Stream>;
    /// `state.nodes`.
    fn nodes(&mut self, after: Option<i32>, limit: usize) -> Vec<Node>;
    /// `state.kv-get`.
    fn kv_get(&mut self, key: &str) -> Result<Option<Vec<u8>>, Fatal>;
    /// `state.kv-scan`. The engine truncates a page to `bytes`, so the host may stop
    /// collecting at that size, provided that it has at least one entry.
    fn kv_scan(
        &mut self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<KvEntry>, Fatal>;
    /// `state.kv-keys`; `bytes` as for [`Host::kv_scan`].
    fn kv_keys(
        &mut self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<String>, Fatal>;

    /// `commands.expire-reservations`.
    async fn expire_reservations(&mut self) -> Call<Answer>;
    /// `commands.clean-destroyed`.
    async fn clean_destroyed(&mut self, ids: Vec<u64>) -> Call<Vec<Answer>>;
    /// `commands.put-kv`.
    async fn put_kv(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>>;
    /// `commands.put-kv-if-absent`.
    async fn put_kv_if_absent(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>>;
    /// `commands.delete-kv`.
    async fn delete_kv(&mut self, keys: Vec<String>) -> Call<Vec<Answer>>;
    /// `commands.trim-stream`.
    async fn trim_stream(&mut self, trims: Vec<Trim>) -> Call<Vec<Answer>>;
    /// `commands.delete-stream`.
    async fn delete_stream(&mut self, streams: Vec<StreamAt>) -> Call<Vec<Answer>>;
    /// `commands.compact-away`.
    async fn compact_away(&mut self, compactions: Vec<Compaction>) -> Call<Vec<Answer>>;
    /// `commands.transfer-stream`.
    async fn transfer_stream(&mut self, transfers: Vec<Transfer>) -> Call<Vec<Answer>>;

    /// `storage.delete`.
    async fn delete(&mut self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>>;
    /// `storage.list`.
    async fn list(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Call<Vec<Stored>>;
    /// `storage.head`.
    async fn head(&mut self, id: u64) -> Call<Option<Stored>>;
    /// `storage.read`.
    async fn read(&mut self, id: u64, offset: u64, length: u32) -> Call<Option<Vec<u8>>>;
    /// `storage.find-orphans`.
    async fn find_orphans(&mut self) -> Call<Sweep>;
    /// `storage.delete-orphan`.
    async fn delete_orphan(&mut self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>>;

    /// `streams.usage`.
    fn stream_usage(
        &mut self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<StreamUsage>, CallError>;

    /// `streams.extents`.
    fn stream_extents(
        &mut self,
        id: u64,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Extent>, CallError>;

    /// `streams.delete`.
    async fn delete_named_streams(&mut self, names: Vec<String>) -> Reply<Vec<Answer>>;

    /// `bucket.put`.
    async fn bucket_put(&mut self, key: String, contents: Vec<u8>) -> Reply<()>;

    /// `bucket.get`.
    async fn bucket_get(&mut self, key: String, offset: u64, length: u32)
    -> Reply<Option<Vec<u8>>>;

    /// `bucket.entries`.
    async fn bucket_entries(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Reply<Vec<BucketEntry>>;

    /// `bucket.delete`.
    async fn bucket_delete(&mut self, key: String) -> Reply<()>;

    /// `bucket.copy`.
    async fn bucket_copy(&mut self, source: String, target: String) -> Reply<()>;

    /// `bucket.copy-object`. The host must stop after `max_objects` copies, or once
    /// `within` has elapsed.
    async fn bucket_copy_object(
        &mut self,
        id: u64,
        folder: String,
        max_objects: u64,
        within: Duration,
    ) -> Reply<Copied>;

    /// `http.send`. The timeout is nonzero and ends before the tick does. The host must
    /// stop reading a response at `max_bytes`.
    async fn http_send(&mut self, request: Request, max_bytes: usize) -> Reply<Response>;

    /// `http.exchange`, under the rules of [`Host::http_send`]. `max_bytes` also limits a
    /// decompressed body.
    async fn http_exchange(
        &mut self,
        request: Request,
        options: HttpOptions,
        max_bytes: usize,
    ) -> Reply<Exchanged>;

    /// `secrets.get`. To have the value masked, also return it from [`Host::take_secrets_to_mask`].
    async fn secret(&mut self, name: String) -> Reply<String>;

    /// Values to mask in the tick's log, outcome and metrics from now on. The engine asks when the
    /// tick starts and after each [`Host::secret`].
    fn take_secrets_to_mask(&mut self) -> Vec<String>;

    /// The key of the tick's `wasi:random` generators. Without one, they derive from the tick's seed.
    fn random_key(&mut self) -> Option<[u8; 32]>;

    /// The time for which the host has kept the tick waiting.
    fn waited_time(&mut self) -> WaitedTime;

    /// `health.jobs`.
    async fn health_jobs(&mut self, after: Option<String>, limit: usize) -> Reply<Vec<JobHealth>>;

    /// `uploads.scan`. `limit` is from 1 to 1000.
    async fn scan_uploads(&mut self, cursor: Option<String>, limit: usize) -> Reply<UploadPage>;

    /// `uploads.abort`.
    async fn abort_uploads(&mut self, items: Vec<Upload>) -> Reply<Vec<Answer>>;

    /// `versions.scan`. `limit` is from 1 to 1000.
    async fn scan_versions(&mut self, cursor: Option<String>, limit: usize) -> Reply<VersionPage>;

    /// `versions.purge`.
    async fn purge_versions(&mut self, items: Vec<Version>) -> Reply<Vec<Answer>>;

    /// `backup.write`.
    async fn write_backup(&mut self, snapshot: bool) -> Reply<Archive>;

    /// `backup.prune`.
    async fn prune_backups(&mut self, keep: Duration) -> Reply<u32>;

    /// `run.input`.
    fn run_input(&mut self) -> Option<String>;

    /// `run.current`. The id must be durable before it is first returned.
    async fn current_run(&mut self) -> Reply<RunInfo>;

    /// `run.current-trigger`.
    fn current_trigger(&mut self) -> RunTrigger;

    /// `run.attempt`.
    fn current_attempt(&mut self) -> AttemptInfo;

    /// `run.totals`.
    fn run_totals(&mut self) -> RunTotals;

    /// `run.pause`, with a sanitised reason.
    fn pause(&mut self, reason: &str);

    /// `streams.readable`.
    fn readable_streams(
        &mut self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<ReadableStream>, CallError>;

    /// `streams.delete-at`.
    async fn delete_named_at(&mut self, name: String, ends: Vec<StreamEnd>) -> Reply<Answer>;

    /// `bucket.compose`. The host must stop once `within` has elapsed.
    async fn bucket_compose(
        &mut self,
        sources: Vec<String>,
        target: String,
        within: Duration,
    ) -> Reply<u64>;

    /// `records.read`. The page must not be larger than `max_bytes`.
    async fn read_records(
        &mut self,
        id: u64,
        offset: u64,
        limit: usize,
        max_bytes: usize,
    ) -> Reply<RecordPage>;

    /// `records.create`.
    async fn create_stream(&mut self, name: String, content_type: String) -> Reply<u64>;

    /// `records.append`. The batch is within the limits, and is not empty.
    async fn append_records(
        &mut self,
        id: u64,
        offset: u64,
        items: Vec<NewRecord>,
    ) -> Result<Result<u64, AppendError>, Fatal>;

    /// `streams.describe`.
    fn describe_stream(&mut self, name: &str) -> Result<Option<StreamDescription>, CallError>;

    /// `nodes.status`.
    fn node_status(
        &mut self,
        after: Option<i32>,
        limit: usize,
    ) -> Result<Vec<NodeStatus>, CallError>;

    /// `storage.reclaim-parts`.
    async fn reclaim_parts(&mut self) -> Reply<ReclaimedParts>;

    /// Every function of `sql`.
    ///
    /// A statement may hold an application's locks, so this call gets no grace period: it is dropped
    /// as soon as its tick must end. The host must then cancel the statement.
    async fn sql(&mut self, request: SqlRequest) -> Result<Result<SqlReply, SqlError>, Fatal>;
}

//! The host API, as traits.
//!
//! A plugin is written against these traits, so that the same code runs in Wasm
//! on [`Imports`](crate::imports) and natively on
//! [`testing::Host`](crate::testing::Host). Calls are dispatched statically:
//! a function that a plugin never calls is not imported by its module, and the
//! operator need not grant it. A method that names a grant needs that one instead of
//! the grant of its trait.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{
    Answer, AppendError, Archive, AttemptInfo, BucketEntry, CallError, Compaction, Copied, Counts,
    DeleteOutcome, Exchanged, Extent, Failure, HostError, HttpOptions, JobHealth, KvEntry, Level,
    LogIndex, Mark, NewRecord, NewRecords, Node, NodeId, NodeStatus, Object, ObjectId, Put,
    ReadableStream, ReclaimedParts, RecordPage, Request, Reservation, Response, RunInfo, RunTotals,
    RunTrigger, Stored, Stream, StreamAt, StreamCursor, StreamDescription, StreamEnd, StreamId,
    StreamObject, StreamUsage, Sweep, TimestampMs, Transfer, Trim, Upload, UploadPage, Version,
    VersionPage, json, sql,
};

/// Information about the current tick. Needs no grant.
pub trait Job {
    /// The tick's time from the database clock, in milliseconds since the Unix epoch. It is
    /// constant during the tick.
    fn now(&self) -> TimestampMs;
    /// Name of the plugin as it was deployed.
    fn plugin(&self) -> String;
    /// Name of the node that holds the lease.
    fn node(&self) -> String;
    /// Epoch of the lease: the fencing token of this term.
    fn epoch(&self) -> u64;
    /// Remaining CPU time for this tick.
    fn cpu_left(&self) -> Duration;
    /// Remaining wall-clock time for this tick.
    fn wall_left(&self) -> Duration;
    /// True once the tick should return. A tick that keeps running is interrupted.
    fn should_stop(&self) -> bool;
    /// A seed for pseudo-random choices. Rerunning the same tick gives the same seed.
    fn seed(&self) -> u64;
    /// The next random number. It is unpredictable in a live tick, and derives from [`Job::seed`] in a
    /// dry run.
    fn random(&self) -> u64;
    /// The JSON text of `aedile plugin run --input`. Needs the grant `run.input`.
    fn input(&self) -> Option<String>;
    /// The run that this tick belongs to. Its id stays the same through `more`, retries, swaps and
    /// failovers, so it can serve as an idempotency key.
    ///
    /// # Errors
    /// Fails with a temporary error if the host cannot make the id durable.
    fn current_run(&self) -> Result<RunInfo, CallError>;
    /// What started that run. Unlike [`Job::current_run`], it stores nothing.
    fn current_trigger(&self) -> RunTrigger;
    /// What the tick needs in order to do nothing twice.
    fn current_attempt(&self) -> AttemptInfo;
    /// What the run's earlier ticks have done. The summary of a tick that reads this must describe the
    /// whole run, because the host then adds no totals to it.
    fn run_totals(&self) -> RunTotals;
    /// Says that the run must wait, and why. Return a report next. The tick is then neither a success
    /// nor a failure, and another continues the run after 1 to 15 s.
    fn pause(&self, reason: &str);
    /// The current value of a secret that the node lists for this plugin. A dry run gets
    /// `dry-run-secret-NAME`. Needs the grant `secrets.get`.
    ///
    /// # Errors
    /// Fails with [`NotConfigured`](crate::ErrorKind::NotConfigured) if the secret is not listed, and
    /// with a temporary error if the node cannot read it.
    fn secret(&self, name: &str) -> Result<String, CallError>;
}

/// Plugin logging. Needs no grant.
pub trait Logging {
    /// Writes one line to the host's log under the plugin's name.
    fn log(&self, level: Level, message: &str);

    /// Logs diagnostic detail for the plugin's author.
    fn debug(&self, message: &str) {
        self.log(Level::Debug, message);
    }
    /// Logs normal activity.
    fn info(&self, message: &str) {
        self.log(Level::Info, message);
    }
    /// Logs a problem that an operator should investigate.
    fn warn(&self, message: &str) {
        self.log(Level::Warn, message);
    }
    /// Logs a problem that needs immediate attention.
    fn error(&self, message: &str) {
        self.log(Level::Error, message);
    }
}

/// A read-only view of the replicated state, fixed for the tick. Needs the `state` grant.
///
/// Lists are paginated: `after` is the last key of the previous page, and the host caps
/// `limit` at 2000. Only an empty page ends a list; a short page does not.
pub trait State {
    /// Index of the last log row that the view contains.
    fn applied_index(&self) -> LogIndex;
    /// Entry counts of the state. Takes constant time.
    fn sizes(&self) -> Counts;
    /// Reservations past their deadline at the tick's time, ordered by deadline and id.
    fn lapsed_reservations(&self, limit: u32) -> Vec<Reservation>;
    /// Number of reservations past their deadline at the tick's time, up to `limit`.
    fn lapsed_count(&self, limit: u32) -> u32;
    /// The destroyed queue in order, excluding objects that are parked or in backoff.
    fn destroyed(&self, after: Option<u64>, limit: u32) -> Vec<Mark>;
    /// Objects by id.
    fn objects(&self, after: Option<ObjectId>, limit: u32) -> Vec<Object>;
    /// Object ids in order. Much cheaper than fetching the full records.
    fn object_ids(&self, after: Option<ObjectId>, limit: u32) -> Vec<ObjectId>;
    /// One object.
    fn object(&self, id: ObjectId) -> Option<Object>;
    /// Objects of one stream, by first offset and id.
    fn stream_objects(
        &self,
        id: StreamId,
        after: Option<StreamCursor>,
        limit: u32,
    ) -> Vec<StreamObject>;
    /// Streams by id.
    fn streams(&self, after: Option<StreamId>, limit: u32) -> Vec<Stream>;
    /// One stream.
    fn stream(&self, id: StreamId) -> Option<Stream>;
    /// Registered nodes by id.
    fn nodes(&self, after: Option<NodeId>, limit: u32) -> Vec<Node>;
    /// The value of a key. A key that the job may not read, such as another job's, ends the tick.
    fn kv_get(&self, key: &str) -> Option<Vec<u8>>;
    /// Entries whose key starts with `prefix`, in byte order, without those that the job may not read.
    fn kv_scan(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<KvEntry>;
    /// Like [`State::kv_scan`], but returns only the keys.
    fn kv_keys(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<String>;

    /// Streams by id, with their names and bytes.
    /// Needs the grant `streams.usage`.
    fn stream_usage(
        &self,
        after: Option<StreamId>,
        limit: u32,
    ) -> Result<Vec<StreamUsage>, CallError>;

    /// Like [`State::stream_usage`], with the bytes that have not been trimmed.
    /// Needs the grant `streams.readable`.
    fn readable_streams(
        &self,
        after: Option<StreamId>,
        limit: u32,
    ) -> Result<Vec<ReadableStream>, CallError>;

    /// The partitions, content type, TTL and retention of a name, if it exists.
    /// Needs the grant `streams.describe`.
    fn describe_stream(&self, name: &str) -> Result<Option<StreamDescription>, CallError>;

    /// Whether each registered node is live, by id.
    /// Needs the grant `nodes.status`.
    fn node_status(&self, after: Option<NodeId>, limit: u32) -> Result<Vec<NodeStatus>, CallError>;

    /// The health of each job, by name.
    /// Needs the grant `health.jobs`.
    fn health_jobs(&self, after: Option<&str>, limit: u32) -> Result<Vec<JobHealth>, CallError>;

    /// Every object with data of a stream, including multi-stream objects, by object id.
    /// Needs the grant `streams.extents`.
    fn stream_extents(
        &self,
        id: StreamId,
        after: Option<ObjectId>,
        limit: u32,
    ) -> Result<Vec<Extent>, CallError>;
}

/// Commands proposed to the metadata log. Each needs the grant `commands.<function>`.
///
/// A command that takes a list returns one answer per item, in input order.
pub trait Commands {
    /// Expires every reservation that is past its deadline according to the database clock.
    fn expire_reservations(&mut self) -> Result<Answer, HostError>;
    /// Removes marks from the destroyed queue. The host rejects an id if its mark requires
    /// a storage delete and that delete has not succeeded in this term.
    fn clean_destroyed(&mut self, ids: &[ObjectId]) -> Result<Vec<Answer>, HostError>;
    /// Stores values under `aedile/kv/<plugin>/` or a granted prefix.
    fn put_kv(&mut self, entries: &[Put]) -> Result<Vec<Answer>, HostError>;
    /// Stores values for keys that do not exist. An existing key is [`Answer::Redundant`].
    fn put_kv_if_absent(&mut self, entries: &[Put]) -> Result<Vec<Answer>, HostError>;
    /// Removes keys. A missing key is [`Answer::Redundant`].
    fn delete_kv(&mut self, keys: &[String]) -> Result<Vec<Answer>, HostError>;
    /// Destructive: advances the start offsets of streams.
    fn trim_stream(&mut self, trims: &[Trim]) -> Result<Vec<Answer>, HostError>;
    /// Destructive: deletes closed streams with all of their stream objects.
    fn delete_stream(&mut self, streams: &[StreamAt]) -> Result<Vec<Answer>, HostError>;
    /// Destructive: removes objects that end at or below their stream's start offset from
    /// the catalog, and marks them destroyed.
    fn compact_away(&mut self, compactions: &[Compaction]) -> Result<Vec<Answer>, HostError>;
    /// Destructive: requests the transfer of streams to other nodes.
    fn transfer_stream(&mut self, transfers: &[Transfer]) -> Result<Vec<Answer>, HostError>;

    /// Destructive: deletes streams by name through PicoMQ's API.
    /// Needs the grant `streams.delete`.
    fn delete_named_streams(&mut self, names: &[String]) -> Result<Vec<Answer>, CallError>;

    /// Destructive: seals and deletes a name, unless its streams have moved past `ends`.
    /// Needs the grant `streams.delete-at`.
    fn delete_named_at(&mut self, name: &str, ends: &[StreamEnd]) -> Result<Answer, CallError>;
}

/// Requests to the HTTP origins that the node lists for the job.
pub trait Http {
    /// Sends a request to an origin that the operator has listed. Delivery is at least once.
    /// Needs the grant `http.send`.
    fn http_send(&mut self, request: &Request) -> Result<Response, CallError>;

    /// Like [`Http::http_send`], with options for redirects and compressed bodies.
    /// Needs the grant `http.send`.
    fn http_exchange(
        &mut self,
        request: &Request,
        options: HttpOptions,
    ) -> Result<Exchanged, CallError>;
}

/// Statements on the databases that the node lists for the job. [`sql::Database`] wraps these calls.
pub trait Sql {
    /// A database's dialect.
    /// Needs the grant `sql.query`.
    fn sql_dialect(&self, database: &str) -> Result<String, sql::Error>;

    /// Runs a statement in the open transaction, or read-only if there is none.
    /// Needs the grant `sql.query`.
    fn sql_query(
        &self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error>;

    /// Opens a transaction, unless its key has been committed.
    /// Needs the grant `sql.execute`.
    fn sql_begin(&mut self, database: &str, key: Option<&str>) -> Result<sql::Start, sql::Error>;

    /// Destructive: runs a statement in the open transaction.
    /// Needs the grant `sql.execute`.
    fn sql_execute(
        &mut self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error>;

    /// Commits the open transaction, and stores up to 16 KiB with its key.
    /// Needs the grant `sql.execute`.
    fn sql_commit(&mut self, database: &str, stored: &[u8]) -> Result<(), sql::Error>;

    /// Rolls back the open transaction, if any.
    /// Needs the grant `sql.execute`.
    fn sql_rollback(&mut self, database: &str) -> Result<(), sql::Error>;

    /// Destructive: runs and commits a statement outside a transaction.
    /// Needs the grant `sql.execute`.
    fn sql_autocommit(
        &mut self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error>;
}

/// Object storage. Each function needs the grant `storage.<function>`.
pub trait Storage {
    /// Deletes destroyed objects from storage. The host decides whether each object is safe
    /// to delete. Returns one outcome per id, in input order.
    fn delete(&mut self, ids: &[ObjectId]) -> Result<Vec<DeleteOutcome>, HostError>;
    /// Lists keys under `prefix` in the store's order, starting after the key `after`.
    fn list(&self, prefix: &str, after: Option<&str>, limit: u32)
    -> Result<Vec<Stored>, HostError>;
    /// Returns an object's metadata, or `None` if it is not in the store.
    fn head(&self, id: ObjectId) -> Result<Option<Stored>, HostError>;
    /// Reads up to `length` bytes starting at `offset`, or `None` if the object is missing.
    fn read(&self, id: ObjectId, offset: u64, length: u32) -> Result<Option<Vec<u8>>, HostError>;
    /// Advances the host's sweep for orphans: stored data objects that are neither in the
    /// catalog nor linked by a composite. Deletes nothing.
    fn find_orphans(&mut self) -> Result<Sweep, HostError>;
    /// Destructive: deletes orphans that a complete sweep in this term found to be past the
    /// grace period. Returns one outcome per id, in input order.
    fn delete_orphan(&mut self, ids: &[ObjectId]) -> Result<Vec<DeleteOutcome>, HostError>;

    /// Destructive: deletes some parts of composites that the log has destroyed.
    /// Needs the grant `storage.reclaim-parts`.
    fn reclaim_parts(&mut self) -> Result<ReclaimedParts, CallError>;

    /// Creates or replaces a file. Keys are relative to `aedile/data/<plugin>/`.
    /// Needs the grant `bucket.put`.
    fn bucket_put(&mut self, key: &str, contents: &[u8]) -> Result<(), CallError>;

    /// Reads up to `length` bytes starting at `offset`, or `None` if the file is missing.
    /// Needs the grant `bucket.get`.
    fn bucket_get(&self, key: &str, offset: u64, length: u32)
    -> Result<Option<Vec<u8>>, CallError>;

    /// Lists the plugin's files under `prefix`, starting after the key `after`.
    /// Needs the grant `bucket.entries`.
    fn bucket_entries(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<BucketEntry>, CallError>;

    /// Deletes a file if it exists.
    /// Needs the grant `bucket.delete`.
    fn bucket_delete(&mut self, key: &str) -> Result<(), CallError>;

    /// Copies one of the plugin's files within the store.
    /// Needs the grant `bucket.copy`.
    fn bucket_copy(&mut self, source: &str, target: &str) -> Result<(), CallError>;

    /// Concatenates the plugin's files into `target`, and returns its size.
    /// Needs the grant `bucket.compose`.
    fn bucket_compose(&mut self, sources: &[String], target: &str) -> Result<u64, CallError>;

    /// Reads a stream's records and offsets through PicoMQ's API.
    /// Needs the grant `records.read`.
    fn read_records(&self, id: StreamId, offset: u64, limit: u32) -> Result<RecordPage, CallError>;

    /// Creates a stream unless the name exists. Returns its id, or that of its first partition.
    /// Needs the grant `records.append`, with a prefix of the name.
    fn create_stream(&mut self, name: &str, content_type: &str) -> Result<StreamId, CallError>;

    /// Appends up to 10,000 records and 4 MiB, all or none, if the stream ends at `offset`.
    /// Returns the new end offset.
    /// Needs the grant `records.append`, with a prefix of the stream's name.
    fn append_records(
        &mut self,
        id: StreamId,
        offset: u64,
        items: &[NewRecord],
    ) -> Result<u64, AppendError>;

    /// Copies a live object, with its parts if it is a composite, to `<folder>/<its key>`.
    /// Existing copies are skipped.
    /// Needs the grant `bucket.copy-object`.
    fn bucket_copy_object(&mut self, id: ObjectId, folder: &str) -> Result<Copied, CallError>;

    /// Lists incomplete multipart uploads of data objects.
    /// Needs the grant `uploads.scan`.
    fn scan_uploads(&self, cursor: Option<&str>, limit: u32) -> Result<UploadPage, CallError>;

    /// Destructive: aborts those of the uploads that the host finds eligible.
    /// Needs the grant `uploads.abort`.
    fn abort_uploads(&mut self, items: &[Upload]) -> Result<Vec<Answer>, CallError>;

    /// Lists noncurrent versions of data objects.
    /// Needs the grant `versions.scan`.
    fn scan_versions(&self, cursor: Option<&str>, limit: u32) -> Result<VersionPage, CallError>;

    /// Destructive: purges those of the versions that the host finds eligible.
    /// Needs the grant `versions.purge`.
    fn purge_versions(&mut self, items: &[Version]) -> Result<Vec<Answer>, CallError>;

    /// Archives the log's new rows, or with `snapshot` the whole metadata.
    /// Needs the grant `backup.write`.
    fn write_backup(&mut self, snapshot: bool) -> Result<Archive, CallError>;

    /// Deletes the chains that were superseded more than `keep_ms` ago, and returns their number.
    /// Needs the grant `backup.prune`.
    fn prune_backups(&mut self, keep_ms: u64) -> Result<u32, CallError>;
}

/// Custom metrics, exported under the plugin's name. Needs the `metrics` grant.
pub trait Metrics {
    /// Adds to a counter. Names are lower-case words joined by underscores, at
    /// most 64 bytes; a tick may use 64 of them.
    fn count(&mut self, name: &str, by: u64);
    /// Sets a gauge.
    fn gauge(&mut self, name: &str, value: f64);

    /// Adds to a counter with up to 8 labels. A tick may use 1000 series.
    /// Needs the grant `labeled-metrics.count`.
    fn count_labeled(&mut self, name: &str, labels: &[(&str, &str)], by: u64);

    /// Sets a gauge with up to 8 labels. A tick may use 1000 series.
    /// Needs the grant `labeled-metrics.gauge`.
    fn gauge_labeled(&mut self, name: &str, labels: &[(&str, &str)], value: f64);
}

/// The complete host API, passed to [`Plugin::run`](crate::Plugin::run).
pub trait Host: Job + Logging + State + Commands + Storage + Metrics + Http + Sql {
    /// Decodes the key `aedile/kv/<plugin>/<name>` as it was when the tick began.
    /// Needs the grant `state`.
    fn get_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Failure>
    where
        Self: Sized,
    {
        json::get(self, name)
    }

    /// Stores a value in the key `aedile/kv/<plugin>/<name>`, for later ticks to read. Every call
    /// appends to the metadata log, so skip values that have not changed.
    /// Needs the grant `commands.put-kv`.
    fn set_json(&mut self, name: &str, value: &(impl Serialize + ?Sized)) -> Result<(), Failure>
    where
        Self: Sized,
    {
        json::set(self, name, value)
    }

    /// The records of a name that earlier ticks have not handled. A missing stream has none, and
    /// one that was created again is read from its start.
    /// Needs the grants `state`, `commands.put-kv`, `streams.describe` and `records.read`.
    fn new_records(&self, name: &str) -> Result<NewRecords, Failure>
    where
        Self: Sized,
    {
        NewRecords::open(self, name)
    }
}

impl<T: Job + Logging + State + Commands + Storage + Metrics + Http + Sql> Host for T {}

//! The host API, with one trait per WIT interface.
//!
//! A plugin is written against these traits, so that the same code runs in Wasm
//! on [`Imports`](crate::imports) and natively on
//! [`testing::Host`](crate::testing::Host). Calls are dispatched statically:
//! a function that a plugin never calls is not imported by its module, and the
//! operator need not grant it.

use std::time::Duration;

use crate::{
    Answer, Compaction, Counts, DeleteOutcome, HostError, KvEntry, Level, LogIndex, Mark, Node,
    NodeId, Object, ObjectId, Put, Reservation, Stored, Stream, StreamAt, StreamCursor, StreamId,
    StreamObject, Sweep, TimestampMs, Transfer, Trim,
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
    /// The value of a key. Any key may be read.
    fn kv_get(&self, key: &str) -> Option<Vec<u8>>;
    /// Entries whose key starts with `prefix`, in byte order.
    fn kv_scan(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<KvEntry>;
    /// Like [`State::kv_scan`], but returns only the keys.
    fn kv_keys(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<String>;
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
}

/// Custom metrics, exported under the plugin's name. Needs the `metrics` grant.
pub trait Metrics {
    /// Adds to a counter. Names are lower-case words joined by underscores, at
    /// most 64 bytes; a tick may use 64 of them.
    fn count(&mut self, name: &str, by: u64);
    /// Sets a gauge.
    fn gauge(&mut self, name: &str, value: f64);
}

/// The complete host API, passed to [`Plugin::tick`](crate::Plugin::tick).
pub trait Host: Job + Logging + State + Commands + Storage + Metrics {}

impl<T: Job + Logging + State + Commands + Storage + Metrics> Host for T {}

//! The traits of the plugin SDK, over the types that the engine hands to its
//! host. A plugin built against it calls the host's functions directly: the
//! same source as in Wasm, without the boundary.

#[path = "../../../../sdk/rust/src/host.rs"]
pub mod host;
#[path = "../../../../sdk/rust/src/plugin.rs"]
mod plugin;

pub use crate::host::{Commands, Host, Job, Logging, Metrics, State, Storage};
pub use crate::plugin::Plugin;

pub use aedile_engine::wit::{
    Answer, Archive, BucketEntry, Compaction, Copied, Counts, DeleteOutcome, ErrorKind, Extent,
    HostError, KvEntry, Level, Mark, Node, NodeStatus, Object, ObjectKind, Operation, Put,
    ReadableStream, ReclaimedParts, RecordPage, Refusal, Request, Reservation, Response, Stored,
    Stream, StreamAt, StreamCursor, StreamEnd, StreamObject, StreamUsage, Sweep, Transfer, Trim,
    Upload, UploadPage, Version, VersionPage,
};

/// An index of the log.
pub type LogIndex = u64;
/// A node.
pub type NodeId = i32;
/// An object.
pub type ObjectId = u64;
/// A stream.
pub type StreamId = u64;
/// Milliseconds since the Unix epoch.
pub type TimestampMs = i64;

/// The result of a tick. Defined here because the SDK adds inherent methods to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// One line for the run history.
    pub summary: String,
    /// Items completed.
    pub done: u64,
    /// Items that failed.
    pub failed: u64,
    /// Whether work remains.
    pub more: bool,
}

/// When to try again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retry {
    /// Minimum delay in milliseconds.
    pub after_ms: u64,
    /// The reason, shown to the operator.
    pub reason: String,
}

/// How a tick failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A transient failure.
    Retry(Retry),
    /// A failure that an operator must fix.
    Reject(String),
}

/// A failed host call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallError {
    /// The cause.
    pub kind: ErrorKind,
    /// The message for the operator.
    pub message: String,
}

//! The traits of the plugin SDK, over the types that the engine hands to its
//! host. A plugin built against it calls the host's functions directly: the
//! same source as in Wasm, without the boundary.

#[path = "../../../../sdk/rust/src/error.rs"]
mod error;
#[path = "../../../../sdk/rust/src/host.rs"]
pub mod host;
#[path = "../../../../sdk/rust/src/json.rs"]
mod json;
#[path = "../../../../sdk/rust/src/plugin.rs"]
mod plugin;

pub use crate::error::Error;
pub use crate::host::{Commands, Host, Http, Job, Logging, Metrics, Sql, State, Storage};
pub use crate::plugin::Plugin;

pub use aedile_engine::wit::{
    Answer, Archive, AttemptInfo, BucketEntry, Compaction, Copied, Counts, DeleteOutcome,
    ErrorKind, Exchanged, Extent, HostError, HttpOptions, JobHealth, KvEntry, Level, Mark,
    NewRecord, Node, NodeStatus, Object, ObjectKind, Operation, Put, ReadableStream,
    ReclaimedParts, RecordPage, Refusal, Request, Reservation, Response, RunInfo, RunTotals,
    RunTrigger, Stored, Stream, StreamAt, StreamCursor, StreamDescription, StreamEnd, StreamObject,
    StreamRecord, StreamUsage, Sweep, Transfer, Trim, Upload, UploadPage, Version, VersionPage,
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
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub enum Failure {
    /// A transient failure.
    Retry(Retry),
    /// A failure that an operator must fix.
    Reject(String),
}

/// Why an append was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub enum AppendError {
    /// The stream ends at this offset.
    WrongOffset(u64),
    /// The records may have been appended.
    Unknown(String),
    /// Nothing was appended.
    Failed(CallError),
}

/// A failed host call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{self:?}")]
pub struct CallError {
    /// The cause.
    pub kind: ErrorKind,
    /// The message for the operator.
    pub message: String,
}

/// The SDK's iterator saves its checkpoint through Wasm imports, so native plugins have none.
#[derive(Debug)]
pub enum NewRecords {}

impl NewRecords {
    fn open(_: &impl Host, _: &str) -> Result<Self, Failure> {
        Err(Failure::Reject(
            "`new_records` needs a Wasm host".to_owned(),
        ))
    }
}

/// The types in the signatures of the SQL functions. Native plugins have no databases.
pub mod sql {
    pub use aedile_engine::wit::{SqlResultSet as ResultSet, SqlStart as Start, SqlValue as Value};

    /// The error of a SQL call.
    #[derive(Clone, Debug, thiserror::Error)]
    pub enum Error {}

    impl From<Error> for crate::Failure {
        fn from(error: Error) -> Self {
            match error {}
        }
    }
}

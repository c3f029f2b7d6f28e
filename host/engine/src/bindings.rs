//! Generated bindings for `wit/`, including the types used by [`Host`](crate::Host).

// The generator writes no documentation for modules and traits.
#[allow(missing_docs, missing_debug_implementations, unreachable_pub)]
pub(crate) mod generated {
    wasmtime::component::bindgen!({
        path: "wit",
        world: "plugin",
        imports: {
            "aedile:maintenance/commands": async | trappable,
            "aedile:maintenance/storage": async | trappable,
            "aedile:maintenance/streams": async | trappable,
            "aedile:maintenance/bucket": async | trappable,
            "aedile:maintenance/http": async | trappable,
            "aedile:maintenance/uploads": async | trappable,
            "aedile:maintenance/versions": async | trappable,
            "aedile:maintenance/backup": async | trappable,
            "aedile:maintenance/records": async | trappable,
            "aedile:maintenance/sql": async | trappable,
            "aedile:maintenance/secrets": async | trappable,
            "aedile:maintenance/health": async | trappable,
            "aedile:maintenance/run.current": async | trappable,
            default: trappable,
        },
        exports: { default: async },
        additional_derives: [PartialEq],
    });
}

/// The types of the package `aedile:maintenance`, named as in `wit/`. Those of `sql` have a prefix,
/// as do `run.info`, `run.trigger` and `http.options`.
pub mod wit {
    pub use super::generated::aedile::maintenance::backup::Archive;
    pub use super::generated::aedile::maintenance::bucket::{BucketEntry, Copied};
    pub use super::generated::aedile::maintenance::commands::{
        Compaction, Put, StreamAt, Transfer, Trim,
    };
    pub use super::generated::aedile::maintenance::health::{
        Condition, Incident, JobHealth, Rollback,
    };
    pub use super::generated::aedile::maintenance::http::{
        Exchanged, Header, Options as HttpOptions, Redirects, Request, Response,
    };
    pub use super::generated::aedile::maintenance::logging::Level;
    pub use super::generated::aedile::maintenance::nodes::NodeStatus;
    pub use super::generated::aedile::maintenance::records::{
        AppendError, NewRecord, RecordHeader, RecordPage, StreamRecord,
    };
    pub use super::generated::aedile::maintenance::run::{
        AttemptInfo, Declaration, Info as RunInfo, OperatorRetry, RunTotals, Trigger as RunTrigger,
    };
    pub use super::generated::aedile::maintenance::sql::{
        Column as SqlColumn, ResultSet as SqlResultSet, SqlError, SqlErrorKind, Start as SqlStart,
        Value as SqlValue,
    };
    pub use super::generated::aedile::maintenance::state::{
        Counts, KvEntry, Mark, Node, Object, ObjectKind, Reservation, Stream, StreamCursor,
        StreamObject,
    };
    pub use super::generated::aedile::maintenance::storage::{
        DeleteOutcome, ReclaimedParts, Refusal, Stored, Sweep,
    };
    pub use super::generated::aedile::maintenance::streams::{
        Extent, ReadableStream, StreamDescription, StreamEnd, StreamUsage,
    };
    pub use super::generated::aedile::maintenance::types::{
        Answer, CallError, ErrorKind, HostError, Operation,
    };
    pub use super::generated::aedile::maintenance::uploads::{Upload, UploadPage};
    pub use super::generated::aedile::maintenance::versions::{Version, VersionPage};
    pub use super::generated::exports::aedile::maintenance::maintenance::{Failure, Report, Retry};
}

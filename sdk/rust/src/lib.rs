//! Write maintenance plugins for Aedile in Rust.
//!
//! A plugin is a type that implements [`Plugin`]: a manifest, a configuration
//! and a [`run`](Plugin::run) function. The host calls it on the node that holds the
//! lease, each time in a fresh instance, so state persists between ticks only in
//! the replicated key-value map and in the plugin's files.
//!
//! ```
//! use aedile_plugin::{Error, Host, Plugin, Report};
//! use serde::Deserialize;
//!
//! struct Census;
//!
//! #[derive(Deserialize)]
//! #[serde(deny_unknown_fields)]
//! struct Config {}
//!
//! impl Plugin for Census {
//!     type Config = Config;
//!     // Usually `include_str!("../manifest.json")`.
//!     const MANIFEST: &'static str = r#"{
//!         "name": "census",
//!         "version": "0.1.0",
//!         "grants": ["state", "metrics"],
//!         "schedule": { "interval": "1m" }
//!     }"#;
//!
//!     fn run(host: &mut impl Host, _config: &Config) -> Result<Report, Error> {
//!         host.gauge("objects", host.sizes().objects as f64);
//!         Ok(Report::idle())
//!     }
//! }
//!
//! aedile_plugin::export!(Census);
//!
//! // Natively, in a test:
//! let mut host = aedile_plugin::testing::Host::new("census");
//! let report = host.tick::<Census>("{}").expect("the tick succeeds");
//! assert_eq!(report, Report::idle());
//! ```
//!
//! Build the crate as a `cdylib` for `wasm32-unknown-unknown` to get a deployable
//! module. The module imports only the host functions that it calls.
//!
//! Start with [`Plugin`], then see [`host`] for the host API, [`testing`] for native
//! tests, [`duration`] for durations in a configuration, [`NewRecords`] for consuming a
//! stream, [`sql`] for databases, [`approval`] for holding a run until an operator agrees, and
//! [`Streams`] for visiting more streams than fit in one tick.

pub mod approval;
pub mod bindings;
mod checkpoint;
pub mod duration;
mod error;
mod fingerprint;
#[doc(hidden)]
pub mod guest;
pub mod host;
pub mod imports;
mod json;
mod new_records;
mod new_records_with;
mod plugin;
mod record;
pub mod sql;
mod streams;
pub mod testing;
pub mod value;

pub use crate::error::Error;
pub use crate::fingerprint::fingerprint;
pub use crate::host::{Commands, Host, Http, Job, Logging, Metrics, Sql, State, Storage};
pub use crate::new_records::NewRecords;
pub use crate::new_records_with::NewRecordsWith;
pub use crate::plugin::Plugin;
pub use crate::streams::Streams;

pub use bindings::aedile::maintenance::backup::Archive;
pub use bindings::aedile::maintenance::bucket::{BucketEntry, Copied};
pub use bindings::aedile::maintenance::commands::{Compaction, Put, StreamAt, Transfer, Trim};
pub use bindings::aedile::maintenance::health::{Condition, Incident, JobHealth, Rollback};
pub use bindings::aedile::maintenance::http::{
    Exchanged, Header, Options as HttpOptions, Redirects, Request, Response,
};
pub use bindings::aedile::maintenance::logging::Level;
pub use bindings::aedile::maintenance::nodes::NodeStatus;
pub use bindings::aedile::maintenance::records::{
    AppendError, NewRecord, RecordHeader, RecordPage, StreamRecord,
};
pub use bindings::aedile::maintenance::run::{
    AttemptInfo, Declaration, Info as RunInfo, OperatorRetry, RunTotals, Trigger as RunTrigger,
};
pub use bindings::aedile::maintenance::state::{
    Counts, KvEntry, Mark, Node, Object, ObjectKind, Reservation, Stream, StreamCursor,
    StreamObject,
};
pub use bindings::aedile::maintenance::storage::{
    DeleteOutcome, ReclaimedParts, Refusal, Stored, Sweep,
};
pub use bindings::aedile::maintenance::streams::{
    Extent, ReadableStream, StreamDescription, StreamEnd, StreamUsage,
};
pub use bindings::aedile::maintenance::types::{
    Answer, CallError, ErrorKind, HostError, LogIndex, NodeId, ObjectId, Operation, StreamId,
    TimestampMs,
};
pub use bindings::aedile::maintenance::uploads::{Upload, UploadPage};
pub use bindings::aedile::maintenance::versions::{Version, VersionPage};
pub use bindings::exports::aedile::maintenance::maintenance::{Failure, Report, Retry};

//! The request to undelete a stream, and the reports.

use serde::{Deserialize, Serialize};

use crate::recovery::Offsets;

/// A request to restore a deleted stream or topic.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Undelete {
    /// Its name, for the latest deletion, or the id of one of its streams, as in `stream:7`.
    pub name: String,
    /// Another name to restore it under.
    #[serde(default, rename = "as")]
    pub new_name: Option<String>,
    /// Restore what is left even if records are missing.
    #[serde(default)]
    pub accept_loss: bool,
    /// Trim a partition past a gap that is too long to fill.
    #[serde(default)]
    pub trim_gaps: bool,
    /// Restore it. Otherwise the request is only checked.
    #[serde(default)]
    pub write: bool,
}

impl Undelete {
    /// A request that only checks.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            new_name: None,
            accept_loss: false,
            trim_gaps: false,
            write: false,
        }
    }
}

/// The deleted streams that the archive and the log know.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeletedStreams {
    /// The latest deletions, newest first.
    pub streams: Vec<DeletedStream>,
    /// The number of earlier deletions that are not listed.
    pub more: u64,
    /// The parts of the archive that could not be read.
    pub warnings: Vec<String>,
}

/// A deleted stream or topic.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeletedStream {
    /// The name that it had.
    pub name: String,
    /// The same as `deleted_after`.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub deleted_at: Option<i64>,
    /// The last known time before its deletion, in Unix milliseconds. The log has no time for that.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub deleted_after: Option<i64>,
    /// The number of offsets that it had.
    pub records: u64,
    /// The number of those that the store still has.
    pub recoverable: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Whether nothing is missing.
    pub complete: bool,
    /// The name of its copy, if it has been restored.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub restored_as: Option<String>,
    /// Its partitions; one for a plain stream.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub partitions: Vec<DeletedPartition>,
}

/// One deleted stream of a name.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DeletedPartition {
    /// The partition's index.
    pub partition: u32,
    /// The id that the stream had.
    pub stream: u64,
    /// The offsets that it had.
    pub offsets: Offsets,
    /// Those that the store lacks.
    pub gaps: Vec<Offsets>,
    /// Whether `offsets` is final. It is not if the archive lacks the rows of the deletion.
    pub exact: bool,
}

/// The result of an undelete or of its preview.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UndeleteReport {
    /// Whether the stream was restored.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub outcome: UndeleteOutcome,
    /// The name under which it is restored.
    pub name: String,
    /// The ids of the new streams, by partition. Empty in a preview.
    pub streams: Vec<u64>,
    /// What was deleted.
    pub deleted: DeletedStream,
    /// Anything that needs attention.
    pub warnings: Vec<String>,
}

/// Whether an undelete restored its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum UndeleteOutcome {
    /// Nothing was written.
    Preview,
    /// The stream can be read and written.
    Restored,
    /// An earlier request has restored it under this name.
    Unchanged,
}

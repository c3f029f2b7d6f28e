//! The protocol between the admin API and its child process, which is of the same build.
//!
//! The parent runs `aedile` with the argument [`COMMAND`] and writes one [`Task`] as JSON to
//! its standard input. The child prints the task's JSON report, then one line with a
//! `Result<(), Failure>` as JSON. The parent can thus forward a large report without parsing
//! it, and a child that dies halfway leaves no result.

use aedile_control::explain::Explained;
use serde::{Deserialize, Serialize};

use crate::check::Finding;
use crate::{Author, Change, ErrorKind};

/// The hidden subcommand that runs a task.
pub const COMMAND: &str = "admin-task";

/// Work that is too expensive for a node's own process.
#[derive(Debug, Serialize, Deserialize)]
pub enum Task {
    /// Apply a change; yields a [`Report`](crate::Report).
    Apply(Change, Author),
    /// Dry-run a change; yields a [`Report`](crate::Report).
    DryRun(Change, Author),
    /// Export the named plugin; yields [`Exported`].
    Export(String),
    /// Plan a pass as if these built-in plugins were enabled.
    Plan(Vec<String>),
    /// Check the configuration and the cluster; yields [`Checked`].
    Check,
    /// Explain the object with this id or key; yields [`Explanation`].
    Explain(String),
    /// Measure the store and save the breakdown; yields [`Usage`](crate::usage::Usage).
    SaveUsage,
    /// List the archive, and verify it if true; yields [`Backups`](crate::recovery::Backups).
    Backups(bool),
    /// List this many deletions; yields [`DeletedStreams`](crate::recovery::DeletedStreams).
    DeletedStreams(usize),
    /// Undelete a stream; yields an [`UndeleteReport`](crate::recovery::UndeleteReport).
    Undelete(crate::recovery::Undelete),
}

impl Task {
    /// List the archive.
    pub const LIST_BACKUPS: Self = Self::Backups(false);
    /// List and verify the archive.
    pub const VERIFY_BACKUPS: Self = Self::Backups(true);
}

/// Why a task failed.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The category of the failure.
    pub kind: ErrorKind,
    /// The error and its causes, with secrets masked.
    pub message: String,
}

/// The findings of a check.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Checked {
    /// The exit code of `aedile check`: that of the first failure, or 0.
    pub exit_code: u8,
    /// The findings, in the order of their checks.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub items: Vec<Finding>,
}

/// An exported plugin.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Exported {
    /// The plugin's name.
    pub plugin: String,
    /// A tar archive in base64. `aedile plugin import` accepts the decoded archive.
    #[serde(with = "crate::change::request::base64_bytes")]
    #[cfg_attr(feature = "openapi", schema(value_type = String, content_encoding = "base64"))]
    pub bundle: Vec<u8>,
}

/// An object's current state and its history in the log.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Explained))]
pub struct Explanation {
    /// The current state.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub state: Explained,
    /// The object's storage key.
    pub key: String,
    /// The log rows that changed the object.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub history: Timeline,
}

/// The events in an object's history.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Timeline {
    /// The available log starts after this row.
    pub since: u64,
    /// The events, oldest first.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub steps: Vec<Step>,
}

/// An event in an object's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Step {
    /// Index of the log row.
    pub index: u64,
    /// Time in Unix milliseconds, if any command up to this row has a timestamp.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub time: Option<i64>,
    /// Whether `time` comes from this command. Otherwise it is a lower bound.
    pub exact: bool,
    /// A description of the event.
    pub what: String,
}

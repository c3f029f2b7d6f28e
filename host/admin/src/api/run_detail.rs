//! The schema of a run's `detail`. The API returns the stored JSON unchanged, because another
//! version may have written it; the contract tests check real runs against these types.

#![allow(dead_code, reason = "these types only describe stored JSON")]

use std::collections::BTreeMap;

use aedile_runtime::Reclaimed;
use aedile_runtime::activity::LogPosition;
use aedile_runtime::internal::RunTrigger;
use utoipa::ToSchema;
use utoipa::openapi::ObjectBuilder;

use crate::response::string_enum;

/// Details of a run. All fields are optional, and older versions record fewer.
#[derive(Default, serde::Serialize, ToSchema)]
#[serde(default)]
pub(super) struct Detail {
    #[schema(inline, value_type = RunTrigger)]
    trigger: Option<RunTrigger>,
    ticks: u64,
    done: u64,
    failed: u64,
    effects: u64,
    reclaimed: Reclaimed,
    cpu_ms: u64,
    peak_memory: u64,
    storage_requests: u64,
    revision: u64,
    /// Who requested the run.
    asked_by: Vec<String>,
    /// The IDs of the requested runs that it served.
    requests: Vec<String>,
    /// Command counts by result.
    answers: BTreeMap<String, u64>,
    /// Command counts by command type and result.
    commands: BTreeMap<String, BTreeMap<String, u64>>,
    /// Object counts by deletion outcome.
    deletions: BTreeMap<String, u64>,
    /// Object IDs by deletion outcome.
    #[schema(inline)]
    objects: BTreeMap<String, Vec<IdRange>>,
    /// Objects omitted from `objects` because of its size limit.
    objects_left_out: u64,
    /// The plugin's last log lines.
    #[schema(inline)]
    log: Vec<LogLine>,
    /// Earlier lines omitted from `log`.
    log_left_out: u64,
    /// The place after the last line of `log`; absent if there is none.
    #[schema(inline, value_type = LogPosition)]
    log_end: Option<LogPosition>,
    /// Lines dropped because the plugin exceeded its log limit.
    log_dropped: u64,
}

/// The first and last ID of an inclusive range.
#[derive(serde::Serialize, ToSchema)]
#[schema(min_items = 2, max_items = 2)]
struct IdRange(Vec<u64>);

#[derive(serde::Serialize, ToSchema)]
struct LogLine {
    at: i64,
    #[schema(schema_with = levels)]
    level: String,
    text: String,
}

fn levels() -> ObjectBuilder {
    string_enum(&["info", "warn", "error"])
}

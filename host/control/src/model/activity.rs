//! What plugins are doing now: runs in progress and recent log lines.
//!
//! A node publishes this in its heartbeat, because the run history has only finished ticks that did
//! work.

use std::collections::BTreeMap;

use aedile_log::{NodeRecord, RunRecord};
use serde::{Deserialize, Serialize};

use crate::model::heartbeat::Heartbeat;
use crate::model::run_detail::RunDetail;

/// A node reports a run in progress every few seconds. After this long, it has probably crashed.
const STALE_AFTER_MS: i64 = 15_000;

/// A line that a plugin logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogLine {
    /// Unix milliseconds by the node's clock.
    pub at: i64,
    /// `info`, `warn` or `error`.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::log_levels))]
    pub level: String,
    /// The text. A long one is shortened, and then ends in an ellipsis.
    pub text: String,
}

/// A place in the lines that one plugin has logged in one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogPosition {
    /// When the numbering began, in Unix milliseconds. With the node, this identifies it.
    pub since: i64,
    /// The number of lines before this place.
    pub lines: u64,
}

/// Consecutive log lines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogExcerpt {
    /// The lines, oldest first.
    pub lines: Vec<LogLine>,
    /// The place after the last of them.
    pub end: LogPosition,
}

impl LogExcerpt {
    /// The lines in a run's record. `None` if its version did not number them.
    pub fn of_run(run: &RunRecord) -> Option<Self> {
        let detail = RunDetail::of(run);
        Some(Self {
            lines: detail.log,
            end: detail.log_end?,
        })
    }
}

/// The progress of a run that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Running {
    /// Plugin name.
    pub plugin: String,
    /// Plugin version.
    pub version: String,
    /// The node that runs it.
    pub node: String,
    /// Why it runs: `schedule`, `request` or `pass`.
    pub trigger: Option<String>,
    /// The id that its ticks can read.
    pub run_id: Option<String>,
    /// Start of the first tick, in Unix milliseconds by the node's clock.
    pub started: i64,
    /// How long it had been running when this was reported, in milliseconds.
    pub elapsed_ms: u64,
    /// The ticks that have begun.
    pub ticks: u64,
    /// The items that finished ticks reported as done.
    pub done: u64,
    /// Deleted objects and applied commands, including those of the current tick.
    pub changes: u64,
    /// The plugin's latest log line or summary.
    pub latest: String,
}

/// One plugin's activity on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// The run in progress, once it has lasted a second.
    pub running: Option<Running>,
    /// The latest lines, also of idle ticks.
    pub log: LogExcerpt,
}

impl Activity {
    /// The activity in a heartbeat, by plugin. `now` is the database's time.
    pub fn reported(node: &NodeRecord, now: i64) -> BTreeMap<String, Self> {
        let is_fresh = now.saturating_sub(node.seen.0) < STALE_AFTER_MS;
        let mut reported = Heartbeat::of(node).activity;
        if !is_fresh {
            for activity in reported.values_mut() {
                activity.running = None;
            }
        }
        reported
    }
}

/// The runs in progress that these heartbeats report. `now` is the database's time.
pub fn running(nodes: &[NodeRecord], now: i64) -> Vec<Running> {
    let all = nodes
        .iter()
        .flat_map(|node| Activity::reported(node, now).into_values());
    all.filter_map(|activity| activity.running).collect()
}

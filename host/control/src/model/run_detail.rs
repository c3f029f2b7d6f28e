//! The `detail` of a run in the history.

use std::collections::BTreeMap;

use aedile_log::RunRecord;
use serde::{Deserialize, Serialize};

use super::activity::{LogLine, LogPosition};
use super::not_exercised::NotExercised;
use super::readable_fields;
use super::reclaimed::Reclaimed;
use super::run_id::RunIdentity;
use super::totals::Totals;
use super::trigger::RunTrigger;

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Details of an entry. Its counts are those of its own ticks. All fields are optional, and older versions record fewer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Detail))]
#[serde(default)]
pub struct RunDetail {
    /// The id that its ticks can read. All entries of one run share it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub run_id: Option<String>,
    /// Its scheduled time, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = i64))]
    pub scheduled_at: Option<i64>,
    /// Why it ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(inline, value_type = RunTrigger))]
    pub trigger: Option<RunTrigger>,
    /// What the whole run had done by its end, including the run's earlier entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Totals))]
    pub totals: Option<Totals>,
    /// Whether the run was going on, so that a later entry with the same name takes its place.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_interim: bool,
    /// Whether its leader stopped after it, without a further tick.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_last_of_term: bool,
    /// The number of live ticks.
    pub ticks: u64,
    /// The items that the plugin processed.
    pub done: u64,
    /// The items that it could not process.
    pub failed: u64,
    /// Objects deleted plus commands that changed the state.
    pub effects: u64,
    /// The storage that it reclaimed, if recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Reclaimed))]
    pub reclaimed: Option<Reclaimed>,
    /// CPU time in milliseconds.
    pub cpu_ms: u64,
    /// The most memory that a tick used, in bytes.
    pub peak_memory: u64,
    /// Operations on the object store.
    pub storage_requests: u64,
    /// The revision that ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub revision: Option<u64>,
    /// Who requested the run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub asked_by: Vec<String>,
    /// The IDs of the requested runs that it served.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    pub requests: Option<Vec<String>>,
    /// Command counts by result.
    pub answers: BTreeMap<String, u64>,
    /// Command counts by command type and result.
    pub commands: BTreeMap<String, BTreeMap<String, u64>>,
    /// The rows that committed SQL statements have inserted, updated or deleted.
    pub changed_rows: u64,
    /// The warnings that databases gave about its SQL statements. Absent if there were none.
    #[serde(skip_serializing_if = "is_zero")]
    pub sql_warnings: u64,
    /// For how long the keys of its transactions are kept, in milliseconds. Absent if it used none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u64))]
    pub key_retention_ms: Option<u64>,
    /// Whether it has also begun a write without a key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_keyless_write: bool,
    /// Whether the run has failed for good, but may have committed. A retry settles that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_have_committed: bool,
    /// Object counts by deletion outcome.
    pub deletions: BTreeMap<String, u64>,
    /// Object IDs by deletion outcome.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub objects: BTreeMap<String, Vec<IdRange>>,
    /// Objects omitted from `objects` because of its size limit.
    pub objects_left_out: u64,
    /// The plugin's last log lines.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub log: Vec<LogLine>,
    /// Earlier lines omitted from `log`.
    pub log_left_out: u64,
    /// The place after the last line of `log`; absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(inline, value_type = LogPosition))]
    pub log_end: Option<LogPosition>,
    /// Lines dropped because the plugin exceeded its log limit.
    pub log_dropped: u64,
    /// What the dry runs of a promoted canary could not exercise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub not_exercised: Vec<NotExercised>,
}

impl RunDetail {
    /// That of the entry, without ticks, which ends a run.
    pub fn of_end(run: RunIdentity, trigger: RunTrigger, may_have_committed: bool) -> Self {
        Self {
            run_id: Some(run.id),
            scheduled_at: run.scheduled_at,
            trigger: Some(trigger),
            may_have_committed,
            ..Self::default()
        }
    }

    /// Reads a record. A field that another version omits or writes differently has its default.
    pub fn of(run: &RunRecord) -> Self {
        Self::deserialize(&run.detail).unwrap_or_else(|_| readable_fields(&run.detail))
    }
}

/// Whether `wanted` is an entry's name, or the id of its run.
pub fn is_run(entry: &RunRecord, wanted: &str) -> bool {
    super::runs::name(entry) == wanted || RunDetail::of(entry).run_id.as_deref() == Some(wanted)
}

/// The first and last ID of an inclusive range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(
    feature = "openapi",
    derive(utoipa::ToSchema),
    schema(min_items = 2, max_items = 2)
)]
pub struct IdRange(pub [u64; 2]);

impl IdRange {
    pub(crate) fn contains(self, id: u64) -> bool {
        let [first, last] = self.0;
        (first..=last).contains(&id)
    }
}

impl std::fmt::Display for IdRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            [first, last] if first == last => write!(f, "{first}"),
            [first, last] => write!(f, "{first}-{last}"),
        }
    }
}

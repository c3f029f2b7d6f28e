//! Node status, as shown by `aedile status` and stored in the heartbeat row.

use aedile_lease::{Frozen, frozen_by, is_native};
use aedile_log::{LeaseRecord, Log, LogError, NodeRecord};
use serde::{Deserialize, Serialize};

use crate::model::heartbeat::{Heartbeat, Permissions};
use crate::model::origin::Origin;
use crate::model::outcome::RunOutcome;
use crate::model::report::{LeftObject, ParkedProblem, Problem};
use crate::model::wait::Wait;

/// A node's role in the election for a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The node has not read the lease yet.
    #[default]
    Starting,
    /// The node does not contend for the lease; `detail` gives the reason.
    Ineligible,
    /// Another node holds the lease, or the lease is free.
    Follower,
    /// The node holds the lease.
    Holder,
    /// The lease database is unreachable.
    Unreachable,
    /// The lease database refuses writes.
    WrongRole,
    /// The node has stopped.
    Stopped,
}

/// A plugin's scheduling state on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum JobState {
    /// Loaded, and waiting for this node to become the leader.
    #[default]
    Ready,
    /// Waiting for the next tick.
    Waiting,
    /// A tick is running.
    Running,
    /// The last tick failed, so the next one is delayed.
    Backoff,
    /// Too many consecutive ticks failed. The plugin is retried after the quarantine
    /// period.
    Quarantined,
    /// Disabled by an operator.
    Disabled,
    /// Stopped on this node by its stop file.
    Stopped,
    /// No revision is loaded on this node; `wanted` gives the reason.
    Absent,
}

/// The desired (latest) revision of a deployed plugin, and its rollout state on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Wanted {
    /// Revision number.
    pub number: u64,
    /// Module digest. Empty for a built-in module or an unreadable revision.
    pub digest: String,
    /// Module version recorded in the revision.
    pub version: String,
    /// Rollout state on this node.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub state: WantedState,
}

/// The rollout state of a revision on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum WantedState {
    /// The revision is in effect. It does not tick if it disables the plugin.
    #[default]
    Running,
    /// The module is being fetched.
    Fetching,
    /// The module is being compiled.
    Compiling,
    /// The revision is ready and takes over when the current tick ends.
    Swapping,
    /// The module requires grants that it has not been given.
    NeedsApproval {
        /// The grants that are missing.
        missing: Vec<String>,
        /// The command that grants them.
        command: String,
    },
    /// The revision cannot run on this node.
    Refused {
        /// The cause and the remedy.
        reason: String,
    },
    /// Fetching the module failed and will be retried.
    Retrying {
        /// The latest error.
        reason: String,
        /// Number of attempts so far.
        tries: u32,
    },
    /// The revision makes dry runs alongside the current version. Its changes are not
    /// applied.
    Canary {
        /// Runs compared on this node. The count restarts with each new leader.
        done: u32,
        /// Runs required.
        of: u32,
        /// Runs in which its plan differed from the current version's.
        differing: u32,
        /// The last difference.
        #[cfg_attr(feature = "openapi", schema(required))]
        last: Option<String>,
        /// Why it will not be promoted automatically. Omitted while it still can be.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "openapi", schema(nullable = false))]
        awaits_promotion: Option<String>,
    },
}

impl WantedState {
    /// The state's name in JSON.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Fetching => "fetching",
            Self::Compiling => "compiling",
            Self::Swapping => "swapping",
            Self::NeedsApproval { .. } => "needs-approval",
            Self::Refused { .. } => "refused",
            Self::Retrying { .. } => "retrying",
            Self::Canary { .. } => "canary",
        }
    }
}

/// An automatic rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RolledBack {
    /// The revision that was rolled back.
    pub number: u64,
    /// Version of its module.
    pub version: String,
    /// Digest of its module.
    pub digest: String,
    /// The node that rolled it back.
    pub by: String,
    /// The reason for the rollback.
    pub why: String,
    /// Time of the rollback, in Unix milliseconds by the database clock.
    pub at: i64,
}

/// The limits that a plugin runs with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Limits))]
pub struct EffectiveLimits {
    /// Bytes of linear memory.
    pub memory: u64,
    /// CPU time per tick, in milliseconds.
    pub cpu_ms: u64,
    /// Wall-clock time per tick, in milliseconds.
    pub wall_ms: u64,
    /// Bytes that one host call may carry in each direction.
    pub host_call_bytes: u64,
    /// Bytes of log output per tick.
    pub log_bytes: u64,
    /// Commands per tick.
    pub commands: u64,
    /// Object store requests per tick.
    pub storage_operations: u64,
    /// Bytes that the plugin's keys may occupy in the replicated state. Unset if the node
    /// has no such limit.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub kv_bytes: Option<u64>,
}

impl From<&aedile_engine::Limits> for EffectiveLimits {
    fn from(limits: &aedile_engine::Limits) -> Self {
        let millis =
            |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Self {
            memory: limits.memory as u64,
            cpu_ms: millis(limits.cpu),
            wall_ms: millis(limits.wall),
            host_call_bytes: limits.host_call_bytes as u64,
            log_bytes: limits.log_bytes as u64,
            commands: limits.commands,
            storage_operations: limits.storage_operations,
            kv_bytes: Some(limits.kv_bytes),
        }
    }
}

/// The contents of this node's stop file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StopFile {
    /// Path of the file.
    pub path: String,
    /// The plugins that it stops; `*` stops all.
    pub plugins: Vec<String>,
    /// Why the file cannot be used, or a name in it that matches no plugin.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub problem: Option<String>,
}

/// How the last tick of a plugin ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LastTick {
    /// Start time, in Unix milliseconds by this node's clock.
    pub started: i64,
    /// Duration in milliseconds.
    pub took_ms: u64,
    /// One of `done`, `more`, `retry`, `reject`, `trap`, `limit`, `lease-lost`,
    /// `host-error` or `waiting`.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::tick_outcome))]
    pub outcome: RunOutcome,
    /// The plugin's summary, or the error.
    pub summary: String,
    /// CPU time in milliseconds.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub cpu_ms: u64,
    /// Peak linear memory in bytes.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub peak_memory: u64,
    /// Whether its input keeps it out of the job's health.
    #[serde(skip)]
    pub is_outside_health: bool,
}

/// What one node reports about one job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = PluginStatus))]
pub struct JobReport {
    /// Plugin name.
    pub name: String,
    /// Plugin version.
    pub version: String,
    /// Digest of the running module, in hexadecimal.
    pub digest: String,
    /// Source of the module: `built-in`, a file path or a revision.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub origin: Origin,
    /// The named lease whose holder runs the plugin. Unset for the shared lease.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub lease: Option<String>,
    /// The running revision. Unset for a plugin file or an unchanged built-in plugin.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub revision: Option<u64>,
    /// The desired revision. Unset if nothing has been deployed.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub wanted: Option<Wanted>,
    /// The revision that was rolled back automatically. Cleared by the next deploy.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub rolled_back_from: Option<RolledBack>,
    /// Human-readable schedule.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub schedule: String,
    /// The limits in effect.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub limits: EffectiveLimits,
    /// Scheduling state.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub state: JobState,
    /// The last tick on this node.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub last: Option<LastTick>,
    /// When the next tick is due, in Unix milliseconds by this node's clock. Unset while
    /// this node is not the leader.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub next: Option<i64>,
    /// Ticks since the process started.
    pub ticks: u64,
    /// Failed ticks since the process started.
    pub failed: u64,
    /// CPU time since the process started, in milliseconds.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub cpu_ms: u64,
    /// Consecutive failed ticks.
    pub failures: u32,
    /// Modules loaded since the process started, including the first.
    pub loads: u64,
    /// The error from the last failed tick.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub error: Option<String>,
    /// Counters and gauges of the plugin.
    pub metrics: std::collections::BTreeMap<String, f64>,
    /// What its due run waits for.
    #[serde(skip)]
    pub wait: Option<Wait>,
    /// Why its canary fails or waits.
    #[serde(skip)]
    pub canary_error: Option<String>,
    /// What it may do, unless a revision says.
    #[serde(skip)]
    pub permissions: Option<Permissions>,
}

impl JobReport {
    /// Whether it was loaded from a plugin directory.
    pub(crate) fn is_from_file(&self) -> bool {
        self.origin.module_file().is_some()
    }

    /// Whether it has paused its run.
    pub fn is_paused(&self) -> bool {
        self.wait.as_ref().is_some_and(Wait::is_pause)
    }
}

/// Counts of pending maintenance work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Backlog {
    /// Marks in the destroyed queue.
    pub destroyed: u64,
    /// Object ids that are reserved but not committed.
    pub reservations: u64,
    /// Objects in the catalog.
    pub objects: u64,
    /// Objects that are not retried until an operator intervenes.
    pub parked: u64,
    /// Marks found so far that contradict the catalog.
    pub conflicts: u64,
    /// Objects whose deletion failed and will be retried.
    pub backed_off: u64,
    /// Marks that this node knows to be protected by a hold.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: u64,
    /// Marks that are still inside the undelete window.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub waiting: u64,
}

/// The delay between marking an object as destroyed and deleting it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UndeleteWindow {
    /// Length of the window in milliseconds.
    pub min_age_ms: u64,
    /// Marks with a sequence number below this value are past the window.
    pub ripe: u64,
}

/// Results of the last complete orphan sweep in this term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Orphans))]
pub struct OrphanStatus {
    /// Completion time, in Unix milliseconds by the database clock.
    pub at: i64,
    /// Keys of any kind in the store.
    pub listed: u64,
    /// Data objects in the store.
    pub objects: u64,
    /// Orphans found.
    pub orphans: u64,
    /// Total size of the orphans in bytes.
    pub bytes: u64,
    /// Orphans that were past the grace period.
    pub ripe: u64,
    /// Why orphan deletion is blocked, if it is.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: Option<String>,
}

/// This node's role for a named lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NamedLease {
    /// Lease name.
    pub name: String,
    /// The holder name that this node uses for the lease.
    pub holder: String,
    /// This node's role.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub role: Role,
    /// The current leader, or why this node does not contend.
    pub detail: String,
    /// This node's epoch if it is the leader, otherwise the last epoch observed.
    pub epoch: u64,
    /// Milliseconds for which this node may still act as leader. Unset unless it is the
    /// leader.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub authority_ms: Option<u64>,
}

/// The status of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Status {
    /// Name of this node.
    pub node: String,
    /// Name under which this node holds the lease.
    pub holder: String,
    /// Version of the program.
    pub version: String,
    /// Process start time, in Unix milliseconds by this node's clock.
    pub started: i64,
    /// Heartbeat interval in milliseconds.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub heartbeat_ms: u64,
    /// This node's role for the shared lease.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub role: Role,
    /// The current leader, or why this node does not contend.
    pub detail: String,
    /// This node's epoch if it is the leader, otherwise the last epoch observed.
    pub epoch: u64,
    /// Milliseconds for which this node may still act as leader. Unset unless it is the
    /// leader.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub authority_ms: Option<u64>,
    /// The named leases that plugins use.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub named_leases: Vec<NamedLease>,
    /// Terms that this process has held.
    pub terms: u64,
    /// Index of the last applied log row.
    pub applied_index: u64,
    /// The current problem with the metadata log, if any.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub log: Option<String>,
    /// The current problem with the object store, if any: it appears to belong to another
    /// cluster, which blocks all deletion, or its last health check failed.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub store_suspect: Option<String>,
    /// Notes about the store's configuration, for example that it retains deleted objects.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub store_notes: Vec<String>,
    /// Plugins, sorted by name.
    pub plugins: Vec<JobReport>,
    /// Plugins that failed to load.
    pub problems: Vec<Problem>,
    /// The contents of this node's stop file, if it exists.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub stop_file: Option<StopFile>,
    /// Pending maintenance work.
    pub backlog: Backlog,
    /// Results of the orphan sweep. Unset until one completes in this term.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub orphans: Option<OrphanStatus>,
    /// Counts of parked objects, as (reason, count) pairs.
    pub parked_reasons: Vec<(String, u64)>,
    /// Up to 100 parked objects.
    pub parked: Vec<LeftObject>,
    /// Unreadable records of parked objects.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub parked_problems: Vec<ParkedProblem>,
    /// Up to 100 marks that contradict the catalog.
    pub conflicts: Vec<LeftObject>,
    /// Up to 100 objects whose deletion failed.
    pub failing: Vec<LeftObject>,
    /// Up to 100 marks that are protected by a hold.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: Vec<LeftObject>,
    /// The undelete window, if enabled.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub undelete_window: Option<UndeleteWindow>,
}

impl Status {
    /// Maximum length of `parked`, `conflicts`, `failing` and `held`.
    pub const LISTED: usize = 100;
}

/// Heartbeat interval assumed for a node whose row omits it.
const DEFAULT_HEARTBEAT_MS: i64 = 30_000;
/// Lower bound on the heartbeat timeout, because a busy machine can pause.
const MIN_SILENCE_MS: i64 = 10_000;

/// Whether a node has missed three heartbeats and is presumed dead. `now` is the database
/// time in Unix milliseconds.
pub fn is_gone(record: &NodeRecord, now: i64) -> bool {
    let interval = match Heartbeat::of(record).status.heartbeat_ms {
        0 => DEFAULT_HEARTBEAT_MS,
        reported => i64::try_from(reported).unwrap_or(i64::MAX),
    };
    let silence = interval.saturating_mul(3);
    now.saturating_sub(record.seen.0) > silence.max(MIN_SILENCE_MS)
}

/// The status of a lease row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Lease))]
pub struct LeaseStatus {
    /// Lease name. `shared` is the row that PicoMQ nodes also contend for.
    pub name: String,
    /// The current holder. Unset if the lease is free or frozen.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub holder: Option<String>,
    /// Who froze the lease, if it is frozen.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub frozen: Option<String>,
    /// The most recent holder. Empty if the lease has never been held.
    pub last_holder: String,
    /// Whether the holder is a PicoMQ node.
    pub native: bool,
    /// The fencing token.
    pub epoch: u64,
    /// Expiry time in Unix milliseconds; 0 after a release.
    pub expires: i64,
    /// Milliseconds until expiry, by the database clock.
    pub left_ms: u64,
}

impl LeaseStatus {
    /// When the freeze ends, in Unix milliseconds. `None` for an indefinite freeze.
    pub fn frozen_until(&self, now: i64) -> Option<i64> {
        Frozen::until(self.expires, now)
    }

    /// Whether this is the row of `lease`, and `holder` holds it.
    pub fn is_held_by(&self, lease: &str, holder: &str) -> bool {
        self.name == lease && self.holder.as_deref() == Some(holder)
    }

    /// Interprets `row` at database time `now`.
    pub fn new(row: LeaseRecord, now: i64) -> Self {
        let left_ms = u64::try_from(row.expires.0.saturating_sub(now)).unwrap_or(0);
        let held = left_ms > 0 && !row.holder.is_empty();
        let frozen = if held {
            frozen_by(&row.holder).map(str::to_owned)
        } else {
            None
        };
        let holder = if held && frozen.is_none() && row.holder != aedile_lease::RESERVED {
            Some(row.holder.clone())
        } else {
            None
        };
        Self {
            name: row.name,
            holder,
            frozen,
            native: is_native(&row.holder),
            last_holder: row.holder,
            epoch: row.epoch,
            expires: row.expires.0,
            left_ms,
        }
    }
}

/// Reads every lease row, as of the current database time.
///
/// # Errors
/// A database query fails.
pub async fn lease_statuses(log: &Log) -> Result<Vec<LeaseStatus>, LogError> {
    let now = log.database_now().await?.0;
    let rows = log.records().leases().await?.into_iter();
    Ok(rows.map(|row| LeaseStatus::new(row, now)).collect())
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_is_gone_after_three_of_its_own_heartbeats() {
        for (status, silence) in [
            (json!({"heartbeat_ms": 3_600_000}), 10_800_000),
            (json!({"heartbeat_ms": 5_000}), 15_000),
            (json!({"heartbeat_ms": 1_000}), 10_000),
            // A row from an older version, and a row without a status.
            (json!({"node": "a"}), 90_000),
            (json!(null), 90_000),
        ] {
            let record = NodeRecord {
                node: "a".to_owned(),
                started: UnixMillis(0),
                seen: UnixMillis(1_000),
                version: "0.1.0".to_owned(),
                applied_index: 0,
                status,
            };
            assert!(!is_gone(&record, 1_000 + silence), "{record:?}");
            assert!(is_gone(&record, 1_001 + silence), "{record:?}");
        }
    }
}

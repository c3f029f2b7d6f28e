//! What a cluster has decided about its jobs, and what its nodes report. Nothing here runs a job, so
//! nodes and commands share it.
//!
//! | Module | Subject |
//! |---|---|
//! | [`model`] | Options, a job's settings and schedule, outcomes and reports. It imports no other module |
//! | [`revisions`] | Each job's module and settings, and its live version and candidate |
//! | [`runs`] | Requests, approvals, marks and unfinished runs |
//! | [`status`] | Each job's status and health |
//! | [`leases`] | Freezes, step-downs and the history of terms |
//! | [`node`] | A node's own configuration |
//! | [`keys`] | Writes of the host's own keys |
//! | [`failover`] | What the database has lost |
//! | [`picomq`] | Holds, parked objects and PicoMQ's dialects |
//!
//! To embed Aedile, start with `aedile-ops`.

pub mod failover;
pub mod keys;
pub mod leases;
pub mod model;
pub mod node;
pub mod picomq;
pub mod revisions;
pub mod runs;
pub mod status;

pub use failover::lost_commits::{LossRecord, mark_edit};
pub use keys::confirm::write_keys;
pub use leases::freeze::{freeze, freeze_scope, freezer_for, unfreeze};
pub use leases::lease_history::{TermStatus, last_pass_warnings, terms};
pub use leases::open_terms::{OpenTerm, TermWatch};
pub use leases::step_down::{COOL_DOWN, LONGEST_COOL_DOWN, StepDown, ask_to_step_down, step_downs};
pub use model::counted::Counted;
pub use model::entropy::nonce;
pub use model::error::RuntimeError;
pub use model::heartbeat::{ArchiveHealth, Heartbeat, Permissions, latest_leader};
pub use model::join_clauses;
pub use model::keyed_writes::RECENT_ENTRIES;
pub use model::limit_changes::LimitChanges;
pub use model::not_exercised::{PREPARED_WRITES, shown_result};
pub use model::options::{Builtin, GcOptions, Quotas, Retries, RuntimeOptions};
pub use model::origin::Origin;
pub use model::orphan::OrphanOptions;
pub use model::outcome::RunOutcome;
pub use model::reclaimed::{Reclaimed, ReclaimedTotals, WithReclaimed};
pub use model::report::{Outcome, PassTotals, Problem};
pub use model::run_detail::{IdRange, RunDetail, is_run};
pub use model::run_limits::{RunLimitError, RunLimits};
pub use model::spec::{DEFAULT_GRANTS, JobSpec, Schedule};
pub use model::spelling::{nearest, similar_names};
pub use model::status::{
    Backlog, EffectiveLimits, JobReport, JobState, LastTick, LeaseStatus, NamedLease, OrphanStatus,
    Role, RolledBack, Status, StopFile, UndeleteWindow, Wanted, WantedState,
};
pub use model::stop_progress::StopProgress;
pub use model::store_record::{KEY as STORE_KEY, confirmed_at, record_store, records_other_store};
pub use model::timetable::{
    Recurrence, check_cron, cron_local_time, cron_warning, cron_zone, describe_cron,
    next_cron_runs, zone_rules,
};
pub use model::trigger::{Items, RunTrigger};
pub use model::wait::UNVERIFIED_ADDRESS;
pub use node::listings::ListedService;
pub use node::node_config::{NodeConfig, configured_run_limits};
pub use picomq::hold::lost::UNDELETE_HOLDER;
pub use picomq::uncommitted::Uncommitted;
#[doc(inline)]
pub use picomq::{compat, explain, hold, parked};
pub use revisions::approval::requested_grants;
pub use revisions::archiving::{ProposedConfigs, deployment_ranks};
pub use revisions::change::{
    ChangeError, Current, Rollback, builtin_record, check_who, check_why, current,
    prepare_rollback, unreadable,
};
pub use revisions::cron_history::{inherit_cron_times, last_in_force};
pub use revisions::decisions::carried_decisions;
pub use revisions::group::{Membership, is_pruning};
pub use revisions::instance::{instance_name, instance_of, is_job_name, module_of};
pub use revisions::local::uses_local_settings;
pub use revisions::probation::{is_healthy, knows_state};
pub use revisions::prune::{Prune, delete_keys};
pub use revisions::read::{
    Damage, Damaged, Revision, before, first_number, history, latest, latest_number, names,
    not_exercised_by_canary, revision,
};
pub use revisions::record::{Action, ModuleRef, Record, StoredModule};
pub use revisions::repetition::Repetition;
pub use revisions::rollback::{may_roll_back, withheld_rollback};
pub use revisions::settings::{
    RecordError, check_declared_lease, check_lease, check_named_lease_allowed, check_prefix,
    check_scope, grant_command, missing_grants,
};
pub use revisions::stand_in::{NO_STAND_IN, has_effects, reconfigures_effects};
pub use revisions::standalone::{STANDALONE_REASON, is_standalone_default};
pub use revisions::state_version::{
    key as state_version_key, read as state_version, write as put_state_version,
};
pub use revisions::unproven::{awaited_promotion, why_unproven};
pub use revisions::versions::Versions;
pub use revisions::write::{
    ControlError, WriteOptions, WriteOutcome, check_storable, write, write_revision,
};
pub use runs::held::{approved_key, awaits_approval, held_key, put_approval};
pub use runs::new_runs::{force_new_run, run_in_doubt};
pub use runs::requested::finish::{cancel_run, record_cancellations};
pub use runs::requested::lookup::{RequestFilter, Tables};
pub use runs::requested::queue::{Declared, RetriedRun, waiting_runs};
pub use runs::requested::suspension::{resume_run, suspend_runs};
pub use runs::requested::{RequestedRun, RunState, job_of};
pub use runs::resumable::{RunOrigin, RunStage, UnfinishedRun, continuation};
pub use runs::run_now::{
    RunRequest, ask_for_run, ask_for_tick, check_input, run_now, run_requests, submit_run,
};
pub use runs::unsettled::{Doubt, UnsettledRun, retry_advice};
pub use status::job_health::due::{
    inherit_last_run, last_begun_time, last_run_time, unrecorded_run_time,
};
pub use status::job_health::facts::{Attempt, RunResult};
pub use status::job_health::roster::KnownFacts;
pub use status::job_health::{HealthState, JobHealth};
pub use status::job_status::{ClusterReport, Heartbeats, JobStatus, Jobs};
pub use status::running_settings::RunningSettings;
pub use status::waiting::{WaitKind, WaitReason};

/// Key prefix of plugin revisions and run requests.
pub const PREFIX: &str = "aedile/plugin/";

/// Format version of the stored values.
const VERSION: u64 = 1;

/// Maximum record size in bytes. Every snapshot contains every record.
const MAX_RECORD_BYTES: usize = 256 << 10;

/// Highest number of a revision: its key has ten digits.
const MAX_REVISION: u64 = 9_999_999_999;

/// The display name of the lease row that PicoMQ nodes also contend for.
pub const SHARED_LEASE: &str = "shared";

/// Whether `name` is a valid plugin name: 1 to 64 characters of `a-z`, `0-9` and `-`, beginning
/// with a letter.
pub fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len())
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

/// The key of a revision.
pub fn revision_key(name: &str, number: u64) -> String {
    format!("{PREFIX}{name}/rev/{number:010}")
}

/// Whether two states share the memory of every value below `prefix`, so that parsing them would
/// give the same result.
fn shares_values(prefix: &str, one: &aedile_state::State, other: &aedile_state::State) -> bool {
    let mut one = one.kv_scan(prefix, None);
    let mut other = other.kv_scan(prefix, None);
    loop {
        match (one.next(), other.next()) {
            (None, None) => return true,
            (Some((a, x)), Some((b, y))) if std::ptr::eq(x, y) && a == b => {}
            _ => return false,
        }
    }
}

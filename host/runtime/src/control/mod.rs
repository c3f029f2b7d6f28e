//! Operator controls: plugin revisions, holds, parked objects and lease requests.
//!
//! Plugin revisions are stored in the control range of the replicated key-value map, so
//! every node learns of a deploy by applying the log. The log has no compare-and-set, so
//! entries are never overwritten. Each change is one `PutKvIfAbsent` of the next revision,
//! and the loser of a race is given the winning revision. Revisions are the plugin's
//! history, and only a [`Prune`] deletes them.
//!
//! # Keys below [`PREFIX`]
//! - `<name>/rev/NNNNNNNNNN`: a [`Record`] as JSON, numbered consecutively from 1. It
//!   contains the complete settings after the change.
//! - `<name>/run/…`: a [`RunRequest`], which is deleted once its [`RequestedRun`] has ended.
//!
//! [`StepDown`] requests are stored below `aedile/lease/`.
//!
//! Plugins cannot write these keys. An unreadable entry is reported and left unchanged, and
//! the previous revision keeps running.
//!
//! To make a change, read the settings with [`current`], edit the [`Record`], and call
//! [`write()`].

pub(crate) mod approval;
pub(crate) mod archiving;
mod change;
pub(crate) mod confirm;
pub(crate) mod confirmed_write;
pub(crate) mod cron_history;
pub(crate) mod decisions;
pub(crate) mod earlier;
mod freeze;
pub(crate) mod group;
pub(crate) mod held;
pub(crate) mod instance;
pub(crate) mod job_health;
pub(crate) mod job_status;
pub(crate) mod key_subject;
pub(crate) mod lease_history;
pub(crate) mod listings;
mod local;
pub(crate) mod losses;
pub(crate) mod lost_commits;
pub(crate) mod new_runs;
pub(crate) mod node_config;
pub(crate) mod open_terms;
pub(crate) mod pass_run;
pub(crate) mod pattern;
pub(crate) mod picomq;
pub(crate) mod probation;
pub(crate) mod prune;
pub(crate) mod read;
mod record;
pub(crate) mod repetition;
pub(crate) mod requested;
pub(crate) mod resumable;
pub(crate) mod rollback;
pub(crate) mod run_mark;
pub(crate) mod run_now;
mod running_settings;
pub(crate) mod settings;
pub(crate) mod stand_in;
pub(crate) mod standalone;
pub(crate) mod state_version;
mod step_down;
pub(crate) mod stop_file;
mod stored;
pub(crate) mod unchanged;
pub(crate) mod unproven;
pub(crate) mod unsettled;
pub(crate) mod upgrade;
pub(crate) mod versions;
pub(crate) mod waiting;
pub(crate) mod write;

#[cfg(test)]
mod tests;

pub use approval::requested_grants;
pub use archiving::{ProposedConfigs, deployment_ranks};
pub use change::{
    ChangeError, Current, Rollback, builtin_record, check_who, check_why, current,
    prepare_rollback, unreadable,
};
pub use confirm::write_keys;
pub use cron_history::{inherit_cron_times, last_in_force};
pub use decisions::carried_decisions;
pub use freeze::{freeze, freeze_scope, freezer_for, unfreeze};
pub use group::{Membership, is_pruning};
pub use held::{approved_key, awaits_approval, held_key, put_approval};
pub use instance::{instance_name, instance_of, is_job_name, module_of};
pub use job_health::due::{inherit_last_run, last_begun_time, last_run_time, unrecorded_run_time};
pub use job_health::roster::KnownFacts;
pub use job_status::{ClusterReport, Heartbeats, JobStatus, Jobs};
pub use lease_history::last_pass_warnings;
pub use listings::ListedService;
pub use local::uses_local_settings;
pub use lost_commits::{LossRecord, mark_edit};
pub use new_runs::{force_new_run, run_in_doubt};
pub use node_config::{NodeConfig, configured_run_limits};
pub use open_terms::{OpenTerm, TermWatch};
pub use picomq::hold::lost::UNDELETE_HOLDER;
pub use picomq::uncommitted::Uncommitted;
#[doc(inline)]
pub use picomq::{compat, explain, hold, parked};
pub use probation::is_healthy;
pub use probation::knows_state;
pub use prune::Prune;
pub use prune::delete_keys;
pub use read::{Damage, Damaged, Revision, before, first_number, history, latest, names, revision};
pub use read::{latest_number, not_exercised_by_canary};
pub use record::{Action, ModuleRef, Record, StoredModule};
pub use repetition::Repetition;
pub use requested::finish::{cancel_run, record_cancellations};
pub use requested::job_of;
pub use requested::lookup::{RequestFilter, Tables};
pub use requested::queue::{Declared, RetriedRun, waiting_runs};
pub use requested::suspension::{resume_run, suspend_runs};
pub use requested::{RequestedRun, RunState};
pub use resumable::{RunOrigin, RunStage, UnfinishedRun, continuation};
pub use rollback::{may_roll_back, withheld_rollback};
pub(crate) use run_now::check_input;
pub use run_now::submit_run;
pub use run_now::{RunRequest, ask_for_run, ask_for_tick, run_now, run_requests};
pub use running_settings::RunningSettings;
pub use settings::{
    RecordError, check_lease, check_named_lease_allowed, check_prefix, grant_command,
    missing_grants,
};
pub use settings::{check_declared_lease, check_scope};
pub use stand_in::{NO_STAND_IN, has_effects, reconfigures_effects};
pub use standalone::{STANDALONE_REASON, is_standalone_default};
pub use state_version::{
    key as state_version_key, read as state_version, write as put_state_version,
};
pub(crate) use step_down::step_downs;
pub use step_down::{COOL_DOWN, LONGEST_COOL_DOWN, StepDown, ask_to_step_down};
pub use unproven::{awaited_promotion, why_unproven};
pub use unsettled::{Doubt, UnsettledRun, retry_advice};
pub use versions::Versions;
pub use waiting::{WaitKind, WaitReason};
pub use write::{ControlError, WriteOutcome, write};
pub use write::{WriteOptions, check_storable, write_revision};

pub use crate::model::limit_changes::LimitChanges;
pub use crate::model::spec::{DEFAULT_GRANTS, Schedule};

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

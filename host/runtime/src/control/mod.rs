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
//!   contains the complete settings after the change, except the run limits and the group, which are stored beside it.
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
pub(crate) mod cluster_plugins;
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
pub(crate) mod released;
pub(crate) mod repetition;
pub(crate) mod requested;
pub(crate) mod resumable;
pub(crate) mod rollback;
mod run_limits;
pub(crate) mod run_mark;
pub(crate) mod run_now;
pub(crate) mod settings;
pub(crate) mod stand_in;
pub(crate) mod standalone;
pub(crate) mod state_version;
mod step_down;
pub(crate) mod stop_file;
pub(crate) mod unchanged;
pub(crate) mod unproven;
pub(crate) mod unsettled;
pub(crate) mod versions;
pub(crate) mod waiting;
pub(crate) mod write;

#[cfg(test)]
mod tests;

pub use change::{
    ChangeError, Current, Rollback, builtin_record, check_who, check_why, current,
    prepare_rollback, unreadable,
};
pub use freeze::{freeze, freeze_scope, freezer_for, unfreeze};
pub(crate) use instance::is_plugin_name;
pub use local::uses_local_settings;
pub use node_config::NodeConfig;
pub use picomq::uncommitted::Uncommitted;
#[doc(inline)]
pub use picomq::{compat, explain, hold, parked};
pub use probation::is_healthy;
pub use prune::Prune;
pub(crate) use read::latest_number;
pub use read::{Damage, Damaged, Revision, before, first_number, history, latest, names, revision};
pub use record::{Action, LimitChanges, ModuleRef, Record, Schedule, StoredModule};
pub use released::check_named_lease_allowed;
pub use requested::{RequestedRun, RunState};
pub use run_limits::run_limits;
pub(crate) use run_now::check_input;
pub use run_now::{RunRequest, ask_for_run, ask_for_tick, run_now, run_requests};
pub use settings::{RecordError, check_lease, check_prefix, grant_command, missing_grants};
pub(crate) use step_down::step_downs;
pub use step_down::{COOL_DOWN, LONGEST_COOL_DOWN, StepDown, ask_to_step_down};
pub use waiting::{WaitKind, WaitReason};
pub use write::{ControlError, WriteOutcome, write};

pub use crate::model::settings::DEFAULT_GRANTS;

// Released names.
#[doc(no_inline)]
pub use self::{
    DEFAULT_GRANTS as HARMLESS, Rollback as Back, WriteOutcome as Written,
    builtin_record as by_itself, check_named_lease_allowed as stays_shared,
    missing_grants as lacking, prepare_rollback as back,
};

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

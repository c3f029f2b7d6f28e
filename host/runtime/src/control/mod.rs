//! The control range of the replicated key-value map: what operators want of
//! each plugin, revision by revision.
//!
//! Every node learns of a deploy by applying the log. The log has no
//! compare-and-set, so an entry is never overwritten: an operator's action is
//! one `PutKvIfAbsent` of the plugin's next revision, and who comes second is
//! told who won. Nothing is removed either: the revisions are the history.
//!
//! # Layout, below [`PREFIX`]
//! - `<name>/rev/NNNNNNNNNN`: a [`Record`] as JSON, numbered from 1 without a
//!   gap. It holds the whole setting as it is to be after the action.
//! - `<name>/run/…`: a [`RunRequest`]: an operator wants one tick now. The
//!   holder removes the key and runs the tick.
//!
//! Beside it, below `aedile/lease/`, lie the requests to give the lease up.
//!
//! No plugin may write there. An entry that cannot be read is named and left as
//! it is; what ran before goes on.
//!
//! Read in this order: `record` (what a revision says), `read` (the revisions of
//! a view), `settings` (from a record to what a plugin runs with), `change` (what
//! an operator's change makes of the newest revision), `write` (the next
//! revision), `run_now`, and `step_down` and `freeze`, which are about the leases.

mod change;
pub mod compat;
pub mod explain;
mod freeze;
pub mod hold;
pub(crate) mod lease_history;
pub mod parked;
mod read;
mod record;
mod run_now;
mod settings;
mod step_down;
pub(crate) mod stop_file;
mod write;

#[cfg(test)]
mod tests;

pub use change::{
    Back, ChangeError, Current, back, by_itself, check_who, check_why, current, unreadable,
};
pub use freeze::{freeze, freeze_scope, freezer_for, unfreeze};
pub use read::{Damage, Damaged, Revision, before, history, latest, names, revision};
pub use record::{Action, LimitChanges, ModuleRef, Record, Schedule, StoredModule};
pub(crate) use run_now::nonce;
pub use run_now::{RunRequest, ask_for_tick, run_now, run_requests};
pub use settings::{RecordError, check_lease, check_prefix, grant_command, lacking, stays_shared};
pub(crate) use step_down::step_downs;
pub use step_down::{COOL_DOWN, LONGEST_COOL_DOWN, StepDown, ask_to_step_down};
pub use write::{ControlError, Written, write};

pub use crate::model::settings::HARMLESS;

/// Where all of it is.
pub const PREFIX: &str = "aedile/plugin/";

/// The form of a value.
const VERSION: u64 = 1;

/// Largest record, in bytes: it lies in every snapshot.
const LARGEST: usize = 256 << 10;

/// Highest number of a revision: its key has ten digits.
const LAST: u64 = 9_999_999_999;

/// How people call the lease row that PicoMQ nodes contend for too.
pub const SHARED_LEASE: &str = "shared";

/// Whether it can be a plugin's name: 1 to 64 of `a-z`, `0-9` and `-`, beginning
/// with a letter, as manifests have it.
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

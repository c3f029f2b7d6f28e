//! What a standalone database stores about commits that it has lost.
//!
//! | Key | Value |
//! |---|---|
//! | `aedile/lost-commits/TIME-NODE` | A [`LossRecord`] |
//! | `aedile/plugin-edited/NAME/TIME` | Nothing of meaning. It tells an operator's edit of keys from the plugin's own writes |
//!
//! A plugin *waits* for an operator by a revision that disables it, which every release honours.

use std::collections::BTreeSet;

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use crate::revisions::read::numbers;
use crate::revisions::rollback::AUTOMATIC_AUTHOR;
use crate::{Action, Record, revision};

const LOSSES: &str = "aedile/lost-commits/";
const LOSSES_KEPT: usize = 16;
/// Key prefix of the markers that record edits of a job's keys.
pub const EDITS: &str = "aedile/plugin-edited/";
/// The markers that are kept for each plugin.
pub const EDITS_KEPT: usize = 8;
/// How the reason of a wait begins. It is stored, so it must not change.
pub const WAIT_REASON: &str = "the database lost an operator's decision";

/// What one node knew about a loss.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LossRecord {
    /// When it was recorded, in Unix milliseconds by the database clock.
    pub at_ms: i64,
    /// The node's name.
    pub node: String,
    /// The last row that the node had applied.
    pub applied: u64,
    /// How many rows were lost, at least.
    pub rows: u64,
    /// The first few of the operators' actions among them, in words.
    pub actions: BTreeSet<String>,
}

impl LossRecord {
    /// The readable records, oldest first.
    pub fn all(state: &State) -> Vec<Self> {
        let values = state.kv_scan(LOSSES, None).map(|(_, value)| value);
        values.flat_map(serde_json::from_slice).collect()
    }

    /// The commands that store it once, however often they are appended, and drop the oldest.
    pub fn store(&self, state: &State, noticed_ms: i64) -> Vec<Command> {
        let mut commands = make_room(state, LOSSES, LOSSES_KEPT);
        commands.push(Command::PutKvIfAbsent {
            key: format!("{LOSSES}{noticed_ms:020}-{}", self.node),
            value: serde_json::json!(self).to_string().into_bytes(),
        });
        commands
    }
}

/// The commands that follow an operator's edit of a plugin's keys. `nonce` tells it from another
/// in the same millisecond.
pub fn mark_edit(state: &State, plugin: &str, at_ms: i64, nonce: u64) -> Vec<Command> {
    let prefix = format!("{EDITS}{plugin}/");
    let mut commands = make_room(state, &prefix, EDITS_KEPT);
    commands.push(Command::PutKv {
        key: format!("{prefix}{at_ms:020}"),
        value: nonce.to_string().into_bytes(),
    });
    commands
}

/// Deletes the first keys below `prefix`, so that one more makes at most `kept`.
fn make_room(state: &State, prefix: &str, kept: usize) -> Vec<Command> {
    let surplus = state.kv_scan(prefix, None).count().saturating_sub(kept - 1);
    let oldest = state.kv_scan(prefix, None).take(surplus);
    oldest
        .map(|(key, _)| Command::DeleteKv {
            key: key.to_owned(),
        })
        .collect()
}

/// Whether a node wrote this revision to make its plugin wait.
pub fn is_wait(record: &Record) -> bool {
    record.action == Action::Disable
        && record.who.starts_with(AUTOMATIC_AUTHOR)
        && record.why.starts_with(WAIT_REASON)
}

/// The revision that makes a plugin wait, until an operator enables, disables or removes it.
pub fn current_wait(state: &State, name: &str) -> Option<Record> {
    numbers(state, name)
        .map_while(|number| Some(revision(state, name, number)?.ok()?.record))
        .take_while(|record| !record.spec.enabled && !record.removed)
        .find(|record| record.action == Action::Disable)
        .filter(is_wait)
}

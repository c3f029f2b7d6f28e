//! Marks the canaries that only an operator may promote. The mark outlasts the leader that found the reason.

use aedile_state::{Command, State};

use crate::{Action, revision};

/// Key prefix of the marks, whose value is the reason.
pub(crate) const UNPROVEN_PREFIX: &str = "aedile/plugin-unproven/";

fn key(name: &str, number: u64) -> String {
    format!("{UNPROVEN_PREFIX}{name}/{number:010}")
}

/// The command that marks the canary of revision `number`.
pub fn mark_unproven(name: &str, number: u64, reason: &str) -> Command {
    Command::PutKv {
        key: key(name, number),
        value: reason.into(),
    }
}

/// Why the canary of revision `number` is not promoted automatically, if a leader has found a reason.
/// Disabling and enabling a job does not give it another canary.
pub fn why_unproven(state: &State, name: &str, number: u64) -> Option<String> {
    for number in (1..=number).rev() {
        if let Some(reason) = state.kv_get(&key(name, number)) {
            return Some(String::from_utf8_lossy(reason).into_owned());
        }
        let record = revision(state, name, number)?.ok()?.record;
        if record.canary == 0 || !matches!(record.action, Action::Disable | Action::Enable) {
            break;
        }
    }
    None
}

/// What an unproven canary waits for, in the words that follow "waits for".
pub fn awaited_promotion(name: &str, reason: &str) -> String {
    format!("`aedile plugin promote {name}`, because {reason}")
}

//! The two keys of a plugin's own by which it holds a run, and an operator approves that run.

use aedile_state::{Command, State};

use crate::keys::key_subject::PLUGINS;

/// The key in which a plugin describes the run that it holds.
pub fn held_key(plugin: &str) -> String {
    format!("{PLUGINS}{plugin}/held")
}

/// The key that has a copy of that description once an operator has approved it.
pub fn approved_key(plugin: &str) -> String {
    format!("{PLUGINS}{plugin}/approved")
}

/// The command that approves the run which `held` describes.
pub fn put_approval(plugin: &str, held: &[u8]) -> Command {
    Command::PutKv {
        key: approved_key(plugin),
        value: held.to_vec(),
    }
}

/// Whether a plugin has held a run, and no approval awaits its next one.
pub fn awaits_approval(state: &State, plugin: &str) -> bool {
    state.kv_get(&held_key(plugin)).is_some() && state.kv_get(&approved_key(plugin)).is_none()
}

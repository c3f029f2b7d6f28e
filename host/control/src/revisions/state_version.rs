//! The version of a plugin's stored state.
//!
//! The leader raises it to a module's `state-version` before that module's first live tick, so it
//! also covers a migration that was interrupted. Only an operator lowers it.

use aedile_state::{Command, State};

/// The key whose value is the version in decimal.
pub fn key(name: &str) -> String {
    format!("aedile/plugin-state/{name}")
}

/// The stored version, or 0. An unreadable value counts as the highest version.
pub fn read(state: &State, name: &str) -> u32 {
    match state.kv_get(&key(name)) {
        Some(value) => serde_json::from_slice(value).unwrap_or(u32::MAX),
        None => 0,
    }
}

/// The command that stores a version.
pub fn write(name: &str, version: u32) -> Command {
    Command::PutKv {
        key: key(name),
        value: version.to_string().into_bytes(),
    }
}

/// Refuses a module that knows only versions up to `known`, if the state is newer.
pub fn check(state: &State, name: &str, known: u32) -> Result<(), String> {
    let stored = read(state, name);
    if stored <= known {
        return Ok(());
    }
    Err(format!(
        "the stored state has version {stored}, but this module knows only version {known}; deploy \
         a module that knows it, or convert the state and run `aedile plugin keys set-version \
         {name} {known}`"
    ))
}

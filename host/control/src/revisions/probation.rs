//! Probation markers: what a revision's successful ticks have shown.

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::state_version;
use super::unchanged::equivalent_revisions;
use crate::{ModuleRef, history};

/// Key prefix of the markers.
pub(crate) const HEALTHY_PREFIX: &str = "aedile/plugin-good/";

/// The marker of a revision that has had a successful tick.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Marker {
    /// Whether no successful tick has done any work yet.
    pub idle: bool,
    /// The state version of the revision's module.
    pub state_version: u32,
}

impl Marker {
    /// The marker that the revision's own ticks have left.
    pub(crate) fn read(state: &State, name: &str, number: u64) -> Option<Self> {
        let value = state.kv_get(&healthy_key(name, number))?;
        // Releases up to 0.1.1 write `1`, and test only whether the key exists.
        Some(serde_json::from_slice(value).unwrap_or_default())
    }

    /// The command that stores this marker; `None` if the stored one says as much.
    pub fn write(mut self, state: &State, name: &str, number: u64) -> Option<Command> {
        if Self::read(state, name, number).is_some_and(|stored| self.idle || !stored.idle) {
            return None;
        }
        // The earlier revisions of this version may be pruned from now on.
        self.idle &= !has_passed_probation(state, name, number);
        let key = healthy_key(name, number);
        let value = serde_json::json!(self).to_string().into_bytes();
        Some(if self.idle {
            Command::PutKvIfAbsent { key, value }
        } else {
            Command::PutKv { key, value }
        })
    }
}

pub(crate) fn healthy_key(name: &str, number: u64) -> String {
    format!("{HEALTHY_PREFIX}{name}/{number:010}")
}

/// The markers of a revision, and of those that it continues unchanged.
fn markers(state: &State, name: &str, number: u64) -> impl Iterator<Item = Marker> {
    equivalent_revisions(state, name, number).filter_map(|number| Marker::read(state, name, number))
}

/// Whether a revision has had a successful tick. It can still be rolled back automatically until
/// such a tick has done work.
pub fn is_healthy(state: &State, name: &str, number: u64) -> bool {
    markers(state, name, number).next().is_some()
}

/// Whether a revision has completed work, which rules out its automatic rollback.
pub fn has_passed_probation(state: &State, name: &str, number: u64) -> bool {
    markers(state, name, number).any(|marker| !marker.idle)
}

/// Returns a test of whether the log alone shows that a module knows the plugin's stored state.
pub fn knows_state(state: &State, name: &str) -> impl Fn(&ModuleRef) -> bool + use<> {
    let stored = state_version::read(state, name);
    let mut modules = Vec::new();
    if stored > 0 {
        for revision in history(state, name).into_iter().flatten() {
            let marker = Marker::read(state, name, revision.number);
            if marker.is_some_and(|marker| marker.state_version >= stored) {
                modules.push(revision.record.module);
            }
        }
    }
    move |module| {
        stored == 0
            || modules
                .iter()
                .any(|known| known.digest() == module.digest())
    }
}

//! How a restore changes the deployed plugins. This module does no I/O.

use std::collections::BTreeSet;

use aedile_control as control;
use aedile_control::{Record, Versions, state_version};
use aedile_state::State;
use serde::Serialize;

use crate::Difference;
use crate::change::difference::differences;

/// A plugin whose deployment differs between the current state and the restored one.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct PluginChange {
    /// Its name.
    pub plugin: String,
    /// What becomes of it.
    pub kind: PluginChangeKind,
    /// The settings of its live version that differ, and its `state_version`.
    pub live: Vec<Difference>,
    /// The settings of its candidate that differ.
    pub candidate: Vec<Difference>,
}

/// What becomes of a deployment. Without one, a built-in plugin follows the nodes' configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PluginChangeKind {
    /// Only the restored state has it.
    Added,
    /// Only the current state has it.
    Removed,
    /// Its settings differ.
    Changed,
}

struct Deployment {
    live: Option<Record>,
    candidate: Option<Record>,
    state_version: u32,
}

impl Deployment {
    fn of(state: &State, name: &str) -> Self {
        let versions = Versions::of(state, name, None);
        Self {
            live: versions.live.map(|version| version.record),
            candidate: versions.candidate.map(|version| version.record),
            state_version: state_version(state, name),
        }
    }

    fn exists(&self) -> bool {
        self.live.is_some() || self.candidate.is_some()
    }
}

/// The plugins that differ, by name.
pub(super) fn compare(current: &State, restored: &State) -> Vec<PluginChange> {
    let names = BTreeSet::from_iter([current, restored].into_iter().flat_map(control::names));
    let changes = names.into_iter().filter_map(|name| {
        let [before, after] = [current, restored].map(|state| Deployment::of(state, &name));
        change(name, &before, &after)
    });
    changes.collect()
}

fn change(plugin: String, before: &Deployment, after: &Deployment) -> Option<PluginChange> {
    let kind = match (before.exists(), after.exists()) {
        (false, false) => return None,
        (false, true) => PluginChangeKind::Added,
        (true, false) => PluginChangeKind::Removed,
        (true, true) => PluginChangeKind::Changed,
    };
    let mut live = differences(before.live.as_ref(), after.live.as_ref());
    if before.state_version != after.state_version {
        live.push(Difference {
            key: "state_version".to_owned(),
            before: before.state_version.into(),
            after: after.state_version.into(),
        });
    }
    let candidate = differences(before.candidate.as_ref(), after.candidate.as_ref());
    let differs = !live.is_empty() || !candidate.is_empty();
    differs.then_some(PluginChange {
        plugin,
        kind,
        live,
        candidate,
    })
}

//! Finds the settings that are in force on a cluster, and where they disagree.
//!
//! The leader's configuration decides, except where a revision overrides a built-in plugin's.

use std::collections::BTreeMap;

use aedile_control as control;
use aedile_control::{Builtin, Heartbeat, JobSpec, NodeConfig, Record, Revision, Role};
use aedile_engine::value;
use aedile_log::{NodeRecord, Reader};
use aedile_state::State;
use serde_json::json;

use crate::change::rollout;
use crate::{Error, format};

/// Settings that protect data only if every node that can lead has the same value.
const SHARED: [&str; 5] = [
    "min-age",
    "orphan-grace",
    "upload-grace",
    "version-grace",
    "wal-version-grace",
];

/// The running nodes of a cluster, with their configurations.
#[derive(Debug, Default)]
pub struct Nodes(Vec<(NodeRecord, NodeConfig)>);

/// What a command takes from the cluster instead of its own configuration.
#[derive(Debug, Default)]
pub struct Adopted {
    /// Values by the name of their flag.
    pub values: BTreeMap<String, String>,
    /// The settings of built-in plugins.
    pub plugins: BTreeMap<String, JobSpec>,
    /// Whose settings the command then uses, one sentence each.
    pub notes: Vec<String>,
}

impl Nodes {
    /// Keeps the nodes that are running at `now`.
    pub fn new(nodes: &[NodeRecord], now: i64) -> Self {
        let live = rollout::live(nodes, now);
        Self(
            live.map(|node| (node.clone(), NodeConfig::reported(node)))
                .collect(),
        )
    }

    /// Reads the heartbeats.
    ///
    /// # Errors
    /// The database fails.
    pub async fn read(reader: &Reader) -> Result<Self, Error> {
        let now = reader.database_now().await?.0;
        Ok(Self::new(&reader.nodes().await?, now))
    }

    fn contenders(&self) -> impl Iterator<Item = &(NodeRecord, NodeConfig)> {
        self.0.iter().filter(|(_, config)| config.contends)
    }

    /// The leader, or else a node that can become it. A crashed leader looks live until its
    /// heartbeat expires, so the highest epoch wins.
    pub(crate) fn leader(&self) -> Option<&(NodeRecord, NodeConfig)> {
        self.contenders().max_by_key(|(node, _)| {
            let status = Heartbeat::of(node).status;
            (status.role == Role::Holder, status.epoch)
        })
    }

    /// Completes a command's `own` configuration from the leader's. The command keeps the values
    /// and plugins for which `is_own` holds, because the operator gave them.
    pub fn adopt(&self, own: &NodeConfig, is_own: impl Fn(&str) -> bool) -> Adopted {
        let mut adopted = Adopted::default();
        let Some((NodeRecord { node, .. }, theirs)) = self.leader() else {
            let note = "no node is running, so this command uses its own configuration";
            adopted.notes.push(note.to_owned());
            return adopted;
        };
        let mut exceptions = Vec::new();
        let their_settings = theirs.settings();
        for (name, value) in &own.settings() {
            match their_settings.get(name) {
                Some(other) if other == value => {}
                Some(Some(other)) if !is_own(name) => {
                    adopted.values.insert(name.clone(), other.clone());
                }
                Some(other) => exceptions.push(format!(
                    "--{name} ({} here, {} there)",
                    shown(value),
                    shown(other)
                )),
                None => exceptions.push(format!("--{name} (not reported)")),
            }
        }
        if !own.plugins.is_empty() {
            for plugin in aedile_builtins::PLUGINS.iter() {
                let name = plugin.name;
                let ours = own.plugins.get(name);
                let other = theirs.plugins.get(name);
                match other.and_then(|record| record.as_ref()?.checked_spec().ok()) {
                    _ if ours == other => {}
                    Some(settings) if !is_own(name) => {
                        adopted.plugins.insert(name.to_owned(), settings);
                    }
                    _ => exceptions.push(format!("[plugins.{name}]")),
                }
            }
        }
        let mut note = format!("as on node {node}");
        if !exceptions.is_empty() {
            let exceptions = exceptions.join(", ");
            note = format!("{note}, except that this command uses its own {exceptions}");
        }
        adopted.notes.push(note);
        adopted
    }

    /// Describes the values that the leader runs with, and how `own` differs.
    pub(crate) fn describe(&self, own: &NodeConfig) -> String {
        let leader = self.leader();
        let values = leader.map_or(own, |(_, config)| config).settings();
        let values: Vec<_> = SHARED
            .iter()
            .filter_map(|&name| Some(format!("--{name} {}", shown(values.get(name)?))))
            .collect();
        let values = values.join(", ");
        match leader {
            Some((node, _)) => format!("in force on node {}: {values}", node.node),
            None => format!("no node is running; this command's own are {values}"),
        }
    }

    /// Warns about each difference between the nodes that changes what a leader does.
    pub(crate) fn differences(&self) -> Vec<String> {
        let versions = self.0.iter().map(|(node, _)| (node, node.version.clone()));
        let mut warnings: Vec<_> = groups(versions).map(|groups| {
            format!(
                "nodes differ in version: {groups}; finish the upgrade before you use new features"
            )
        }).into_iter().collect();
        for name in SHARED {
            let values = self
                .contenders()
                .filter_map(|(node, config)| Some((node, shown(config.settings().get(name)?))));
            warnings.extend(groups(values).map(|groups| {
                format!("nodes differ in --{name}: {groups}; each leader uses its own value")
            }));
        }
        warnings
    }

    /// Warns about each node's plugin settings that a revision overrides.
    pub(crate) fn overrides(&self, state: &State) -> Vec<String> {
        let mut warnings = Vec::new();
        for (node, config) in &self.0 {
            let whose = format!("the configuration of node {}", node.node);
            warnings.extend(overrides(state, config, &whose));
        }
        warnings
    }
}

/// Lists the nodes by value, unless they all have the same.
fn groups<'a>(values: impl Iterator<Item = (&'a NodeRecord, String)>) -> Option<String> {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, value) in values {
        groups.entry(value).or_default().push(&node.node);
    }
    let described: Vec<_> = groups
        .iter()
        .map(|(value, nodes)| format!("{value} on {}", nodes.join(" and ")))
        .collect();
    if described.len() < 2 {
        return None;
    }
    Some(described.join(", "))
}

fn shown(value: &Option<String>) -> String {
    let text = value.as_deref().unwrap_or("unset");
    match value::duration(text) {
        Ok(duration) if text.ends_with("ms") => format::duration_argument(duration),
        _ => text.to_owned(),
    }
}

/// The revision of a plugin's live version.
fn revision(state: &State, name: &str) -> Option<Revision> {
    aedile_control::Versions::of(state, name, None).live
}

/// Warns about each setting in `config` that a revision replaces with another value.
pub(crate) fn overrides(state: &State, config: &NodeConfig, whose: &str) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, configured) in &config.plugins {
        let (Some(configured), Some(revision)) = (configured, revision(state, name)) else {
            continue;
        };
        let keys = overridden_keys(state, name, configured, &revision);
        if !keys.is_empty() {
            warnings.push(format!(
                "revision {} of {name} overrides `{}` under [plugins.{name}] in {whose}; see \
                 `aedile plugin show {name}`, or return to the configuration with `aedile plugin \
                 remove {name}`",
                revision.number,
                keys.join("`, `")
            ));
        }
    }
    warnings
}

/// The keys that a node's configuration sets, and to which the revision gives another value.
fn overridden_keys(
    state: &State,
    name: &str,
    configured: &Record,
    revision: &Revision,
) -> Vec<String> {
    let mut unset = control::builtin_record(JobSpec::default(), Vec::new());
    unset.spec.enabled =
        aedile_builtins::find(name).is_none_or(|builtin| builtin.enabled_by_default());
    let mut keys = differing(configured, &revision.record);
    keys.retain(|key| differing(configured, &unset).contains(key));
    let limits = configured.spec.run_limits;
    let has_schedule = keys.iter().any(|key| key == "schedule");
    if !limits.is_empty() && limits != revision.record.spec.run_limits && !has_schedule {
        keys.push("schedule".to_owned());
    }
    if control::uses_local_settings(state, name, revision.number) {
        keys.retain(|key| key == "enabled");
    }
    keys
}

/// The keys of a settings file in which two records differ. A built-in plugin's file has no grants.
fn differing(one: &Record, other: &Record) -> Vec<String> {
    let (one, other) = (json!(one.spec), json!(other.spec));
    let mut keys = Vec::new();
    for (key, value) in one.as_object().into_iter().flatten() {
        if key != "grants" && *value != other[key] {
            keys.push(key.replace('_', "-"));
        }
    }
    keys
}

/// The built-in plugins as a node with these would run them, after the revisions in `state`.
pub(crate) fn builtins(configured: &[Builtin], standby: &[Builtin], state: &State) -> Vec<Builtin> {
    let mut builtins = Vec::new();
    for builtin in configured {
        builtins.extend(builtin_in_force(builtin.clone(), true, state));
    }
    for builtin in standby {
        if configured.iter().all(|loaded| loaded.name != builtin.name) {
            builtins.extend(builtin_in_force(builtin.clone(), false, state));
        }
    }
    builtins
}

fn builtin_in_force(mut builtin: Builtin, is_loaded: bool, state: &State) -> Option<Builtin> {
    match revision(state, &builtin.name) {
        None if is_loaded => {}
        None => return None,
        Some(found) if control::uses_local_settings(state, &builtin.name, found.number) => {
            builtin.settings.enabled = is_loaded && found.record.spec.enabled;
        }
        // A deployed module can give its configuration any meaning.
        Some(found) if found.record.module.digest().is_some() => return None,
        Some(found) => builtin.settings = found.record.checked_spec().ok()?,
    }
    Some(builtin)
}

/// Describes an enabled built-in plugin of [`builtins`], and where its settings come from.
pub(crate) fn describe_builtin(builtin: &Builtin, state: &State) -> String {
    let name = &builtin.name;
    let config = &builtin.settings.config;
    let source = match revision(state, name).map(|found| found.number) {
        None => "is enabled and configured by this command's own configuration".to_owned(),
        Some(number) if control::uses_local_settings(state, name, number) => format!(
            "is enabled by revision {number}, and configured by this command's own configuration"
        ),
        Some(number) => format!("is enabled and configured by revision {number}"),
    };
    if config.is_empty() {
        format!("{name} {source}")
    } else {
        format!("{name} {source}: {}", serde_json::json!(config))
    }
}

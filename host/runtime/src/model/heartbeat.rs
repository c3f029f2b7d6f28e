//! The document in a node's heartbeat row.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_log::NodeRecord;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::activity::Activity;
use crate::model::refusal::Refusal;
use crate::model::status::{PluginStatus, Role, Status};
use crate::model::wait::Wait;
use crate::model::{elapsed, readable_fields};

/// What a node reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Its roles, plugins and backlog.
    #[serde(flatten)]
    pub status: Status,
    /// Its `NodeConfig`, which belongs to a later layer.
    #[serde(default)]
    pub(crate) config: Value,
    /// What its plugins are doing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) activity: BTreeMap<String, Activity>,
    /// The permissions of the plugins that have no revision.
    #[serde(default)]
    pub permissions: BTreeMap<String, Permissions>,
    /// What it knows about the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveHealth>,
    /// Why it cannot keep the log within its limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub truncation_problem: Option<String>,
    /// Why canaries fail or wait, by plugin.
    #[serde(default)]
    pub(crate) canary_errors: BTreeMap<String, String>,
    /// The start of each job's last tick, if its input keeps that out of the job's health.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) input_ticks: BTreeMap<String, i64>,
    /// What due runs wait for, by plugin.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) waits: BTreeMap<String, Wait>,
    /// Whether it holds back jobs with effects, because its database may be a copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_have_copy: bool,
    /// The version of its time zone rules.
    #[serde(default)]
    pub zone_rules: String,
    /// Whether it keeps the table `aedile_health` current.
    #[serde(default)]
    pub(crate) stores_health: bool,
    /// Whether its cluster runs without PicoMQ.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standalone: bool,
    /// Why its standalone database and its store may not run jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
    /// Its last write of the store's presence file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) presence: Option<PresenceReport>,
}

/// Identifies one write of a standalone store's presence file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PresenceReport {
    /// Part of the store's id, which a confirmation replaces.
    pub(crate) token: String,
    pub(crate) sequence: u64,
}

/// What a node knows about the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveHealth {
    /// When it last had every change, in Unix milliseconds by the database's clock.
    pub current_at: Option<i64>,
    /// Its size in bytes.
    pub bytes: u64,
    /// Why it is not being extended.
    pub problem: Option<String>,
    /// Whether the database does not continue it.
    pub diverged: bool,
    /// Without a `current_at`: when a node first found no usable backup.
    pub absent_since: Option<i64>,
    /// Whether an operator has disabled backups.
    pub off: bool,
    /// Whether the node has only looked at the archive, or at another node's report.
    pub observed: bool,
}

impl ArchiveHealth {
    /// The age beyond which a backup is stale, as in the alert.
    pub const STALE: Duration = Duration::from_secs(300);

    /// At most how long the database has had changes that no readable chain holds.
    pub fn age(&self, now: i64) -> Option<Duration> {
        Some(elapsed(self.current_at.or(self.absent_since)?, now))
    }
}

/// What a plugin may do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Permissions {
    /// The grants that it runs with.
    pub grants: Vec<String>,
    /// The prefixes that it may write below, in addition to its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kv_prefixes: Vec<String>,
}

impl Heartbeat {
    /// Whether this plugin has paused its run.
    pub fn is_paused(&self, plugin: &str) -> bool {
        self.waits.get(plugin).is_some_and(Wait::is_pause)
    }

    /// Reads a row. A field that another version omits or writes differently has its default, and
    /// does not hide the other fields of the node or of a plugin.
    pub fn of(node: &NodeRecord) -> Self {
        #[derive(Default, Deserialize)]
        struct Listed {
            plugins: Vec<Value>,
        }
        Self::deserialize(&node.status).unwrap_or_else(|_| {
            let mut heartbeat: Self = readable_fields(&node.status);
            let listed = Listed::deserialize(&node.status).unwrap_or_default();
            heartbeat.status.plugins = listed.plugins.iter().map(readable_fields).collect();
            heartbeat.status.node.clone_from(&node.node);
            heartbeat
        })
    }

    /// The error of a plugin's canary, as opposed to that of its live version.
    pub fn canary_error(&self, plugin: &str) -> Option<&str> {
        self.canary_errors.get(plugin).map(String::as_str)
    }

    /// The status of a plugin, if the node knows it.
    pub fn plugin(&self, name: &str) -> Option<&PluginStatus> {
        self.status
            .plugins
            .iter()
            .find(|plugin| plugin.name == name)
    }
}

/// The latest of the nodes that claim to lead. A crashed leader's heartbeat keeps its claim, but
/// has a lower epoch than its successor's.
pub fn latest_leader<'a>(nodes: impl IntoIterator<Item = &'a Status>) -> Option<&'a Status> {
    let holders = nodes.into_iter().filter(|node| node.role == Role::Holder);
    holders.max_by_key(|node| node.epoch)
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unreadable_field_does_not_hide_the_others() {
        let heartbeat = Heartbeat::of(&NodeRecord {
            node: "a".to_owned(),
            started: UnixMillis(0),
            seen: UnixMillis(0),
            version: "9.0.0".to_owned(),
            applied_index: 0,
            status: json!({
                "role": "holder",
                "backlog": "another format",
                "plugins": [{"name": "job", "revision": 4, "wanted": {"state": "later-word"}}],
            }),
        });
        assert_eq!(heartbeat.status.role, Role::Holder);
        let plugin = heartbeat.plugin("job").expect("the plugin");
        assert_eq!(plugin.revision, Some(4));
        assert_eq!(plugin.wanted, None);
    }
}

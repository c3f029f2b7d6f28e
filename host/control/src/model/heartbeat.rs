//! The document in a node's heartbeat row.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_log::NodeRecord;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::activity::Activity;
use crate::model::refusal::Refusal;
use crate::model::status::{JobReport, Role, Status};
use crate::model::wait::Wait;
use crate::model::{elapsed, readable_fields};

/// What a node reports about itself. [`Heartbeat::to_row`] gives the stored form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Its roles, plugins and backlog.
    #[serde(flatten)]
    pub status: Status,
    /// Its `NodeConfig`, which belongs to a later layer.
    #[serde(default)]
    pub config: Value,
    /// What its plugins are doing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub activity: BTreeMap<String, Activity>,
    /// What it knows about the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveHealth>,
    /// Why it cannot keep the log within its limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub truncation_problem: Option<String>,
    /// Whether it holds back jobs with effects, because its database may be a copy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_have_copy: bool,
    /// The version of its time zone rules.
    #[serde(default)]
    pub zone_rules: String,
    /// Whether it keeps the table `aedile_health` current.
    #[serde(default)]
    pub stores_health: bool,
    /// Whether its cluster runs without PicoMQ.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standalone: bool,
    /// Why its standalone database and its store may not run jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
    /// Its last write of the store's presence file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub presence: Option<PresenceReport>,
}

/// The fields of the jobs' reports that the manual does not show. A row has them beside the status, by job.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ByJob {
    permissions: BTreeMap<String, Permissions>,
    canary_errors: BTreeMap<String, String>,
    /// The start of each last tick that is outside the job's health.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    input_ticks: BTreeMap<String, i64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    waits: BTreeMap<String, Wait>,
}

impl ByJob {
    fn add(&mut self, job: &JobReport) {
        let name = &job.name;
        if let Some(permissions) = &job.permissions {
            self.permissions.insert(name.clone(), permissions.clone());
        }
        if let Some(error) = &job.canary_error {
            self.canary_errors.insert(name.clone(), error.clone());
        }
        if let Some(last) = job.last.as_ref().filter(|last| last.is_outside_health) {
            self.input_ticks.insert(name.clone(), last.started);
        }
        if let Some(wait) = &job.wait {
            self.waits.insert(name.clone(), wait.clone());
        }
    }

    fn move_to(&mut self, job: &mut JobReport) {
        job.permissions = self.permissions.remove(&job.name);
        job.canary_error = self.canary_errors.remove(&job.name);
        job.wait = self.waits.remove(&job.name);
        if let Some(last) = &mut job.last {
            last.is_outside_health = self.input_ticks.get(&job.name) == Some(&last.started);
        }
    }
}

/// Identifies one write of a standalone store's presence file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PresenceReport {
    /// Part of the store's id, which a confirmation replaces.
    pub token: String,
    /// Counts the writes under that token.
    pub sequence: u64,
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
    /// The document for the node's row.
    ///
    /// # Errors
    /// A field cannot be represented in JSON.
    pub fn to_row(&self) -> serde_json::Result<Value> {
        #[derive(Serialize)]
        struct Row<'a> {
            #[serde(flatten)]
            heartbeat: &'a Heartbeat,
            #[serde(flatten)]
            by_job: ByJob,
        }
        let mut by_job = ByJob::default();
        for job in &self.status.plugins {
            by_job.add(job);
        }
        serde_json::to_value(Row {
            heartbeat: self,
            by_job,
        })
    }

    /// Reads a row. A field that another version omits or writes differently has its default, and
    /// does not hide the other fields of the node or of a plugin.
    pub fn of(node: &NodeRecord) -> Self {
        let row = &node.status;
        let mut heartbeat = Self::deserialize(row).unwrap_or_else(|_| Self::readable_part(node));
        let mut by_job = ByJob::deserialize(row).unwrap_or_else(|_| readable_fields(row));
        for job in &mut heartbeat.status.plugins {
            by_job.move_to(job);
        }
        heartbeat
    }

    fn readable_part(node: &NodeRecord) -> Self {
        let mut heartbeat: Self = readable_fields(&node.status);
        let jobs = node.status["plugins"].as_array().into_iter().flatten();
        heartbeat.status.plugins = jobs.map(readable_fields).collect();
        heartbeat.status.node.clone_from(&node.node);
        heartbeat
    }

    /// The status of a plugin, if the node knows it.
    pub fn plugin(&self, name: &str) -> Option<&JobReport> {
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
    use crate::model::status::LastTick;

    fn read(status: Value) -> Heartbeat {
        Heartbeat::of(&NodeRecord {
            node: "a".to_owned(),
            started: UnixMillis(0),
            seen: UnixMillis(0),
            version: "9.0.0".to_owned(),
            applied_index: 0,
            status,
        })
    }

    #[test]
    fn a_row_has_the_undocumented_fields_of_a_job_beside_the_status() {
        let mut heartbeat = Heartbeat::default();
        heartbeat.status.plugins = vec![JobReport {
            name: "job".to_owned(),
            last: Some(LastTick {
                started: 5,
                is_outside_health: true,
                ..LastTick::default()
            }),
            wait: Some(Wait::address()),
            canary_error: Some("it differs".to_owned()),
            permissions: Some(Permissions::default()),
            ..JobReport::default()
        }];
        let row = heartbeat.to_row().expect("JSON");
        assert_eq!(row["permissions"], json!({"job": {"grants": []}}));
        assert_eq!(row["canary_errors"], json!({"job": "it differs"}));
        assert_eq!(row["input_ticks"], json!({"job": 5}));
        assert_eq!(row["waits"], json!({"job": Wait::address()}));
        assert_eq!(read(row), heartbeat);
    }

    #[test]
    fn an_unreadable_field_does_not_hide_the_others() {
        let heartbeat = read(json!({
            "role": "holder",
            "backlog": "another format",
            "plugins": [{"name": "job", "revision": 4, "wanted": {"state": "later-word"}}],
        }));
        assert_eq!(heartbeat.status.role, Role::Holder);
        let plugin = heartbeat.plugin("job").expect("the plugin");
        assert_eq!(plugin.revision, Some(4));
        assert_eq!(plugin.wanted, None);
    }
}

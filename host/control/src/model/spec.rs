//! A job's settings.

use std::time::Duration;

use aedile_engine::Grant;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::limit_changes::LimitChanges;
use super::run_limits::RunLimits;

/// The grants that a plugin has unless an operator revokes them. Neither can modify the
/// cluster.
pub const DEFAULT_GRANTS: [&str; 2] = ["state", "metrics"];

/// What an operator decides about a job, whether in a revision, a file or a node's configuration.
///
/// Its JSON is part of every stored revision. A new field needs a default for old revisions, is omitted
/// while it has that value, and must be one that the previous release can ignore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobSpec {
    /// Whether the plugin runs.
    pub enabled: bool,
    /// Whether all of the plugin's commands are rejected once the leader's term has ended.
    pub fenced: bool,
    /// The plugin's grants.
    pub grants: Vec<String>,
    /// Key prefixes that the plugin may write below, in addition to its own.
    pub kv_prefixes: Vec<String>,
    /// When the plugin ticks.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub schedule: Schedule,
    /// The plugin's configuration.
    #[cfg_attr(feature = "openapi", schema(value_type = Object))]
    pub config: Map<String, Value>,
    /// Resource limits that differ from the defaults.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub limits: LimitChanges,
    /// The named lease whose holder runs the plugin. Unset for the shared lease.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub lease: Option<String>,
    /// How often, and how late, a run may be attempted. Every stored and documented format has
    /// these beside the other settings, so whoever writes such JSON adds them.
    #[serde(skip)]
    pub run_limits: RunLimits,
}

impl JobSpec {
    /// The configuration as one JSON value. A plugin receives its text.
    pub fn config_value(&self) -> Value {
        Value::Object(self.config.clone())
    }

    /// The name prefixes to which the operator has limited this grant.
    pub fn scopes_of(&self, grant: Grant) -> impl Iterator<Item = &str> {
        let grants = self.grants.iter();
        grants.filter_map(move |text| Grant::scope(text).filter(|_| text.parse() == Ok(grant)))
    }
}

impl Default for JobSpec {
    fn default() -> Self {
        Self {
            enabled: true,
            fenced: false,
            grants: DEFAULT_GRANTS.map(str::to_owned).to_vec(),
            kv_prefixes: Vec::new(),
            schedule: Schedule::default(),
            config: Map::new(),
            limits: LimitChanges::default(),
            lease: None,
            run_limits: RunLimits::default(),
        }
    }
}

/// A job's schedule. Unset values default to those in the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Schedule {
    /// From one tick's start to the next, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub interval_ms: Option<u64>,
    /// Maximum random delay added to the interval, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub jitter_ms: Option<u64>,
    /// A cron expression to use instead of an interval. It follows the database clock, in
    /// UTC unless it names a time zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub cron: Option<String>,
    /// Tick only when an operator requests it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub on_demand: bool,
}

impl Schedule {
    /// The interval, unless the manifest's applies or the schedule has none.
    pub fn interval(&self) -> Option<Duration> {
        self.interval_ms.map(Duration::from_millis)
    }

    /// The jitter, unless the manifest's applies.
    pub fn jitter(&self) -> Option<Duration> {
        self.jitter_ms.map(Duration::from_millis)
    }

    /// Whether the job runs at an interval: its own, or its manifest's.
    pub fn is_interval(&self) -> bool {
        self.cron.is_none() && !self.on_demand
    }

    /// Checks that the schedule is of one kind.
    pub fn check_kind(&self) -> Result<(), &'static str> {
        let kinds = [
            self.interval_ms.is_some(),
            self.cron.is_some(),
            self.on_demand,
        ];
        if kinds.into_iter().filter(|is_set| *is_set).count() > 1 {
            return Err("set only one of an interval, a cron expression and on demand");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_belongs_to_its_grant() {
        let grants = ["state", "records.append:/a:b", "records.read:/c"];
        let settings = JobSpec {
            grants: grants.map(str::to_owned).into(),
            ..JobSpec::default()
        };
        assert!(settings.scopes_of(Grant::RECORDS_APPEND).eq(["/a:b"]));
    }
}

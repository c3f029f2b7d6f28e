//! Per-plugin settings.

use std::time::Duration;

use aedile_engine::{Grant, Limits};

/// The grants that a plugin has unless an operator revokes them. Neither can modify the
/// cluster.
pub const DEFAULT_GRANTS: [&str; 2] = ["state", "metrics"];

/// A plugin's schedule. Unset values default to those in its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleSettings {
    /// Time from the start of one tick to the start of the next.
    pub interval: Option<Duration>,
    /// Maximum random delay added to the interval.
    pub jitter: Option<Duration>,
    /// A cron expression to use instead of an interval. It follows the database clock, in
    /// UTC unless it names a time zone.
    pub cron: Option<String>,
    /// Tick only when an operator requests it.
    pub on_demand: bool,
}

/// The operator's settings for one plugin.
#[derive(Clone, Debug, PartialEq)]
pub struct PluginSettings {
    /// Whether the plugin runs.
    pub enabled: bool,
    /// Whether all of the plugin's commands are fenced: the transaction that appends them
    /// checks the lease row and fails if the term has ended.
    pub fenced: bool,
    /// The named lease whose holder runs the plugin; `None` for the shared lease.
    pub lease: Option<String>,
    /// The plugin's grants, such as `state` or `commands.put-kv`.
    pub grants: Vec<String>,
    /// Key prefixes that the plugin may write below, in addition to its own.
    pub kv_prefixes: Vec<String>,
    /// When the plugin ticks.
    pub schedule: ScheduleSettings,
    /// The plugin's configuration, as a JSON object.
    pub config: serde_json::Value,
    /// Resource limits.
    pub limits: aedile_engine::Limits,
}

impl PluginSettings {
    /// The name prefixes to which the operator has limited this grant.
    pub(crate) fn scopes_of(&self, grant: Grant) -> impl Iterator<Item = &str> {
        let grants = self.grants.iter();
        grants.filter_map(move |text| Grant::scope(text).filter(|_| text.parse() == Ok(grant)))
    }
}

impl Default for PluginSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            fenced: false,
            lease: None,
            grants: DEFAULT_GRANTS
                .iter()
                .map(|&grant| grant.to_owned())
                .collect(),
            kv_prefixes: Vec::new(),
            schedule: ScheduleSettings::default(),
            config: serde_json::Value::Object(serde_json::Map::new()),
            limits: Limits::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_belongs_to_its_grant() {
        let grants = ["state", "records.append:/a:b", "records.read:/c"];
        let settings = PluginSettings {
            grants: grants.map(str::to_owned).into(),
            ..PluginSettings::default()
        };
        assert!(settings.scopes_of(Grant::RECORDS_APPEND).eq(["/a:b"]));
    }
}

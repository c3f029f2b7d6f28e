//! Per-plugin settings.

use std::time::Duration;

use aedile_engine::Limits;

/// What a plugin is granted unless an operator takes it back: neither changes
/// anything.
pub const HARMLESS: [&str; 2] = ["state", "metrics"];

/// When a plugin's ticks are due; what is not set is the manifest's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleSettings {
    /// Time between the beginnings of two ticks.
    pub interval: Option<Duration>,
    /// Up to this much is added at random.
    pub jitter: Option<Duration>,
    /// A cron expression, in UTC by the database's clock, instead of an interval.
    pub cron: Option<String>,
    /// Only when an operator asks for a tick.
    pub on_demand: bool,
}

/// What an operator sets for one plugin.
#[derive(Clone, Debug, PartialEq)]
pub struct PluginSettings {
    /// Whether it runs.
    pub enabled: bool,
    /// Whether its commands land only while the term stands: decided by the
    /// lease row, in the transaction that appends them.
    pub fenced: bool,
    /// The lease whose holder runs it; none: the shared one.
    pub lease: Option<String>,
    /// What it is granted, as text: `state`, `commands.put-kv`, …
    pub grants: Vec<String>,
    /// Prefixes besides its own below which it may write keys.
    pub kv_prefixes: Vec<String>,
    /// Its schedule.
    pub schedule: ScheduleSettings,
    /// Its configuration: a JSON object.
    pub config: serde_json::Value,
    /// Its limits.
    pub limits: aedile_engine::Limits,
}

impl Default for PluginSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            fenced: false,
            lease: None,
            grants: HARMLESS.iter().map(|&grant| grant.to_owned()).collect(),
            kv_prefixes: Vec::new(),
            schedule: ScheduleSettings::default(),
            config: serde_json::Value::Object(serde_json::Map::new()),
            limits: Limits::default(),
        }
    }
}

//! The part of a node's own configuration that decides what it deletes and what plugins can reach.

use std::collections::BTreeMap;

use aedile_log::NodeRecord;
use serde::{Deserialize, Serialize};

use super::listings::Listings;
use crate::Record;
use crate::model::heartbeat::Heartbeat;
use crate::model::run_limits::RunLimits;

/// Larger plugin settings are left out, because MariaDB limits a heartbeat to 64 KiB.
const MAX_REPORTED_BYTES: usize = 8 << 10;

/// A node's configuration, as it reports it in its heartbeat. Each leader applies its own, so
/// operators need to know when nodes differ.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeConfig {
    /// Whether the node contends for the lease.
    pub contends: bool,
    /// Settings by the name of their flag, in the syntax of that flag. `None` is unset.
    pub values: BTreeMap<String, Option<String>>,
    /// Whether it keeps a trash because `--min-age` is unset. `values` has `0ms` either way.
    pub has_trash: bool,
    /// The configured settings of the built-in plugins. `None` is too large to report.
    pub plugins: BTreeMap<String, Option<Record>>,
    /// The run limits of those that have any, because the JSON of `plugins` lacks them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub run_limits: BTreeMap<String, RunLimits>,
    /// The plugins that have an origin, a database or a secret.
    pub listings: Listings,
}

/// The run limits of a built-in plugin in the configuration of the node that wrote `heartbeat`.
pub fn configured_run_limits(heartbeat: &Heartbeat, name: &str) -> RunLimits {
    RunLimits::deserialize(&heartbeat.config["run_limits"][name]).unwrap_or_default()
}

impl NodeConfig {
    /// Reads a heartbeat.
    pub fn reported(node: &NodeRecord) -> Self {
        Self::in_heartbeat(&Heartbeat::of(node))
    }

    /// Like [`Self::values`], but `--min-age` is `None` if it is unset. Unlike `0s`, that keeps
    /// a trash.
    pub fn settings(&self) -> BTreeMap<String, Option<String>> {
        let mut values = self.values.clone();
        if let Some(min_age) = values.get_mut("min-age")
            && self.has_trash
        {
            *min_age = None;
        }
        values
    }

    pub(crate) fn in_heartbeat(heartbeat: &Heartbeat) -> Self {
        let mut config = Self::deserialize(&heartbeat.config).unwrap_or_default();
        for (name, limits) in std::mem::take(&mut config.run_limits) {
            if let Some(Some(record)) = config.plugins.get_mut(&name) {
                record.spec.run_limits = limits;
            }
        }
        config
    }

    /// Encodes the configuration for a heartbeat.
    pub fn report(mut self) -> serde_json::Value {
        for (name, settings) in &mut self.plugins {
            if let Some(record) = settings
                && !record.spec.run_limits.is_empty()
            {
                self.run_limits.insert(name.clone(), record.spec.run_limits);
            }
            settings
                .take_if(|record| serde_json::json!(record).to_string().len() > MAX_REPORTED_BYTES);
        }
        serde_json::json!(self)
    }
}

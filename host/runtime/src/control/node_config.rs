//! The part of a node's own configuration that decides what it deletes.

use std::collections::BTreeMap;

use aedile_log::NodeRecord;
use serde::{Deserialize, Serialize};

use super::Record;

/// The field of a heartbeat's status.
const FIELD: &str = "config";
/// Larger plugin settings are left out, because MariaDB limits a heartbeat to 64 KiB.
const MAX_REPORTED_BYTES: usize = 8 << 10;

/// A node's configuration, as it reports it in its heartbeat. Each leader applies its own, so
/// operators need to know when nodes differ.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NodeConfig {
    /// Whether the node contends for the lease.
    pub contends: bool,
    /// Settings by the name of their flag, in the syntax of that flag. `None` is unset.
    pub values: BTreeMap<String, Option<String>>,
    /// The configured settings of the built-in plugins. `None` is too large to report.
    pub plugins: BTreeMap<String, Option<Record>>,
}

impl NodeConfig {
    /// Reads a heartbeat. Version 0.1.0 reports only its undelete window.
    pub fn reported(node: &NodeRecord) -> Self {
        Self::deserialize(&node.status[FIELD]).unwrap_or_else(|_| {
            let min_age = node.status["undelete_window"]["min_age_ms"].as_u64();
            let min_age = format!("{}ms", min_age.unwrap_or(0));
            Self {
                contends: node.status["role"] != "ineligible",
                values: [("min-age".to_owned(), Some(min_age))].into(),
                plugins: BTreeMap::new(),
            }
        })
    }

    /// Adds the configuration to a heartbeat's status.
    pub(crate) fn report(mut self, status: &mut serde_json::Value) {
        for settings in self.plugins.values_mut() {
            settings
                .take_if(|record| serde_json::json!(record).to_string().len() > MAX_REPORTED_BYTES);
        }
        status[FIELD] = serde_json::json!(self);
    }
}

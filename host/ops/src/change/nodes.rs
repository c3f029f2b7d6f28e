//! What the running nodes report, decoded once for any number of changes.

use std::collections::BTreeMap;

use aedile_control::{Heartbeat, JobReport, JobState, ListedService, NodeConfig, Origin};
use aedile_engine::Grant;
use aedile_log::{Log, NodeRecord};

use crate::Error;
use crate::change::local;
use crate::older_nodes::OlderNodes;

/// A node's row, and its contents.
pub(crate) struct LiveNode {
    pub(crate) record: NodeRecord,
    pub(crate) heartbeat: Heartbeat,
    /// Each plugin's position in the heartbeat.
    positions: BTreeMap<String, usize>,
}

impl LiveNode {
    pub(crate) fn new(record: NodeRecord) -> Self {
        let heartbeat = Heartbeat::of(&record);
        let plugins = heartbeat.status.plugins.iter();
        let positions = plugins.map(|plugin| plugin.name.clone()).zip(0..).collect();
        Self {
            record,
            heartbeat,
            positions,
        }
    }

    pub(crate) fn plugin(&self, name: &str) -> Option<&JobReport> {
        self.heartbeat
            .status
            .plugins
            .get(*self.positions.get(name)?)
    }

    /// The file in its plugin directory that has this name, even if that does not load.
    fn file_of(&self, name: &str) -> Option<&str> {
        let problems = self.heartbeat.status.problems.iter();
        let failed = problems.filter(|problem| problem.plugin.as_deref() == Some(name));
        let loaded = self.plugin(name).map(|plugin| &plugin.origin);
        let mut origins = loaded
            .into_iter()
            .chain(failed.map(|problem| &problem.origin));
        origins.find_map(Origin::module_file)
    }
}

/// The running nodes.
#[derive(Default)]
pub(crate) struct LiveNodes {
    nodes: Vec<LiveNode>,
    configs: Vec<(String, NodeConfig)>,
}

/// Each node's name and configuration.
pub(crate) fn configs(records: &[NodeRecord]) -> Vec<(String, NodeConfig)> {
    let named = |record: &NodeRecord| (record.node.clone(), NodeConfig::reported(record));
    records.iter().map(named).collect()
}

impl LiveNodes {
    pub(crate) async fn read(log: &Log) -> Result<Self, Error> {
        let records = local::live_nodes(log).await?;
        Ok(Self {
            configs: configs(&records),
            nodes: records.into_iter().map(LiveNode::new).collect(),
        })
    }

    pub(crate) fn older(&self) -> OlderNodes {
        OlderNodes::among(self.nodes.iter().map(|node| &node.record))
    }

    /// The next run that a node has reported for a plugin.
    pub(crate) fn next_run(&self, name: &str) -> Option<i64> {
        self.nodes.iter().find_map(|node| node.plugin(name)?.next)
    }

    pub(crate) fn is_ticking(&self, name: &str) -> bool {
        let mut plugins = self.nodes.iter().filter_map(|node| node.plugin(name));
        plugins.any(|plugin| plugin.state == JobState::Running)
    }

    /// Refuses a name that a file in a node's plugin directory uses.
    pub(crate) fn check_name_is_free(&self, name: &str) -> Result<(), Error> {
        for node in &self.nodes {
            if let Some(file) = node.file_of(name) {
                return Err(Error::Invalid(format!(
                    "the name `{name}` is taken by {file} in the plugin directory of node {}. \
                     Remove that file, or change the name in the module's manifest; nothing was written",
                    node.record.node
                )));
            }
        }
        Ok(())
    }

    /// Names the nodes that list no origin, database or secret for a plugin that requests them.
    pub(crate) fn service_warnings(&self, name: &str, requested: &[Grant]) -> Vec<String> {
        let services = ListedService::needed_by(requested).into_iter();
        services
            .filter_map(|service| service.warning(name, &self.configs))
            .collect()
    }
}

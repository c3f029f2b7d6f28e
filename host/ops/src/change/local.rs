//! Finds plugins that have no revision. Each node configures those itself, so only the
//! nodes' heartbeats show whether they run.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{ChangeError, Heartbeat, JobState, Status, latest_leader};
use aedile_log::{Log, NodeRecord};

use crate::Error;
use crate::change::rollout::live;

/// How long a node can take to report a file that it has just loaded.
const REPORT_DELAY: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Whether a live node has the plugin enabled. `latest` is the revision that removed it, or 0.
pub(crate) async fn is_enabled(log: &Log, name: &str, latest: u64) -> Result<bool, Error> {
    Ok(matches!(
        find(&live_nodes(log).await?, name, latest),
        Ok(true)
    ))
}

/// Like [`is_enabled`], but allows time for a new file to be reported, and fails with the
/// reason if a node has the plugin and it would not run.
pub(crate) async fn discover(
    log: &Log,
    clock: &SharedClock,
    name: &str,
    latest: u64,
) -> Result<bool, Error> {
    let started = clock.boot();
    loop {
        let nodes = live_nodes(log).await?;
        let found = find(&nodes, name, latest);
        if found == Ok(true) || nodes.is_empty() || clock.boot().since(started) >= REPORT_DELAY {
            return Ok(found?);
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// The heartbeats of the running nodes.
pub(crate) async fn live_nodes(log: &Log) -> Result<Vec<NodeRecord>, Error> {
    let now = log.database_now().await?.0;
    Ok(live(&log.records().nodes().await?, now).cloned().collect())
}

fn find(nodes: &[NodeRecord], name: &str, latest: u64) -> Result<bool, ChangeError> {
    let refuse = |reason: String| Err(ChangeError::Refused(format!("`{name}` {reason}")));
    // A heartbeat from before a removal still lists the deployed plugin.
    let is_current = |node: &Heartbeat| {
        let running = node.plugin(name).and_then(|plugin| plugin.revision);
        running.is_none_or(|revision| revision >= latest)
    };
    let nodes: Vec<Heartbeat> = nodes.iter().map(Heartbeat::of).filter(is_current).collect();
    let enabled = |node: &Status| {
        node.plugins
            .iter()
            .any(|plugin| plugin.name == name && plugin.state != JobState::Disabled)
    };
    if let Some(owner) = nodes.iter().find(|node| enabled(&node.status)) {
        let shared = owner
            .plugin(name)
            .is_some_and(|plugin| plugin.lease.is_none());
        return match latest_leader(nodes.iter().map(|node| &node.status)) {
            Some(leader) if shared && !enabled(leader) => refuse(format!(
                "is enabled on node {}, but not on the leader, {}; add it there",
                owner.status.node, leader.node
            )),
            _ => Ok(true),
        };
    }
    for heartbeat in &nodes {
        let node = &heartbeat.status.node;
        let mut problems = heartbeat.status.problems.iter();
        if let Some(problem) = problems.find(|problem| problem.plugin.as_deref() == Some(name)) {
            return refuse(format!("failed to load on node {node}: {}", problem.text));
        }
        if heartbeat.plugin(name).is_some() {
            return refuse(format!(
                "is disabled on node {node}; set `enabled = true` in its settings there"
            ));
        }
    }
    Ok(false)
}

//! Finds plugins that have no revision. Each node configures those itself, so only the
//! nodes' heartbeats show whether they run.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_log::{Log, NodeRecord};
use aedile_runtime::control::ChangeError;

use crate::Error;
use crate::rollout::{live, plugin};

/// How long a node can take to report a file that it has just loaded.
const REPORT_DELAY: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Whether a live node has the plugin enabled.
pub(crate) async fn is_enabled(log: &Log, name: &str) -> Result<bool, Error> {
    Ok(matches!(find(&live_nodes(log).await?, name), Ok(true)))
}

/// Like [`is_enabled`], but allows time for a new file to be reported, and fails with the
/// reason if a node has the plugin and it would not run.
pub(crate) async fn discover(log: &Log, clock: &SharedClock, name: &str) -> Result<bool, Error> {
    let started = clock.boot();
    loop {
        let nodes = live_nodes(log).await?;
        let found = find(&nodes, name);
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

fn find(nodes: &[NodeRecord], name: &str) -> Result<bool, ChangeError> {
    let refuse = |reason: String| Err(ChangeError::Refused(format!("`{name}` {reason}")));
    let enabled = |node: &&NodeRecord| {
        plugin(&node.status, name).is_some_and(|plugin| plugin["state"] != "disabled")
    };
    if let Some(owner) = nodes.iter().find(enabled) {
        let shared = plugin(&owner.status, name).is_some_and(|plugin| plugin["lease"].is_null());
        // A crashed leader looks live until its heartbeat expires.
        let leaders = nodes.iter().filter(|node| node.status["role"] == "holder");
        return match leaders.max_by_key(|node| node.status["epoch"].as_u64()) {
            Some(leader) if shared && !enabled(&leader) => refuse(format!(
                "is enabled on node {}, but not on the leader, {}; add it there",
                owner.node, leader.node
            )),
            _ => Ok(true),
        };
    }
    for NodeRecord { node, status, .. } in nodes {
        let mut problems = status["problems"].as_array().into_iter().flatten();
        if let Some(problem) = problems.find(|problem| problem["plugin"] == name) {
            let text = problem["text"].as_str().unwrap_or_default();
            return refuse(format!("failed to load on node {node}: {text}"));
        }
        if plugin(status, name).is_some() {
            return refuse(format!(
                "is disabled on node {node}; set `enabled = true` in its settings there"
            ));
        }
    }
    Ok(false)
}

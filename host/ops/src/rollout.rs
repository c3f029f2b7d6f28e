//! Tracks a revision's progress on the live nodes.
//!
//! Node status is read as untyped JSON because nodes may run another version. A node that
//! does not report a field counts as still waiting.

use std::time::Duration;

use aedile_log::NodeRecord;
use aedile_runtime::status::is_gone;
use serde::Serialize;
use serde_json::Value;

use crate::{Cluster, Error, Report};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A revision's state on a node, with an explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", content = "detail", rename_all = "kebab-case")]
pub enum Progress {
    /// The node has applied the revision or a later one.
    Done(String),
    /// The node may still apply the revision.
    Waiting(String),
    /// The node will not apply the revision until an operator acts.
    Refused(String),
}

/// One node's progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeProgress {
    /// The node's name.
    pub node: String,
    /// The revision's state on that node.
    #[serde(flatten)]
    pub progress: Progress,
}

/// Finds a plugin in a node's status.
pub fn plugin<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    let mut plugins = status["plugins"].as_array()?.iter();
    plugins.find(|plugin| plugin["name"] == name)
}

/// The nodes that are running at `now`, according to their heartbeats.
pub fn live(nodes: &[NodeRecord], now: i64) -> impl Iterator<Item = &NodeRecord> {
    nodes
        .iter()
        .filter(move |record| !is_gone(record, now) && record.status["role"] != "stopped")
}

/// Refuses a name that a file in a live node's plugin directory uses.
pub(crate) async fn check_name_is_free(cluster: &Cluster, name: &str) -> Result<(), Error> {
    let reader = cluster.reader().await?;
    let (now, nodes) = (reader.database_now().await, reader.nodes().await);
    reader.close().await;
    for NodeRecord { node, status, .. } in live(&nodes?, now?.0) {
        let problems = status["problems"].as_array().into_iter().flatten();
        let file = plugin(status, name)
            .into_iter()
            .chain(problems.filter(|problem| problem["plugin"] == name))
            .filter_map(|entry| entry["origin"].as_str())
            .find(|origin| origin.ends_with(".wasm"));
        if let Some(file) = file {
            return Err(Error::Invalid(format!(
                "the name `{name}` is taken by {file} in the plugin directory of node {node}. \
                 Remove that file, or change the name in the module's manifest; nothing was written"
            )));
        }
    }
    Ok(())
}

fn progress(status: &Value, name: &str, number: u64, removed: bool) -> Progress {
    let plugin = plugin(status, name).unwrap_or(&Value::Null);
    let wanted = &plugin["wanted"];
    let text = |key: &str| wanted[key].as_str().unwrap_or_default().to_owned();
    match wanted["number"].as_u64() {
        None if removed && plugin["revision"].is_null() => Progress::Done("gone".to_owned()),
        None => Progress::Waiting("has not reported the revision yet".to_owned()),
        Some(seen) if seen < number => Progress::Waiting(format!("at revision {seen}")),
        Some(seen) if seen > number => Progress::Done(format!("already at revision {seen}")),
        Some(_) => match text("state").as_str() {
            "running" if plugin["state"] == "disabled" => Progress::Done("disabled".to_owned()),
            "running" => Progress::Done("runs it".to_owned()),
            "canary" => Progress::Done("runs it as a canary".to_owned()),
            "needs-approval" => Progress::Refused(format!("needs approval: {}", text("command"))),
            "refused" => Progress::Refused(text("reason")),
            "retrying" => Progress::Waiting(text("reason")),
            state => Progress::Waiting(state.to_owned()),
        },
    }
}

/// Waits up to `timeout` for every live node to apply or refuse a change, and returns their
/// last states. The list is empty if no node is running or the report has no revision.
///
/// # Errors
/// The database cannot be read. The change stays in effect.
pub async fn wait(
    cluster: &Cluster,
    report: &Report,
    timeout: Duration,
) -> Result<Vec<NodeProgress>, Error> {
    let Some(number @ 1..) = report.revision else {
        return Ok(Vec::new());
    };
    let (name, removed) = (&report.plugin, report.record.removed);
    let started = cluster.clock.boot();
    let reader = cluster.reader().await?;
    let nodes = async {
        loop {
            let now = reader.database_now().await?.0;
            let nodes: Vec<_> = live(&reader.nodes().await?, now)
                .map(|record| NodeProgress {
                    node: record.node.clone(),
                    progress: progress(&record.status, name, number, removed),
                })
                .collect();
            let waiting = |node: &NodeProgress| matches!(node.progress, Progress::Waiting(_));
            if !nodes.iter().any(waiting) || cluster.clock.boot().since(started) >= timeout {
                return Ok(nodes);
            }
            cluster.clock.sleep(POLL_INTERVAL).await;
        }
    }
    .await;
    reader.close().await;
    nodes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(wanted: Value) -> Value {
        json!({"plugins": [
            {"name": "kv", "wanted": {"number": 9, "state": "running"}},
            {"name": "kv-ttl", "state": "ready", "revision": 2, "wanted": wanted},
        ]})
    }

    #[test]
    fn a_revision_is_done_only_once_the_node_reports_it() {
        let of = |wanted: Value| progress(&status(wanted), "kv-ttl", 3, false);
        assert!(matches!(of(Value::Null), Progress::Waiting(_)));
        assert!(matches!(
            of(json!({"number": 2, "state": "running"})),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            of(json!({"number": 3, "state": "fetching"})),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            of(json!({"number": 3, "state": "later-word"})),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            of(json!({"number": 3, "state": "running"})),
            Progress::Done(_)
        ));
        assert!(matches!(
            of(json!({"number": 4, "state": "refused"})),
            Progress::Done(_)
        ));
        let lacking =
            json!({"number": 3, "state": "needs-approval", "command": "aedile plugin grant"});
        assert_eq!(
            of(lacking),
            Progress::Refused("needs approval: aedile plugin grant".to_owned())
        );
        let refused = json!({"number": 3, "state": "refused", "reason": "a flipped byte"});
        assert_eq!(of(refused), Progress::Refused("a flipped byte".to_owned()));
        assert!(matches!(
            progress(&json!(null), "kv-ttl", 3, false),
            Progress::Waiting(_)
        ));
    }

    #[test]
    fn a_removal_is_done_once_the_node_drops_the_plugin() {
        assert!(matches!(
            progress(&status(Value::Null), "kv-ttl", 3, true),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            progress(&json!({"plugins": []}), "kv-ttl", 3, true),
            Progress::Done(_)
        ));
    }
}

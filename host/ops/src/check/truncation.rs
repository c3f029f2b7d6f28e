//! Checks that the nodes can keep the log within its limits.

use aedile_control::Heartbeat;
use aedile_log::{LogError, Reader, View};
use aedile_state::Mode;

use super::database::TOPIC;
use super::{Findings, NodeSettings};
use crate::change::rollout;

/// A database that does not answer is left to the other checks.
pub(super) async fn check(
    node: &NodeSettings,
    reader: &Reader,
    view: &View,
    findings: &mut Findings,
) {
    if (node.writes_snapshots || Mode::of(&view.state).truncates_log())
        && let Err(error @ LogError::TooLarge { .. }) = reader.check_snapshot_size(view).await
    {
        let text = format!("the log cannot be truncated: {error}");
        return findings.warn(TOPIC, text, "raise the limit, or delete keys");
    }
    let (Ok(nodes), Ok(now)) = (reader.nodes().await, reader.database_now().await) else {
        return;
    };
    for record in rollout::live(&nodes, now.0) {
        if let Some(problem) = Heartbeat::of(record).truncation_problem {
            let text = format!("on node {}, {problem}", record.node);
            findings.warn(
                TOPIC,
                text,
                "remove the cause; the node tries again by itself",
            );
        }
    }
}

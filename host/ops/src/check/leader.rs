//! Warns if nodes are running, but none of them can lead.

use aedile_control::{Heartbeat, LeaseStatus, Role, SHARED_LEASE};
use aedile_log::{NodeRecord, Reader};

use super::Findings;
use super::database::LEASE;
use crate::change::rollout;

/// Every node is ineligible for a moment while it starts.
const START_MS: i64 = 5_000;
/// A contender takes a free lease well within this time.
const ELECTION_MS: i64 = 30_000;
/// How many nodes the finding names.
const NAMED: usize = 5;

pub(super) async fn check(
    reader: &Reader,
    leases: &[LeaseStatus],
    now: i64,
    findings: &mut Findings,
) {
    let lease = leases.iter().find(|row| row.name == SHARED_LEASE);
    let free_since = match lease {
        Some(row) if row.holder.is_some() || row.frozen.is_some() => return,
        // A release does not record its time.
        Some(row) if row.expires == 0 && row.epoch > 0 => now,
        Some(row) => row.expires,
        None => 0,
    };
    // The check of the settings reports unreadable heartbeats.
    let nodes = reader.nodes().await.unwrap_or_default();
    let obstacles: Option<Vec<String>> = rollout::live(&nodes, now)
        .map(|node| obstacle(node, free_since, now))
        .collect();
    if let Some(mut obstacles) = obstacles.filter(|obstacles| !obstacles.is_empty()) {
        obstacles.truncate(NAMED);
        let text = format!("no running node can lead: {}", obstacles.join("; "));
        findings.warn(LEASE, text, "see `aedile status` and the nodes' logs");
    }
}

/// Why a node does not take the free lease. `None` if it may be about to.
fn obstacle(node: &NodeRecord, free_since: i64, now: i64) -> Option<String> {
    let status = Heartbeat::of(node).status;
    let reason = match status.role {
        Role::Ineligible | Role::Unreachable | Role::WrongRole => {
            let has_started = now.saturating_sub(node.started.0) > START_MS;
            has_started.then_some(status.detail.as_str())
        }
        Role::Starting | Role::Follower | Role::Holder | Role::Stopped => {
            let waited = node.seen.0.saturating_sub(free_since.max(node.started.0));
            (waited > ELECTION_MS).then_some("it has not taken the free lease")
        }
    };
    Some(format!("{} ({})", node.node, reason?))
}

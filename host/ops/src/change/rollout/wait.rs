//! Polls the cluster until changes have taken effect. Each poll serves all of them.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use aedile_control as control;
use aedile_control::{KnownFacts, not_exercised_by_canary};
use aedile_log::{HealthRows, HealthTable, Log};
use aedile_state::State;

use super::{Course, Poll, Progress, Rollout, Verdict, assess, follow, live};
use crate::change::nodes::LiveNode;
use crate::connection::with_log;
use crate::standalone::lost_commits::view_with_changes;
use crate::{Cluster, Error, Report};

/// A wait polls after a twentieth of the time that it has lasted, within these limits.
const MIN_POLL: Duration = Duration::from_millis(50);
const MAX_POLL: Duration = Duration::from_secs(1);
/// A poll reads and assesses more if there are many changes, so it rests at least this long for each.
const REST_PER_CHANGE: Duration = Duration::from_millis(1);
/// A wait names a node whose heartbeat is this late.
const OVERDUE_MS: u64 = 5_000;

/// Waits up to `timeout` for every live node to apply or refuse a change, and for its first
/// successful tick or its rollback. Does not wait for a tick that is not due in that time, nor after a
/// run that has used all its attempts.
///
/// # Errors
/// The database cannot be read. The change stays in effect.
pub async fn wait(cluster: &Cluster, report: &Report, timeout: Duration) -> Result<Rollout, Error> {
    let rollouts = match report.revision {
        Some(number @ 1..) => {
            let changes = [(report, number)];
            with_log(cluster, async |log| {
                wait_for_all(cluster, log, &changes, timeout).await
            })
            .await?
        }
        _ => BTreeMap::new(),
    };
    Ok(rollouts.into_values().next().unwrap_or(Rollout {
        nodes: Vec::new(),
        verdict: Verdict::Undecided,
        not_exercised: Vec::new(),
    }))
}

/// [`wait`] for changes to different plugins, each with its revision. Returns each plugin's result.
pub(crate) async fn wait_for_all(
    cluster: &Cluster,
    log: &Log,
    changes: &[(&Report, u64)],
    timeout: Duration,
) -> Result<BTreeMap<String, Rollout>, Error> {
    let started = cluster.clock.boot();
    let millis = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
    let min_poll = REST_PER_CHANGE.saturating_mul(u32::try_from(changes.len()).unwrap_or(u32::MAX));
    let mut deadline = None;
    let mut open = changes.to_vec();
    let mut results = BTreeMap::new();
    let mut reported = HashSet::new();
    let mut health = HealthTable::new(log.clone());
    while !open.is_empty() {
        let now = log.database_now().await?.0;
        // Heartbeats are read first, so the view has every revision that they mention.
        let records = log.records().nodes().await?;
        let view = view_with_changes(log, &open).await?;
        let state = &view.state;
        let courses: Vec<_> = (open.iter())
            .map(|&(report, number)| follow(state, report, number))
            .collect();
        let poll = Poll {
            state,
            nodes: live(&records, now).cloned().map(LiveNode::new).collect(),
            facts: read_facts(&mut health, &open, &courses).await,
            now,
            deadline: *deadline.get_or_insert(now.saturating_add(millis)),
        };
        let waited = cluster.clock.boot().since(started);
        for (&(report, _), course) in open.iter().zip(&courses) {
            let (mut rollout, is_pending) = assess(course, report, &poll);
            if is_pending && waited < timeout {
                warn_of_overdue_nodes(&poll, &rollout, &mut reported);
            } else {
                add_canary_gaps(&mut rollout, state, &report.plugin, course.carrier);
                results.insert(report.plugin.clone(), rollout);
            }
        }
        open.retain(|(report, _)| !results.contains_key(&report.plugin));
        if !open.is_empty() {
            let pause = (waited / 20).clamp(MIN_POLL, MAX_POLL).max(min_poll);
            cluster.clock.sleep(pause).await;
        }
    }
    Ok(results)
}

/// Without access to the table, the heartbeats decide.
async fn read_facts(
    health: &mut HealthTable,
    changes: &[(&Report, u64)],
    courses: &[Course],
) -> KnownFacts {
    let is_undecided = |course: &Course| course.verdict == Verdict::Undecided;
    let selection = match changes {
        _ if !courses.iter().any(is_undecided) => return KnownFacts::stored(None),
        [(report, _)] => HealthRows::Of(&report.plugin),
        _ => HealthRows::ChangedFrom(0),
    };
    KnownFacts::stored(health.read(selection).await.ok())
}

fn add_canary_gaps(rollout: &mut Rollout, state: &State, plugin: &str, revision: u64) {
    rollout.not_exercised = not_exercised_by_canary(state, plugin, revision);
    if !rollout.not_exercised.is_empty()
        && let Some(Ok(promotion)) = control::revision(state, plugin, revision)
    {
        tracing::warn!("promoted after {}", promotion.record.why);
    }
}

/// Names each node that holds up a rollout, and has missed a heartbeat, once.
fn warn_of_overdue_nodes(poll: &Poll<'_>, rollout: &Rollout, reported: &mut HashSet<String>) {
    for (live_node, node) in poll.nodes.iter().zip(&rollout.nodes) {
        let interval = live_node.heartbeat.status.heartbeat_ms;
        let silence = u64::try_from(poll.now.saturating_sub(live_node.record.seen.0)).unwrap_or(0);
        let is_overdue = interval != 0 && silence > interval.saturating_add(OVERDUE_MS);
        if matches!(node.progress, Progress::Waiting(_))
            && is_overdue
            && reported.insert(node.node.clone())
        {
            tracing::warn!(
                "node {} has missed a heartbeat; waiting until it reports or has missed three",
                node.node
            );
        }
    }
}

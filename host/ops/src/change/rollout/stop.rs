//! Waits until no tick of a disabled or removed job is running.
//!
//! A tick checks the log before it starts, so only one that began before the change can be running, and
//! only under a lease that was held then. That lease must end, or its holder must report the job as idle.
//! Nodes without a lease do not matter, even if they have crashed.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_control as control;
use aedile_control::{Action, JobState, OpenTerm, TermWatch};
use aedile_lease::is_native;
use aedile_log::Log;
use aedile_state::State;

use super::{NodeProgress, Progress, Rollout, Verdict};
use crate::change::nodes::LiveNode;
use crate::connection::with_log;
use crate::controls::stopping::{LeaseTables, Patience, optional};
use crate::{Cluster, Error, Report, describe};

/// A revision is committed within this time of its timestamp.
const COMMIT_DELAY_MS: i64 = 60_000;

/// A revision that disables or removes a job.
#[derive(Clone, Copy, Debug)]
struct Stop<'a> {
    plugin: &'a str,
    revision: u64,
    /// When it was written, by the database's clock.
    at: i64,
    is_removal: bool,
}

impl<'a> Stop<'a> {
    fn of(state: &State, report: &'a Report, revision: u64) -> Self {
        let stored = control::revision(state, &report.plugin, revision).and_then(Result::ok);
        Self {
            plugin: &report.plugin,
            revision,
            at: stored.map_or(report.record.at_ms, |stored| stored.record.at_ms),
            is_removal: report.record.removed,
        }
    }

    /// Whether a term that is still open has stopped ticking the job. A single pass has no heartbeat.
    fn progress(&self, since: Option<i64>, holder: Option<&LiveNode>) -> Progress {
        let waiting = |text: &str| Progress::Waiting(text.to_owned());
        if since > Some(self.at.saturating_add(COMMIT_DELAY_MS)) {
            return Progress::Done("began after the change".to_owned());
        }
        let Some(node) = holder else {
            return waiting("holds a lease but has no heartbeat, as in a single pass");
        };
        let plugin = node.plugin(self.plugin);
        let is_ticking = plugin.is_some_and(|plugin| {
            // After a removal, a node may run a module of its own under that name.
            let is_own = self.is_removal && plugin.revision.is_none();
            plugin.state == JobState::Running && plugin.revision < Some(self.revision) && !is_own
        });
        let is_current = match plugin.map(|plugin| (&plugin.wanted, plugin.revision)) {
            Some((Some(wanted), _)) => wanted.number >= self.revision,
            Some((None, Some(_))) => false,
            // An earlier heartbeat may precede the deploy too.
            Some((None, None)) | None => self.is_removal && node.record.seen.0 >= self.at,
        };
        match (is_ticking, is_current) {
            (true, _) => waiting("has not reported the end of its tick"),
            (false, false) => waiting("holds a lease, and has not reported the change"),
            (false, true) if self.is_removal => Progress::Done("gone".to_owned()),
            (false, true) => Progress::Done("disabled".to_owned()),
        }
    }
}

/// Whether a change stops a job that may have been ticking.
fn is_stop(report: &Report) -> bool {
    let has_switched = report
        .live_changes
        .iter()
        .any(|change| change.key == "enabled");
    matches!(report.record.action, Action::Disable | Action::Remove)
        || (has_switched && report.had_live_version && !report.record.spec.enabled)
}

/// If a change has disabled or removed a job, waits up to `timeout` until none of its ticks is running.
///
/// # Errors
/// [`Error::NotStopped`]. The change stays in effect.
pub async fn await_stop(
    cluster: &Cluster,
    report: &Report,
    timeout: Duration,
) -> Result<(), Error> {
    if !is_stop(report) || report.revision < Some(1) {
        return Ok(());
    }
    let waited = with_log(cluster, async |log| {
        Ok(await_stop_on(log, report, timeout).await)
    });
    (waited.await).unwrap_or_else(|error| Err(not_stopped(report, &describe(&error))))
}

/// [`await_stop`] through an open log, such as that of an [`Editor`](crate::Editor).
///
/// # Errors
/// As for [`await_stop`].
pub async fn await_stop_on(log: &Log, report: &Report, timeout: Duration) -> Result<(), Error> {
    let Some(revision @ 1..) = report.revision.filter(|_| is_stop(report)) else {
        return Ok(());
    };
    let rollouts = await_stops(log, &[(report, revision)], timeout).await;
    let mut holders = rollouts.values().flat_map(|rollout| &rollout.nodes);
    let obstacle = holders.find_map(|NodeProgress { node, progress }| match progress {
        Progress::Done(_) => None,
        Progress::Waiting(text) | Progress::Refused(text) => Some(format!("{node} {text}")),
    });
    obstacle.map_or(Ok(()), |obstacle| Err(not_stopped(report, &obstacle)))
}

fn not_stopped(report: &Report, obstacle: &str) -> Error {
    let done = if report.record.removed {
        "removed"
    } else {
        "disabled"
    };
    Error::NotStopped(format!(
        "`{}` is {done}, and no further tick starts, but one may still be running: {obstacle}. Repeat \
         the command to wait longer, or interrupt all ticks with `aedile lease freeze`",
        report.plugin
    ))
}

/// Waits for several jobs, each with the revision that has stopped it. Returns, by job, what the
/// leases' holders have last shown. Outages of the database only use up the time.
pub(crate) async fn await_stops(
    log: &Log,
    changes: &[(&Report, u64)],
    timeout: Duration,
) -> BTreeMap<String, Rollout> {
    if changes.is_empty() {
        return BTreeMap::new();
    }
    let view = log.view();
    let stop = |&(report, revision)| Stop::of(&view.state, report, revision);
    let stops: Vec<_> = changes.iter().map(stop).collect();
    let patience = Patience::new(log.clock(), timeout);
    let mut watch = TermWatch::default();
    loop {
        let read = patience.poll(Box::pin(read_holders(log, &mut watch))).await;
        let assess = |stop: &Stop<'_>| {
            let rollout = Rollout {
                nodes: match &read {
                    Ok(holders) => holders.progress(stop),
                    Err(reason) => vec![NodeProgress {
                        node: "the leader".to_owned(),
                        progress: Progress::Waiting(format!("is unknown, because {reason}")),
                    }],
                },
                verdict: Verdict::Accepted,
                not_exercised: Vec::new(),
            };
            (stop.plugin.to_owned(), rollout)
        };
        let rollouts: BTreeMap<_, _> = stops.iter().map(assess).collect();
        if rollouts.values().all(Rollout::succeeded) || !patience.pause().await {
            return rollouts;
        }
    }
}

/// The open terms, each with the time of its start if that is known, and the nodes' heartbeats.
struct Holders {
    terms: Vec<(OpenTerm, Option<i64>)>,
    nodes: Vec<LiveNode>,
}

impl Holders {
    fn progress(&self, stop: &Stop<'_>) -> Vec<NodeProgress> {
        let of_term = |(term, since): &(OpenTerm, Option<i64>)| {
            let holder = self.nodes.iter().find(|node| holds(node, term));
            NodeProgress {
                node: holder
                    .map_or(&term.holder, |node| &node.record.node)
                    .clone(),
                progress: stop.progress(*since, holder),
            }
        };
        let mut all: Vec<_> = self.terms.iter().map(of_term).collect();
        all.sort_by(|one, other| one.node.cmp(&other.node));
        all.dedup();
        all
    }
}

fn holds(node: &LiveNode, term: &OpenTerm) -> bool {
    let status = &node.heartbeat.status;
    let mut named = status.named_leases.iter();
    status.holder == term.holder || named.any(|lease| lease.holder == term.holder)
}

async fn read_holders(log: &Log, watch: &mut TermWatch) -> Result<Holders, aedile_log::LogError> {
    let LeaseTables {
        now,
        leases,
        history,
    } = LeaseTables::of_log(log).await?;
    let mut terms = watch.look(now, &leases, &history);
    // PicoMQ runs no job.
    terms.retain(|term| !is_native(&term.holder));
    let nodes = if terms.is_empty() {
        Vec::new()
    } else {
        optional(log.records().nodes().await)?
    };
    let with_start = |term: OpenTerm| {
        let since = term.since(&history);
        (term, since)
    };
    Ok(Holders {
        terms: terms.into_iter().map(with_start).collect(),
        nodes: nodes.into_iter().map(LiveNode::new).collect(),
    })
}

//! Warns of failing and late jobs, lost commits and unsettled runs. They never fail the check, because
//! they keep no node from starting.

use aedile_control::{HealthState, LeaseStatus};
use aedile_log::{NodeRecord, Reader};
use aedile_state::State;

use super::{Findings, services};
use crate::change::repeats::unsettled_warnings;
use crate::change::rollout;
use crate::describe;
use crate::inspect::health;
use crate::standalone::admission::report::copy_warning;
use crate::standalone::lost_commits;

pub(super) const TOPIC: &str = "jobs";
/// How many jobs get a finding of their own.
pub(super) const NAMED: usize = 5;

pub(super) async fn check(
    reader: &Reader,
    state: &State,
    nodes: &[NodeRecord],
    leases: &[LeaseStatus],
    now: i64,
    findings: &mut Findings,
) {
    let lost = lost_commits::warning(state, now).into_iter();
    let unsettled = unsettled_warnings(state, now);
    for warning in lost.chain(unsettled).chain(copy_warning(nodes, now)) {
        findings.warn("database", warning, "");
    }
    let running: Vec<_> = rollout::live(nodes, now).cloned().collect();
    services::check(state, &running, findings);
    let mut jobs = match health::read(reader, state, nodes, leases, now).await {
        Ok(jobs) => jobs,
        Err(error) => return findings.warn(TOPIC, describe(&error), ""),
    };
    // The check usually precedes the start of a node, and until then every job is late.
    let is_running = !running.is_empty();
    jobs.retain(|job| {
        job.state == HealthState::Failing || (job.state == HealthState::Late && is_running)
    });
    let more = jobs.split_off(NAMED.min(jobs.len()));
    for job in jobs {
        let (name, reason) = (job.plugin, job.reason.unwrap_or_default());
        let text = format!("{name} is {}: {reason}", job.state.as_str());
        findings.warn(TOPIC, text, &format!("see `aedile plugin show {name}`"));
    }
    if !more.is_empty() {
        let text = format!("further jobs: {}", health::describe_counts(&more));
        findings.warn(TOPIC, text, "see `aedile status --all`");
    }
}

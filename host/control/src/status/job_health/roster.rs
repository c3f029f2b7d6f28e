//! Finds the cluster's jobs in the revisions and the heartbeats, and gathers what is known of each.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_log::{HealthRow, NodeRecord};
use aedile_state::State;
use serde::Deserialize as _;

use super::due::{last_recorded_run, next_cron_time};
use super::facts::{AfterTick, Attempt, Event, Facts, RunResult, Tick};
use super::{Job, JobHealth, assess};
use crate::failover::lost_commits::current_wait;
use crate::model::heartbeat::Heartbeat;
use crate::model::report::Problem;
use crate::model::status::{JobReport, JobState};
use crate::model::timetable::{ON_DEMAND, Recurrence};
use crate::model::trigger::Items;
use crate::runs::requested::queue;
use crate::runs::unsettled::UnsettledRun;
use crate::status::job_status::ClusterReport;
use crate::{Schedule, WaitKind};

/// The facts of all jobs, as far as a node or a command has them.
#[derive(Clone, Debug, Default)]
pub struct KnownFacts {
    /// The facts, by job name.
    pub by_job: BTreeMap<String, Arc<Facts>>,
    /// The jobs that this process leads, and so knows best.
    pub own: BTreeSet<String>,
    /// Whether the table has been read.
    pub is_complete: bool,
}

impl KnownFacts {
    /// The facts in the table; `rows` is `None` if that cannot be read.
    pub fn stored(rows: Option<Vec<HealthRow>>) -> Self {
        Self {
            is_complete: rows.is_some(),
            by_job: rows
                .into_iter()
                .flatten()
                .map(|row| (row.plugin, Arc::new(Facts::parse(&row.facts))))
                .collect(),
            own: BTreeSet::new(),
        }
    }

    /// A job's latest attempt.
    pub fn last_attempt(&self, job: &str) -> Option<&Attempt> {
        self.by_job.get(job)?.last_attempt.as_ref()
    }

    /// A job's latest attempt with the reason, if that has failed.
    pub fn failure(&self, job: &str) -> Option<(&Attempt, &str)> {
        let facts = self.by_job.get(job)?;
        Some((
            facts.last_attempt.as_ref()?,
            &facts.failure.as_ref()?.reason,
        ))
    }

    /// The health of all jobs at `now`, by name. `plugins` are those of the running `nodes`.
    pub(crate) fn assess(
        &self,
        state: &State,
        nodes: &[NodeRecord],
        plugins: &[ClusterReport],
        now: i64,
    ) -> Vec<JobHealth> {
        let last_node = nodes.iter().max_by_key(|node| node.seen);
        let last_heartbeat = last_node.filter(|_| plugins.is_empty()).map(Heartbeat::of);
        let mut found: BTreeMap<String, Sources<'_>> = BTreeMap::new();
        for plugin in plugins {
            let sources = found.entry(plugin.status.name.clone()).or_default();
            (sources.running, sources.status) = (Some(plugin), Some(&plugin.status));
        }
        for status in last_heartbeat
            .iter()
            .flat_map(|heartbeat| &heartbeat.status.plugins)
        {
            found.entry(status.name.clone()).or_default().status = Some(status);
        }
        let problems = last_node.map(problems).unwrap_or_default();
        for (name, facts) in &self.by_job {
            let Some(file) = facts.file.as_deref().map(Path::new) else {
                continue;
            };
            // The origin is the file, or its unreadable directory.
            if let Some(problem) = problems
                .iter()
                .find(|problem| file.starts_with(problem.origin.to_string()))
            {
                found.entry(name.clone()).or_default().load_error = Some(problem.text.clone());
            }
        }
        // Single passes write no heartbeat.
        let of_passes = self
            .by_job
            .iter()
            .filter(|(_, facts)| nodes.is_empty() && facts.revision == Some(0));
        for name in crate::names(state)
            .into_iter()
            .chain(of_passes.map(|(name, _)| name.clone()))
        {
            found.entry(name).or_default();
        }
        let has_leader = plugins.iter().any(|plugin| plugin.leads);
        let leaderless_since = nodes
            .iter()
            .map(|node| node.started.0)
            .max()
            .filter(|_| !has_leader);
        let assessed = found.into_iter().filter_map(|(name, sources)| {
            let mut job = sources.job(state, name)?;
            // A heartbeat can be older than this node's term, and single passes need no node.
            let is_run_by_passes = nodes.is_empty() && self.by_job.contains_key(&job.name);
            job.obstacle
                .take_if(|_| self.own.contains(&job.name) || is_run_by_passes);
            let facts = self.facts(state, &job, sources.running, leaderless_since);
            Some(assess(job, facts, now))
        });
        assessed.collect()
    }

    fn facts(
        &self,
        state: &State,
        job: &Job,
        running: Option<&ClusterReport>,
        leaderless_since: Option<i64>,
    ) -> Facts {
        let name = &job.name;
        let mut facts = self
            .by_job
            .get(name)
            .map(|facts| Facts::clone(facts))
            .unwrap_or_default();
        let was_never_led = facts.revision.is_none();
        facts.catch_up(state, name);
        if was_never_led && facts.revision == Some(0) && last_recorded_run(state, name).is_none() {
            facts.due =
                leaderless_since.and_then(|start| match job.schedule.strip_prefix("cron ") {
                    Some(cron) => next_cron_time(cron, start),
                    None => Some(start),
                });
        }
        if let Some(leader) = running.filter(|plugin| plugin.leads) {
            let is_stored = leader.stores_health && self.is_complete;
            if !is_stored && !self.own.contains(name) {
                facts.follow_heartbeat(leader);
            }
            facts.add_advice(&leader.status);
        }
        if job.schedule == ON_DEMAND {
            let first = queue::active(state, name).next();
            facts.due =
                first.map(|request| request.progress.retry_at.unwrap_or(request.stored.at_ms));
        }
        facts
    }
}

/// Reads one field of a heartbeat, which can be large.
fn problems(node: &NodeRecord) -> Vec<Problem> {
    Vec::deserialize(&node.status["problems"]).unwrap_or_default()
}

/// What the heartbeats say about a job.
#[derive(Default)]
struct Sources<'a> {
    running: Option<&'a ClusterReport>,
    /// Its status there or, if no node is running, on the last one.
    status: Option<&'a JobReport>,
    load_error: Option<String>,
}

impl Sources<'_> {
    /// `None` if the job has been removed.
    fn job(&self, state: &State, name: String) -> Option<Job> {
        let mut latest = crate::latest(state, &name)
            .and_then(Result::ok)
            .map(|latest| latest.record);
        let is_local = self
            .status
            .is_some_and(|status| status.revision.is_none() && status.state != JobState::Absent);
        if latest.take_if(|record| record.removed).is_some() && !is_local {
            return None;
        }
        let waits_for = self.running.and_then(|plugin| plugin.waits_for.as_ref());
        let is_off = match (&latest, self.status.map(|status| status.state)) {
            (_, Some(JobState::Stopped)) => true,
            (Some(record), _) => !record.spec.enabled,
            // A plugin file that lacks a grant is disabled too, but not by an operator.
            (None, Some(JobState::Disabled)) => {
                waits_for.is_none_or(|reason| reason.kind == WaitKind::Enable)
            }
            (None, _) => false,
        };
        let obstacle = match (self.running, &self.load_error) {
            (Some(_), _) => waits_for
                .filter(|reason| {
                    !matches!(
                        reason.kind,
                        WaitKind::Request | WaitKind::Retry | WaitKind::Enable
                    )
                })
                .map(|reason| reason.text.clone()),
            (None, Some(error)) => Some(format!("a version that can run: {error}")),
            (None, None) => Some("a running node".to_owned()),
        };
        let schedule = match (self.status, &latest) {
            (Some(status), _)
                if !status.schedule.is_empty()
                    && (self.running.is_some() || has_latest_revision(state, status)) =>
            {
                status.schedule.clone()
            }
            (_, Some(record)) => describe(&record.spec.schedule),
            (_, None) => String::new(),
        };
        let wait = current_wait(state, &name).map(|record| (record.at_ms, record.why));
        Some(Job {
            unsettled: UnsettledRun::latest_failure(state, &name),
            name,
            schedule,
            is_off,
            obstacle: obstacle.filter(|_| wait.is_none()),
            wait,
        })
    }
}

/// A node that has stopped may not have seen the latest revision.
fn has_latest_revision(state: &State, report: &JobReport) -> bool {
    report.revision.unwrap_or(0) == crate::latest_number(state, &report.name)
}

fn describe(schedule: &Schedule) -> String {
    match (
        &schedule.cron,
        schedule.interval_ms.map(Duration::from_millis),
    ) {
        _ if schedule.on_demand => ON_DEMAND.to_owned(),
        (Some(cron), _) => Recurrence::Cron(cron).to_string(),
        (None, Some(interval)) => Recurrence::Every(interval).to_string(),
        (None, None) => "manifest default".to_owned(),
    }
}

impl Facts {
    /// Takes what a heartbeat shows, because the table is unusable.
    fn follow_heartbeat(&mut self, leader: &ClusterReport) {
        let status = &leader.status;
        if let Some(last) = status.last.as_ref().filter(|last| Some(last.started) > self.active_at)
            && let Some(result) = RunResult::of_outcome(last.outcome.as_str(), last.started, last.took_ms)
            && !last.is_outside_health
            // A leader of 0.1.5 does not report inputs, but they leave the count alone.
            && result.succeeded == (status.failures == 0)
        {
            let attempt = Attempt {
                result,
                summary: last.summary.clone(),
                node: leader.node.clone(),
                revision: status.revision,
            };
            let after_tick = match status.state {
                JobState::Quarantined => AfterTick::Nothing,
                _ => AfterTick::SameRun,
            };
            let tick = Tick {
                attempt,
                run: None,
                items: Items::default(),
                after_tick,
                is_setback: false,
            };
            self.apply(
                Event::Ticked(tick),
                last.started.saturating_add_unsigned(last.took_ms),
            );
        }
        match status.state {
            JobState::Absent | JobState::Disabled => {}
            JobState::Running => self.due = None,
            _ => self.due = status.next,
        }
    }

    /// A leader appends its advice, such as the command for a rollback, to the error in its status.
    fn add_advice(&mut self, status: &JobReport) {
        if let (Some(failure), Some(error)) = (&mut self.failure, &status.error)
            && error.starts_with(&failure.reason)
        {
            failure.reason.clone_from(error);
        }
    }
}

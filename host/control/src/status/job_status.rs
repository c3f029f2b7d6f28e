//! One status of each job for the whole cluster. Only the holder of a job's lease runs it, so only
//! that node knows what it is doing. Its health also rests on the stored facts and the revisions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aedile_log::NodeRecord;
use aedile_state::State;
use serde::Serialize;

use super::job_health::JobHealth;
use super::job_health::roster::KnownFacts;
use super::waiting::{self, WaitReason};
use crate::model::heartbeat::Heartbeat;
use crate::model::status::{JobReport, JobState, LeaseStatus, Role, Status, is_gone};
use crate::revisions::rollback::is_on_probation;
use crate::{Revision, SHARED_LEASE, revision};

/// All that is known about one job. Commands and the API show parts of it.
#[derive(Clone, Debug, Default)]
pub struct JobStatus {
    /// The report of the node that knows it best; `None` if no running node has it.
    pub report: Option<ClusterReport>,
    /// Its health; `None` once it has been removed.
    pub health: Option<JobHealth>,
}

/// The status of every job, by name.
#[derive(Clone, Debug, Default)]
pub struct Jobs(BTreeMap<String, JobStatus>);

impl Jobs {
    /// Joins the revisions, the stored facts and the heartbeats, at database time `now`.
    pub fn join(state: &State, facts: &KnownFacts, heartbeats: Heartbeats<'_>, now: i64) -> Self {
        let reports = heartbeats.reports();
        let mut jobs: BTreeMap<String, JobStatus> = BTreeMap::new();
        for health in facts.assess(state, heartbeats.nodes, &reports, now) {
            let job = jobs.entry(health.plugin.clone()).or_default();
            job.health = Some(health);
        }
        for report in reports {
            let job = jobs.entry(report.status.name.clone()).or_default();
            job.report = Some(report);
        }
        Self(jobs)
    }

    /// A job's status, which is empty if nothing is known of it.
    pub fn get(&self, name: &str) -> &JobStatus {
        const UNKNOWN: &JobStatus = &JobStatus {
            report: None,
            health: None,
        };
        self.0.get(name).unwrap_or(UNKNOWN)
    }

    /// The names, in order.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// The reports, by name.
    pub fn reports(&self) -> impl Iterator<Item = &ClusterReport> {
        self.0.values().filter_map(|job| job.report.as_ref())
    }

    /// The health of the jobs that have not been removed, by name.
    pub fn health(&self) -> impl Iterator<Item = &JobHealth> {
        self.0.values().filter_map(|job| job.health.as_ref())
    }
}

/// A plugin's status on the node that holds its lease.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ClusterPlugin))]
pub struct ClusterReport {
    /// The node that reported the status.
    pub node: String,
    /// Whether that node holds the plugin's lease. If not, no node is known to run the plugin.
    pub leads: bool,
    /// When it reported, in Unix milliseconds by the database clock; null if the status is current.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub seen: Option<i64>,
    /// The status on that node.
    pub status: JobReport,
    /// What its next run waits for, other than the time in `status.next`.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub waits_for: Option<WaitReason>,
    /// Whether that node stores the health of the jobs that it leads.
    #[serde(skip)]
    pub(crate) stores_health: bool,
}

/// The leases that a node believes it holds, each with its holder name.
fn claims(status: &Status) -> impl Iterator<Item = (&str, &String)> {
    let named = status.named_leases.iter();
    named
        .map(|lease| (lease.role, lease.name.as_str(), &lease.holder))
        .chain([(status.role, SHARED_LEASE, &status.holder)])
        .filter(|(role, ..)| *role == Role::Holder)
        .map(|(_, lease, holder)| (lease, holder))
}

/// The nodes' heartbeats, with the leases that confirm their roles.
#[derive(Clone, Copy, Debug)]
pub struct Heartbeats<'a> {
    /// The current status of the node that asks, which takes precedence over its row.
    pub own: Option<&'a Status>,
    /// The rows.
    pub nodes: &'a [NodeRecord],
    /// The leases, read after the rows.
    pub leases: &'a [LeaseStatus],
    /// The database time at which they were read.
    pub read_at: i64,
}

/// A running node's status.
struct Reporter<'a> {
    status: &'a Status,
    /// `None` if the status is current.
    seen: Option<i64>,
    stores_health: bool,
}

impl<'a> Heartbeats<'a> {
    /// The heartbeats as a command has read them at database time `read_at`.
    pub fn stored(nodes: &'a [NodeRecord], leases: &'a [LeaseStatus], read_at: i64) -> Self {
        Self {
            own: None,
            nodes,
            leases,
            read_at,
        }
    }

    /// The best report on each job of the running nodes, by name.
    pub fn reports(self) -> Vec<ClusterReport> {
        let heartbeats: Vec<_> = self.nodes.iter().map(Heartbeat::of).collect();
        let reporters = self.reporters(&heartbeats);
        let leaders = self.leaders(&reporters);
        let mut reports = Vec::new();
        for reporter in &reporters {
            let node = reporter.status;
            for job in &node.plugins {
                let leader = leaders.get(job.lease.as_deref().unwrap_or(SHARED_LEASE));
                let leads = leader == Some(&&node.holder);
                // A leader knows every deployment, so another node can only add one that was removed.
                if leads || leader.is_none() || job.wanted.is_none() || reporter.seen.is_none() {
                    reports.push(ClusterReport {
                        node: node.node.clone(),
                        leads,
                        seen: reporter.seen,
                        stores_health: reporter.stores_health,
                        status: job.clone(),
                        waits_for: waiting::of_job(job, &node.problems, leads, self.leases),
                    });
                }
            }
        }
        reports.sort_by_cached_key(ClusterReport::rank);
        reports.dedup_by(|later, best| later.status.name == best.status.name);
        reports
    }

    fn reporters(self, heartbeats: &'a [Heartbeat]) -> Vec<Reporter<'a>> {
        let mut reporters = Vec::new();
        for (node, heartbeat) in self.nodes.iter().zip(heartbeats) {
            let status = &heartbeat.status;
            let is_own = self.own.is_some_and(|own| own.holder == status.holder);
            if !is_own && !is_gone(node, self.read_at) && status.role != Role::Stopped {
                reporters.push(Reporter {
                    status,
                    seen: Some(node.seen.0),
                    stores_health: heartbeat.stores_health,
                });
            }
        }
        if let Some(own) = self.own {
            let mut rows = heartbeats.iter();
            let row = rows.find(|heartbeat| heartbeat.status.holder == own.holder);
            reporters.push(Reporter {
                status: own,
                seen: None,
                stores_health: row.is_none_or(|heartbeat| heartbeat.stores_health),
            });
        }
        reporters
    }

    /// The node that holds each lease.
    fn leaders(self, reporters: &[Reporter<'a>]) -> BTreeMap<&'a str, &'a String> {
        let mut leaders = BTreeMap::new();
        for reporter in reporters {
            for (lease, holder) in claims(reporter.status) {
                // A crashed leader's last heartbeat still claims the lease.
                let mut rows = self.leases.iter();
                if reporter.seen.is_none() || rows.any(|row| row.is_held_by(lease, holder)) {
                    leaders.insert(lease, &reporter.status.holder);
                }
            }
        }
        leaders
    }
}

impl ClusterReport {
    /// Sorts by job, with its best report first.
    fn rank(&self) -> impl Ord + use<> {
        let status = &self.status;
        let revision = status.wanted.as_ref().map(|wanted| wanted.number);
        let is_loaded = status.state != JobState::Absent;
        let last_tick = status.last.as_ref().map(|last| last.started);
        let quality = (self.leads, revision, is_loaded, last_tick);
        (status.name.clone(), Reverse(quality), self.node.clone())
    }

    /// Whether the running revision has yet to complete any work. An operator's rollback is final,
    /// and has no probation.
    pub fn is_on_probation(&self, state: &State) -> bool {
        let name = &self.status.name;
        let running = self
            .status
            .revision
            .and_then(|number| revision(state, name, number)?.ok());
        running.is_some_and(|Revision { number, record }| {
            record.spec.enabled && is_on_probation(state, name, number)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::outcome::RunOutcome;
    use crate::model::status::LastTick;
    use crate::status::job_health::HealthState;

    #[test]
    fn health_that_follows_a_heartbeat_leaves_out_a_tick_with_an_input() {
        for (is_outside_health, expected) in [(false, HealthState::Ok), (true, HealthState::New)] {
            let job = JobReport {
                name: "job".to_owned(),
                last: Some(LastTick {
                    started: 5,
                    outcome: RunOutcome::Done,
                    is_outside_health,
                    ..LastTick::default()
                }),
                ..JobReport::default()
            };
            let leader = Status {
                role: Role::Holder,
                plugins: vec![job],
                ..Status::default()
            };
            let heartbeats = Heartbeats {
                own: Some(&leader),
                ..Heartbeats::stored(&[], &[], 10)
            };
            let jobs = Jobs::join(&State::default(), &KnownFacts::stored(None), heartbeats, 10);
            let health = jobs.get("job").health.as_ref();
            assert_eq!(health.map(|health| health.state), Some(expected));
        }
    }
}

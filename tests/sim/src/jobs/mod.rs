//! Checks the rules for jobs with effects. The README lists them as J1 to J8.
//!
//! The checks see what an operator can: the lines that ticks log, the revisions, the history and the
//! faults. They use neither the scheduler nor the keys that it stores. `script::disaster::jobs`
//! produces their input.

mod disturbances;
mod expectations;
pub(crate) mod health;
mod ids;
pub(crate) mod probe;
mod rollbacks;
mod timing;
mod trace;
mod writes;

use std::time::Duration;

use aedile_ops::Settings;
use serde_json::json;

pub(crate) use self::disturbances::{Disturbances, Harm};
use self::probe::{EFFECTS, Kind};
pub(crate) use self::trace::{Era, Journal, Revision, Wait, time_of};
use crate::random::Random;

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 29] = [
    "J1: a canary with effects and its own configuration gave way",
    "J1: a configuration without effects was rolled back",
    "J1: a failing configuration stayed",
    "J1: a module with effects was rolled back",
    "J1: a report named the manual rollback",
    "J2: a probation outlasted a revision",
    "J2: an interval outlasted a canary",
    "J3: a cron time was completed once across leases",
    "J3: a lease changed during a tick",
    "J4: an id outlasted a leader",
    "J4: an id outlasted a version",
    "J4: the history showed an id",
    "J5: a cron time had its old id after a restore",
    "J5: a request had its old id after a restore",
    "J5: a request stood in for a scheduled run",
    "J5: a run on an interval had its old id after a restore",
    "J5: cron times during a run caused one more",
    "J6: a crash used an attempt",
    "J6: a new leader waited for the next attempt",
    "J6: a new run followed the last attempt",
    "J6: a rejection ended a run",
    "J6: an interruption used no attempt",
    "J6: the schedule shortened a wait",
    "J6: the wait doubled",
    "J7: a run failed at its deadline",
    "J7: a run had more after its deadline",
    "J7: a run was missed",
    "J8: a new leader kept a requested delay",
    "J8: a run was retried after its backoff",
];

/// How long a lease may stay without a working holder after a disturbance.
pub(crate) const ELECTION: Duration = secs(6);

/// Time since the simulation began.
type Time = Duration;

pub(crate) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// When a job is due. All completed runs of these schedules are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Schedule {
    OnDemand,
    Interval(Duration),
    /// At every multiple of this period.
    Cron(Duration),
}

/// A job, with the settings that it keeps throughout a seed.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) schedule: Schedule,
    pub(crate) attempts: Option<u32>,
    pub(crate) deadline: Option<Duration>,
}

impl Job {
    pub(crate) fn random(random: &mut Random, number: usize) -> Self {
        let schedule = random.weighted(&[
            (1, Schedule::OnDemand),
            (2, Schedule::Interval(secs(12))),
            (1, Schedule::Interval(secs(75))),
            (1, Schedule::Interval(secs(3600))),
            (2, Schedule::Cron(secs(10))),
            (3, Schedule::Cron(secs(30))),
            (1, Schedule::Cron(secs(120))),
        ]);
        let kind = Kind {
            effect: random
                .pick(&EFFECTS)
                .copied()
                .filter(|_| random.in_thousand(650)),
            reads_run: random.in_thousand(700),
        };
        let attempts = random.weighted(&[(5, None), (1, Some(1)), (2, Some(2)), (2, Some(3))]);
        let deadline = random.weighted(&[(3, None), (2, Some(secs(4))), (1, Some(secs(45)))]);

        Self {
            name: format!("job.{number}"),
            kind,
            schedule,
            attempts: attempts.filter(|_| schedule != Schedule::OnDemand),
            deadline: deadline.filter(|_| matches!(schedule, Schedule::Cron(_))),
        }
    }

    /// A job that reads its run, and has no limits.
    pub(crate) fn reader(number: usize, schedule: Schedule) -> Self {
        Self {
            name: format!("job.{number}"),
            kind: Kind {
                effect: None,
                reads_run: true,
            },
            schedule,
            attempts: None,
            deadline: None,
        }
    }

    /// The settings of its first deploy, as the API takes them.
    pub(crate) fn settings(&self) -> Settings {
        let text = |time: Duration| format!("{}s", time.as_secs());
        let mut settings = match self.schedule {
            Schedule::OnDemand => json!({"on_demand": true}),
            Schedule::Interval(interval) => json!({"every": text(interval)}),
            Schedule::Cron(period) => match period.as_secs() {
                seconds @ ..60 => json!({"cron": format!("*/{seconds} * * * * *")}),
                seconds => json!({"cron": format!("*/{} * * * *", seconds / 60)}),
            },
        };
        if let Some(attempts) = self.attempts {
            settings["attempts"] = attempts.into();
        }
        if let Some(deadline) = self.deadline {
            settings["deadline"] = text(deadline).into();
        }
        serde_json::from_value(settings).expect("valid settings")
    }
}

/// What the checks have found.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// In order of time.
    pub(crate) violations: Vec<(Time, String)>,
    pub(crate) events: Vec<&'static str>,
}

impl Findings {
    fn violation(&mut self, at: Time, rule: &str, job: &Job, message: &str) {
        self.violations
            .push((at, format!("{rule}: {message}; {job:?}")));
    }

    fn event_if(&mut self, has_happened: bool, event: &'static str) {
        self.events.extend(has_happened.then_some(event));
    }
}

/// Checks all jobs of a cluster. Each job's eras must be in order.
pub(crate) fn check(eras: &[Era]) -> Findings {
    let mut findings = Findings::default();
    for era in eras {
        rollbacks::check(era, &mut findings);
        writes::check(era, &mut findings);
        timing::check(era, &mut findings);
    }
    ids::check(eras, &mut findings);
    findings.violations.sort();
    findings
}

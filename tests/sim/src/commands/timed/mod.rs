//! Checks when a plugin ticks, why, and with what outcome. The README lists the rules T1 to T8.
//!
//! The subject is [`Plugin::Timed`](super::Plugin::Timed), which logs each tick. The checks run on
//! the whole trace at the end of a seed. They use neither the scheduler nor the keys that it stores.

mod calm;
mod deadlines;
mod episodes;
mod outcomes;
mod probe;
mod reasons;
mod trace;

use std::time::Duration;

pub(super) use episodes::{first_deploy, random_episodes};
pub(crate) use probe::MARK;
pub(super) use probe::{VERSIONS, build};
use serde_json::{Value, json};
pub(super) use trace::Trace;

use super::{Job, Model};
use crate::world::Nanos;

/// The period of [`Schedule::FrequentCron`]. The simulation begins at one of its times.
const CRON_PERIOD: Duration = Duration::from_secs(3);

/// When the probe is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// Never.
    OnDemand,
    /// Every 3 s, by the database clock.
    FrequentCron,
    /// Months after the seed has ended.
    YearlyCron,
    /// Every 2 s. Runs are not recorded.
    ShortInterval,
    /// Every 12 s. Runs that did work are recorded.
    MediumInterval,
    /// Every hour. All runs are recorded.
    LongInterval,
}

impl Schedule {
    fn interval(self) -> Option<Duration> {
        match self {
            Self::ShortInterval => Some(Duration::from_secs(2)),
            Self::MediumInterval => Some(Duration::from_secs(12)),
            Self::LongInterval => Some(Duration::from_secs(3600)),
            Self::OnDemand | Self::FrequentCron | Self::YearlyCron => None,
        }
    }

    fn cron(self) -> Option<String> {
        match self {
            Self::FrequentCron => Some(format!("*/{} * * * * *", CRON_PERIOD.as_secs())),
            Self::YearlyCron => Some("0 0 1 7 *".to_owned()),
            _ => None,
        }
    }
}

/// What the probe's ticks without an input do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conduct {
    /// Each behaves like the first tick of this job.
    Always(Job),
    /// They do so for the first 5 s of every 8 s, and otherwise succeed.
    InSpells(Job),
}

/// The probe's schedule and configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// When it is due.
    pub schedule: Schedule,
    /// What it does without an input.
    pub conduct: Conduct,
}

impl Timing {
    /// The timing of a probe that was deployed without settings.
    const MANIFEST: Self = Self::working(Schedule::ShortInterval);

    /// A schedule whose ticks all succeed.
    pub const fn working(schedule: Schedule) -> Self {
        Self {
            schedule,
            conduct: Conduct::Always(Job::Succeeds),
        }
    }

    /// The settings for a command. Each tick logs the configuration, which names the command and
    /// thereby the schedule.
    pub(super) fn settings(self, command: usize) -> aedile_ops::Settings {
        let config = json!({"command": command, "conduct": probe::letter(self.conduct)});
        aedile_ops::Settings {
            config: config.as_object().cloned(),
            every: self
                .schedule
                .interval()
                .map(|interval| format!("{}s", interval.as_secs())),
            cron: self.schedule.cron(),
            on_demand: (self.schedule == Schedule::OnDemand).then_some(true),
            ..aedile_ops::Settings::default()
        }
    }
}

/// What the checks have found.
#[derive(Debug, Default)]
struct Findings {
    violations: Vec<(Nanos, String)>,
    events: Vec<&'static str>,
}

impl Findings {
    fn violation(&mut self, at: Nanos, message: String) {
        self.violations.push((at, message));
    }
}

impl Model {
    /// Checks the trace, and reports the violations in the order in which they happened.
    pub(crate) fn check_ticks(&mut self) {
        let mut findings = Findings::default();
        let causes = reasons::check(self, &mut findings);
        deadlines::check(self, &causes, &mut findings);
        outcomes::check(self, &causes, &mut findings);
        findings.violations.sort_by_key(|(at, _)| *at);
        let messages = findings.violations.into_iter().map(|(_, message)| message);
        self.violations.extend(messages);
        self.events.extend(findings.events);
    }
}

/// A time as the verbose output shows it.
fn seconds(time: Nanos) -> String {
    format!("{:.3} s", Duration::from_nanos(time).as_secs_f64())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

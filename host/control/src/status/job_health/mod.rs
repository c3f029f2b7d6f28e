//! Whether each job succeeds and runs on time.
//!
//! The leader of a job folds its ticks into [`Facts`], which are stored outside the log. `due` brings
//! them up to date with later revisions, and `roster` finds the jobs. `assess` then gives the one
//! answer that commands, the API, metrics and plugins all show.

pub mod due;
pub mod facts;
pub mod freezes;
mod history;
pub(crate) mod roster;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::facts::{Attempt, Facts, Failure, Incident, RunResult};
use crate::model::elapsed;
use crate::runs::unsettled::{UnsettledRun, retry_advice};

/// How long a due run may wait before its job is late. It exceeds the age that stored facts can have.
const GRACE: Duration = Duration::from_secs(120);
/// How long every tick may pause a run before its job is late. It exceeds a long weekend.
const LONGEST_PAUSE: Duration = Duration::from_hours(4 * 24);
const LONG_PAUSE: &str = "its run has been paused for four days";
/// How long a failure that may pass raises no alert. The shipped alert rule has the same value.
pub const ALERT_DELAY: Duration = Duration::from_secs(300);

/// A job's health in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum HealthState {
    /// Its latest attempt did not succeed.
    Failing,
    /// A due run has not started for two minutes, or has been paused for four days.
    Late,
    /// Its latest attempt succeeded.
    Ok,
    /// It has made no attempt yet.
    New,
    /// An operator has disabled or stopped it.
    Off,
}

impl HealthState {
    /// All states, the most serious first.
    pub const ALL: [Self; 5] = [Self::Failing, Self::Late, Self::Ok, Self::New, Self::Off];

    /// The state's name in JSON and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failing => "failing",
            Self::Late => "late",
            Self::Ok => "ok",
            Self::New => "new",
            Self::Off => "off",
        }
    }

    /// Whether the job is failing or late.
    pub fn is_unhealthy(self) -> bool {
        matches!(self, Self::Failing | Self::Late)
    }
}

/// A job's health. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobHealth {
    /// The job's name.
    pub plugin: String,
    /// Its health in one word.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub state: HealthState,
    /// When it began to fail, or when its late run was due.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub since: Option<i64>,
    /// Why it is failing or late. This can be the job's own text.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub reason: Option<String>,
    /// Whether a run has failed for good since the last success.
    pub permanent: bool,
    /// Whether it is late, has failed for good, or has been failing for five minutes.
    pub alerting: bool,
    /// Its schedule in words.
    pub schedule: String,
    /// When its next attempt is due. For a late, running or frequent job, this can be in the past.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub next_run: Option<i64>,
    /// When an attempt last ended in success.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub last_success: Option<i64>,
    /// Its latest attempt.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub last_attempt: Option<Attempt>,
    /// Its last 20 runs, including idle ones, oldest first.
    pub recent: Vec<RunResult>,
    /// Its last incident that has ended.
    #[serde(skip)]
    pub resolved: Option<Incident>,
}

/// What is known about a job apart from its [`Facts`].
#[derive(Clone, Debug, Default)]
struct Job {
    name: String,
    schedule: String,
    is_off: bool,
    /// Since when and why it is disabled because an operator's decision was lost.
    wait: Option<(i64, String)>,
    /// The words that follow "waits for". They explain a state, but never decide it.
    obstacle: Option<String>,
    /// Its latest run that has failed, but may have committed.
    unsettled: Option<UnsettledRun>,
}

/// A job's health at `now`.
fn assess(job: Job, mut facts: Facts, now: i64) -> JobHealth {
    let waits = job.wait.is_some();
    if let Some((since, reason)) = job.wait {
        facts.failure = Some(Failure {
            since,
            reason,
            is_permanent: true,
            setback: None,
        });
    }
    // Later failures must not hide it, until the job has succeeded again.
    if let (Some(failure), Some(run)) = (&mut facts.failure, &job.unsettled)
        && facts.last_success < Some(run.since)
        && !failure.reason.contains(&run.run_id)
    {
        failure.reason = format!("{}; {}", failure.reason, retry_advice(&run.run_id));
    }
    let awaited = (facts.waiting.as_ref().or(facts.paused.as_ref())).map(|waiting| &waiting.text);
    let (state, since, reason) = match (&facts.failure, facts.late_since(now)) {
        _ if job.is_off && !waits => (HealthState::Off, None, None),
        (Some(failure), _) => (
            HealthState::Failing,
            Some(failure.since),
            Some(failure.reason.as_str()),
        ),
        (None, Some(due)) => (
            HealthState::Late,
            Some(due),
            Some("a due run has not started"),
        ),
        (None, None) if let Some(since) = facts.long_pause_since() => {
            (HealthState::Late, Some(since), Some(LONG_PAUSE))
        }
        (None, None) if facts.last_attempt.is_some() => (HealthState::Ok, None, None),
        (None, None) => (HealthState::New, None, None),
    };
    let failure = facts
        .failure
        .as_ref()
        .filter(|_| state == HealthState::Failing);
    JobHealth {
        state,
        since,
        reason: reason.map(|reason| match job.obstacle.as_ref().or(awaited) {
            Some(obstacle) => format!("{reason}; the job waits for {obstacle}"),
            None => reason.to_owned(),
        }),
        permanent: failure.is_some_and(|failure| failure.is_permanent),
        alerting: state == HealthState::Late
            || failure.is_some_and(|failure| failure.is_alerting(now)),
        plugin: job.name,
        schedule: job.schedule,
        next_run: facts.next_run().filter(|_| !job.is_off),
        last_success: facts.last_success,
        last_attempt: facts.last_attempt,
        recent: facts.recent,
        resolved: facts.resolved,
    }
}

impl JobHealth {
    /// For how long the job has been in `state` at `now`, if that is `Failing` or `Late`.
    pub fn time_in(&self, state: HealthState, now: i64) -> Duration {
        let since = self.since.filter(|_| self.state == state);
        since.map_or(Duration::ZERO, |since| elapsed(since, now))
    }
}

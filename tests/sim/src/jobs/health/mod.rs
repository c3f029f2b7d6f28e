//! Checks the health that is shown against the trace of ticks. The README lists the rules as H1 to H4.
//!
//! The checks use neither the host's function for health nor the facts that it stores.

mod attempts;
mod lateness;

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use aedile_ops::runs::RequestedRun;
use serde::Deserialize;

use self::attempts::{Attempt, Standing, Verdict};
use super::trace::time_of;
use super::{Era, Findings, Harm, Time, secs};

/// A job is late once a due run has not started for this long.
pub(crate) const GRACE: Duration = secs(120);
/// A failure that is not permanent alerts after this long.
pub(crate) const PATIENCE: Duration = secs(300);
/// How long a change may take to be stored.
pub(crate) const VISIBLE: Duration = secs(3);
/// The same for an attempt that changes nothing.
const REFRESH: Duration = secs(70);
/// How far a time that is shown may be from the trace's.
const PRECISION: Duration = Duration::from_millis(500);
const MAX_RECENT: usize = 20;

/// The events that a long campaign must include. Each counts only if the trace has one reading.
pub(crate) const KINDS: [&str; 22] = [
    "H1: failing after a limit",
    "H1: failing after a missed run",
    "H1: failing after a rejection",
    "H1: failing after a retry",
    "H1: failing after a trap",
    "H1: failing after all items failed",
    "H1: failing after the last attempt",
    "H1: idle ticks appended nothing",
    "H1: late without a grant",
    "H1: late without a leader",
    "H1: new",
    "H1: off",
    "H1: ok after an idle tick",
    "H1: ok after some items failed",
    "H1: ok after work",
    "H2: a failure outlasted a crash",
    "H2: a failure outlasted its lease",
    "H2: a lasting failure alerted",
    "H2: a passing failure did not alert",
    "H2: a permanent failure alerted at once",
    "H3: a failed input left a job ok",
    "H3: a successful input left a job failing",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum State {
    Ok,
    New,
    Off,
    Late,
    Failing,
}

/// A job's health in JSON.
#[derive(Debug, Deserialize)]
pub(crate) struct Health {
    plugin: String,
    state: State,
    since: Option<i64>,
    permanent: bool,
    alerting: bool,
    last_success: Option<i64>,
    last_attempt: Option<Entry>,
    recent: Vec<Entry>,
}

#[derive(Debug, Deserialize)]
struct Entry {
    started: i64,
    succeeded: bool,
}

/// What one command or request has shown of one job.
#[derive(Debug)]
pub(crate) struct Sample {
    /// It must be true of some time in this period.
    pub(crate) period: Range<Time>,
    pub(crate) source: String,
    pub(crate) health: Health,
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Health {
            state,
            permanent,
            alerting,
            ..
        } = self.health;
        let attempt = self.health.last_attempt.as_ref().map(|entry| entry.started);
        let [since, success, attempt] =
            [self.health.since, self.health.last_success, attempt].map(|time| time.map(time_of));
        write!(
            f,
            "is {state:?} in {} at {:.3?} (since {since:?}, permanent {permanent}, alerting \
             {alerting}, success {success:?}, attempt {attempt:?})",
            self.source, self.period.end
        )
    }
}

#[derive(Debug, Default)]
pub(crate) struct Observations {
    pub(crate) samples: Vec<Sample>,
    pub(crate) requests: Vec<RequestedRun>,
    /// When a node could not reach the database.
    pub(crate) outages: Vec<Range<Time>>,
}

pub(crate) fn check(eras: &[Era], seen: &Observations) -> Findings {
    let mut findings = Findings::default();
    for era in eras {
        let all = attempts::all(era, &seen.outages);
        for sample in seen
            .samples
            .iter()
            .filter(|sample| sample.health.plugin == era.job.name)
        {
            let attempts =
                &all[..all.partition_point(|attempt| attempt.at <= sample.period.end + PRECISION)];
            let check = Check {
                era,
                requests: &seen.requests,
                attempts,
                health: &sample.health,
                period: &sample.period,
            };
            for (rule, result) in [
                ("H1", check.state()),
                ("H2", check.alert()),
                ("H2", check.last_times()),
                ("H4", check.entries()),
            ] {
                if let Err(problem) = result {
                    findings.violation(
                        sample.period.end,
                        rule,
                        &era.job,
                        &format!("the job {sample}, but {problem}"),
                    );
                }
            }
            check.note_events(&mut findings);
        }
    }
    findings.violations.sort();
    findings
}

/// One sample, and the attempts before it.
struct Check<'a> {
    era: &'a Era,
    requests: &'a [RequestedRun],
    attempts: &'a [Attempt],
    health: &'a Health,
    period: &'a Range<Time>,
}

fn is_within(shown: i64, period: &Range<Time>) -> bool {
    (period.start.saturating_sub(PRECISION)..=period.end + PRECISION).contains(&time_of(shown))
}

impl Check<'_> {
    /// Whether something that becomes true during `turn` can be shown as `shown`.
    fn allows(&self, shown: bool, turn: Range<Time>) -> bool {
        if shown {
            turn.start <= self.period.end + PRECISION
        } else {
            self.period.start <= turn.end + VISIBLE
        }
    }

    fn state(&self) -> Result<(), String> {
        let (era, state) = (self.era, self.health.state);
        let lagging = era
            .changes_in(self.period.clone())
            .filter(|(_, new)| self.period.start < new.at + VISIBLE);
        let mut revisions = lagging
            .map(|(old, _)| old)
            .chain([era.revision_at(self.period.end)]);
        if !revisions.any(|revision| revision.enabled == (state != State::Off)) {
            return Err("only a disabled job is off, and always".to_owned());
        }
        let standings = attempts::standings(self.attempts, self.period.start);
        if !standings.iter().any(|standing| self.fits(*standing)) {
            return Err(format!("its ticks allow only {standings:?}"));
        }
        let due = lateness::due(era, self.requests, self.period);
        let is_timely = match (state, &due) {
            (State::Off | State::Failing, _) => true,
            (_, Some(due)) => self.allows(state == State::Late, due.start + GRACE..due.end + GRACE),
            (_, None) => state != State::Late,
        };
        is_timely
            .then_some(())
            .ok_or_else(|| format!("its next run is due in {due:.3?}"))
    }

    fn fits(&self, standing: Standing) -> bool {
        let health = self.health;
        match (health.state, standing) {
            (
                State::Failing,
                Standing::Failing {
                    since: (start, end),
                    is_permanent,
                },
            ) => {
                health.permanent == is_permanent
                    && health
                        .since
                        .is_some_and(|since| is_within(since, &(start..end)))
            }
            (State::New | State::Late, Standing::New) | (State::Ok | State::Late, Standing::Ok) => {
                !health.permanent
            }
            (state, _) => state == State::Off,
        }
    }

    fn alert(&self) -> Result<(), String> {
        let Health {
            state,
            since,
            permanent,
            alerting,
            ..
        } = *self.health;
        let is_right = match (state, since.map(time_of)) {
            (State::Failing, Some(since)) if !permanent => {
                self.allows(alerting, since + PATIENCE..since + PATIENCE)
            }
            (State::Failing | State::Late, since) => alerting && since.is_some(),
            (State::Ok | State::New | State::Off, _) => !alerting,
        };
        is_right
            .then_some(())
            .ok_or_else(|| "that is the wrong alert".to_owned())
    }

    /// The last attempt and the last success are at most one refresh old.
    fn last_times(&self) -> Result<(), String> {
        let last_attempt = self.health.last_attempt.as_ref().map(|entry| entry.started);
        for attempt in self.attempts.iter().rev() {
            let refreshed = attempt.at + REFRESH;
            let is_stored = attempt.must_show(refreshed)
                && refreshed <= self.period.start
                && self.era.disturbances.worst(attempt.at..refreshed) != Some(Harm::Loss);
            let covers = |shown: Option<i64>| {
                shown.is_some_and(|time| is_within(time, &(attempt.period.start..self.period.end)))
            };
            let is_success = attempt.verdicts == [Verdict::Success];
            let is_shown =
                covers(last_attempt) && (!is_success || covers(self.health.last_success));
            if is_stored && !is_shown {
                return Err(format!("that omits {attempt:?}"));
            }
        }
        Ok(())
    }

    /// Whatever other jobs do, a job shows attempts, and only its own.
    fn entries(&self) -> Result<(), String> {
        let Health {
            recent,
            last_attempt,
            last_success,
            ..
        } = self.health;
        let has_run = self
            .attempts
            .iter()
            .any(|attempt| attempt.must_show(self.period.start));
        if !(usize::from(has_run)..=MAX_RECENT).contains(&recent.len())
            || !recent.is_sorted_by_key(|entry| entry.started)
        {
            return Err(format!("its recent runs are {recent:?}"));
        }
        // A run's entry has the start of its first attempt, and the result of its last.
        let is_known = |entry: &Entry| {
            self.attempts
                .iter()
                .any(|attempt| is_within(entry.started, &attempt.period))
        };
        let [of_run, of_attempt] =
            [recent.last(), last_attempt.as_ref()].map(|entry| Some(entry?.succeeded));
        if !recent.iter().all(is_known) || of_run != of_attempt {
            return Err(format!("its attempts do not explain {recent:?}"));
        }
        let entries = last_attempt
            .iter()
            .map(|entry| (entry.started, entry.succeeded));
        for (time, succeeded) in entries.chain(last_success.map(|time| (time, true))) {
            let near = self
                .attempts
                .iter()
                .filter(|attempt| is_within(time, &attempt.period));
            let mut verdicts = near.flat_map(|attempt| attempt.verdicts);
            if !verdicts.any(|verdict| (*verdict == Verdict::Success) == succeeded) {
                return Err(format!(
                    "it shows an unknown attempt at {:?}, succeeded {succeeded}",
                    time_of(time)
                ));
            }
        }
        Ok(())
    }

    fn note_events(&self, findings: &mut Findings) {
        let (era, health, now) = (self.era, self.health, self.period.start);
        if attempts::standings(self.attempts, now).len() > 1 {
            return findings.events.push("a sample had several readings");
        }
        let last = self.attempts.last();
        findings.events.push("a sample had one reading");
        findings.events.extend(match health.state {
            State::New => Some("H1: new"),
            State::Off => Some("H1: off"),
            State::Late if era.revision_at(now).action == "revoke" => {
                Some("H1: late without a grant")
            }
            State::Late => Some("H1: late without a leader"),
            State::Ok | State::Failing => last.and_then(|attempt| attempt.event),
        });
        let tick = era
            .ticks
            .iter()
            .rfind(|tick| tick.end.is_some() && tick.ended + VISIBLE <= now);
        let input_succeeded = tick
            .filter(|tick| !attempts::counts(era, tick))
            .map(|tick| tick.has_succeeded());
        findings.event_if(
            health.state == State::Ok && input_succeeded == Some(false),
            "H3: a failed input left a job ok",
        );
        let (State::Failing, Some(since)) = (health.state, health.since.map(time_of)) else {
            return;
        };
        for (has_happened, event) in [
            (
                input_succeeded == Some(true),
                "H3: a successful input left a job failing",
            ),
            (
                era.disturbances.worst(since..now) == Some(Harm::Loss),
                "H2: a failure outlasted a crash",
            ),
            (
                era.moves_in(since..now),
                "H2: a failure outlasted its lease",
            ),
            (
                health.alerting && !health.permanent,
                "H2: a lasting failure alerted",
            ),
            (!health.alerting, "H2: a passing failure did not alert"),
            (
                health.permanent && now < since + PATIENCE,
                "H2: a permanent failure alerted at once",
            ),
        ] {
            findings.event_if(has_happened, event);
        }
    }
}

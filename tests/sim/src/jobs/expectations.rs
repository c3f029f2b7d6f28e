//! What `docs/reference/scheduling.md` says about a job's next scheduled tick.

use std::collections::BTreeSet;
use std::time::Duration;

use super::probe::End;
use super::trace::{LAG, Run, Tick, Trigger};
use super::{Disturbances, ELECTION, Era, Harm, Revision, Schedule, Time, secs};

const FIRST_ATTEMPT_WAIT: Duration = secs(30);
const LONGEST_BACKOFF: Duration = secs(60);
const PROBATION_BACKOFF: Duration = secs(2);
const QUARANTINE: Duration = secs(300);
const REJECT_WAIT: Duration = secs(600);
const FAILURES_TO_QUARANTINE: u32 = 5;

/// Why a tick is expected when it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Completed,
    /// The run has used all its attempts.
    Exhausted,
    More,
    /// A failure of a job with `attempts`.
    Attempt,
    /// A delay that a job without `attempts` asked for.
    Asked,
    /// Any other failure of such a job.
    Backoff,
    Interrupted,
    /// The deadline of a run that had begun has passed.
    Expired,
    Missed,
    /// The job was deployed, changed or enabled, or something else has ended its delay.
    Changed,
    Restored,
}

impl Reason {
    pub(super) fn rule(self) -> &'static str {
        match self {
            Self::Completed | Self::Changed => "J2",
            Self::More | Self::Restored => "J4",
            Self::Exhausted | Self::Attempt | Self::Interrupted => "J6",
            Self::Expired | Self::Missed => "J7",
            Self::Asked | Self::Backoff => "J8",
        }
    }

    fn is_delay(self) -> bool {
        matches!(self, Self::Attempt | Self::Asked | Self::Backoff)
    }
}

/// A scheduled run that has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OpenRun {
    /// `None` until a tick has read it.
    pub(super) id: Option<String>,
    pub(super) cron_time: Option<Time>,
    pub(super) failures: u32,
}

/// The next scheduled tick, if nothing is in its way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Expectation {
    pub(super) reason: Reason,
    /// The start of the tick, or the time of the event, from which this follows.
    pub(super) since: Time,
    /// For a new run on a cron schedule, this is a cron time.
    pub(super) earliest: Time,
    pub(super) latest: Time,
    /// The run that it continues.
    pub(super) open: Option<OpenRun>,
}

impl Expectation {
    fn at(due: Time, reason: Reason, since: Time, open: Option<OpenRun>) -> Self {
        Self {
            reason,
            since,
            earliest: due,
            latest: due,
            open,
        }
    }

    fn brought_forward(&self, to: Time) -> Self {
        Self {
            earliest: self.earliest.min(to),
            ..Self::at(to, Reason::Changed, self.since, self.open.clone())
        }
    }
}

fn doubled(first: Duration, failures: u32) -> Duration {
    first * (1 << (failures - 1).min(16))
}

/// The rules for a job that has a schedule.
pub(super) struct Rules<'a> {
    pub(super) era: &'a Era,
    period: Duration,
    /// All that may delay a due tick.
    pub(super) obstacles: Disturbances,
}

impl<'a> Rules<'a> {
    pub(super) fn new(era: &'a Era, period: Duration) -> Self {
        let mut obstacles = era.disturbances.clone();
        for tick in era.ticks.iter().chain(&era.dry_runs) {
            obstacles.add(tick.began..era.end_of(tick), Harm::Delay);
        }
        for (old, new) in era.changes() {
            let began = if old.enabled { new.at } else { old.at };
            let election =
                ELECTION * u32::from(old.lease != new.lease || new.lease.is_some() && !old.enabled);
            obstacles.add(began..era.known(new) + election, Harm::Delay);
        }
        Self {
            era,
            period,
            obstacles,
        }
    }

    fn is_cron(&self) -> bool {
        matches!(self.era.job.schedule, Schedule::Cron(_))
    }

    /// No job is declared idempotent.
    fn has_effects(&self) -> bool {
        self.era.job.kind.effect.is_some()
    }

    /// The latest cron time that has come.
    pub(super) fn cron_time(&self, now: Time) -> Option<Time> {
        self.is_cron()
            .then(|| secs(now.as_secs() - now.as_secs() % self.period.as_secs()))
    }

    /// The next cron time, or the end of an interval that begins now.
    fn next_time(&self, now: Time) -> Time {
        self.cron_time(now).unwrap_or(now) + self.period
    }

    pub(super) fn open(&self, run: &Run) -> OpenRun {
        OpenRun {
            id: Some(run.id.clone()),
            cron_time: run.scheduled.filter(|_| self.is_cron()),
            failures: 0,
        }
    }

    pub(super) fn initial(&self) -> BTreeSet<Expectation> {
        let (deployed, start) = (self.era.revisions[0].at, self.era.period.start);
        if deployed >= start {
            let due = if self.is_cron() {
                self.next_time(deployed)
            } else {
                deployed
            };
            return [Expectation::at(due, Reason::Changed, deployed, None)].into();
        }
        // The backup may hold any run, at any attempt.
        let mut all = BTreeSet::from([Expectation::at(
            self.next_time(start),
            Reason::Restored,
            start,
            None,
        )]);
        for second in 0..=start.as_secs() {
            for failures in 0..self.era.job.attempts.unwrap_or(1) {
                let open = OpenRun {
                    id: None,
                    cron_time: self.cron_time(secs(second)),
                    failures,
                };
                all.insert(Expectation::at(
                    start,
                    Reason::More,
                    start,
                    Some(open.clone()),
                ));
                all.insert(Expectation {
                    latest: start + self.period.max(LONGEST_BACKOFF),
                    ..Expectation::at(start, Reason::Restored, start, Some(open))
                });
            }
        }
        all
    }
}

/// What follows from a tick.
impl Rules<'_> {
    pub(super) fn after_tick(
        &self,
        before: &Expectation,
        run: &OpenRun,
        tick: &Tick,
    ) -> Vec<Expectation> {
        let at_once = |reason, run| Expectation::at(tick.ended, reason, tick.began, Some(run));
        let mut all = match tick.end {
            Some(End::Done) => self.after_run(Reason::Completed, run, tick),
            Some(End::More) => vec![at_once(
                Reason::More,
                OpenRun {
                    failures: 0,
                    ..run.clone()
                },
            )],
            Some(end) => self.after_failure(run, tick, Some(end)),
            None => Vec::new(),
        };
        if self.era.is_stored(tick) {
            return all;
        }
        let risks_attempt = self.era.job.attempts.is_some() && before.reason != Reason::More;
        if risks_attempt && self.era.harm_to(tick) == Some(Harm::Loss) {
            all.extend(self.after_failure(run, tick, None));
        }
        if !(risks_attempt && tick.was_killed) {
            let reason = if before.reason == Reason::More {
                Reason::More
            } else {
                Reason::Interrupted
            };
            // A node that has stood still can end its tick after its successor's.
            all.push(Expectation {
                earliest: tick.began,
                ..at_once(reason, run.clone())
            });
        }
        all
    }

    fn after_run(&self, reason: Reason, run: &OpenRun, last: &Tick) -> Vec<Expectation> {
        // A cron schedule starts again when its job is enabled.
        let enables = self
            .era
            .changes()
            .filter(|(old, new)| new.enabled && !old.enabled && new.at <= last.began);
        let started = enables.last().map_or(Time::ZERO, |(_, new)| new.at);
        let covered = match run.cron_time {
            Some(time) if run.id.is_some() => vec![time, time.max(started)],
            // The manual leaves open whether the last tick covers the times that pass during it.
            Some(time) => vec![last.began.max(time), self.era.end_of(last).max(time)],
            None => vec![self.era.start_of(last)],
        };
        let next = |time| Expectation {
            latest: self
                .next_time(if self.is_cron() { time } else { last.began })
                .max(last.ended),
            ..Expectation::at(self.next_time(time), reason, last.began, None)
        };
        covered.into_iter().map(next).collect()
    }

    /// `end` is `None` for a crash.
    fn after_failure(&self, run: &OpenRun, tick: &Tick, end: Option<End>) -> Vec<Expectation> {
        let run = OpenRun {
            failures: run.failures + 1,
            ..run.clone()
        };
        let Some(attempts) = self.era.job.attempts else {
            return vec![self.backoff(run, tick)];
        };
        if run.failures >= attempts || end == Some(End::Reject) {
            return self.after_run(Reason::Exhausted, &run, tick);
        }
        let (failed, asked) = match end {
            Some(_) => (tick.ended, tick.delay),
            None => (tick.began, Duration::ZERO),
        };
        let wait = doubled(FIRST_ATTEMPT_WAIT, run.failures);
        let lead = tick.began - self.era.start_of(tick);
        let due = |from| {
            (failed + wait)
                .min(self.next_time(from))
                .max(failed + asked)
        };
        vec![Expectation {
            latest: due(failed.max(run.cron_time.unwrap_or_default())),
            ..Expectation::at(
                due(tick.began) - lead,
                Reason::Attempt,
                tick.began,
                Some(run),
            )
        }]
    }

    fn backoff(&self, run: OpenRun, tick: &Tick) -> Expectation {
        let backoff = |failures| doubled(secs(1), failures).min(LONGEST_BACKOFF);
        let succeeded = self.era.ticks.iter().rfind(|other| {
            other.began < tick.began && other.input.is_none() && other.end == Some(End::Done)
        });
        let failing = succeeded.map_or(self.era.period.start, |other| other.ended)..tick.began;
        // Requests without an input lengthen the backoff too, and so do ticks that cannot start.
        let requests = self.era.ticks.iter().filter(|other| {
            failing.contains(&other.began)
                && other.input.is_none()
                && self.era.trigger_of(other) != Some(Trigger::Schedule)
        });
        let failures = run.failures + requests.count() as u32;
        let at_most = match self.era.disturbances.worst(failing) {
            Some(Harm::Fence | Harm::Loss) => LONGEST_BACKOFF,
            _ => backoff(failures),
        };
        let (mut shortest, mut longest) = match tick.end {
            Some(End::Reject) => (REJECT_WAIT, REJECT_WAIT),
            _ if !tick.delay.is_zero() => (tick.delay, tick.delay.max(at_most)),
            _ => (backoff(self.era.streak(tick).min(run.failures)), at_most),
        };
        if tick.end != Some(End::Retry) && failures >= FAILURES_TO_QUARANTINE {
            (shortest, longest) = (shortest.min(QUARANTINE), longest.max(QUARANTINE));
            if self.era.revision_at(tick.began).lease.is_some() {
                // A node gives up a lease that has only quarantined plugins.
                shortest = Duration::ZERO;
            }
        }
        if self.era.may_be_on_probation(tick) {
            shortest = shortest.min(PROBATION_BACKOFF);
        }
        Expectation {
            reason: if tick.delay.is_zero() {
                Reason::Backoff
            } else {
                Reason::Asked
            },
            since: tick.began,
            earliest: tick.ended + tick.delay.max(shortest * 3 / 4),
            latest: tick.ended + longest,
            open: Some(run),
        }
    }

    /// What follows from a tick of a request without an input.
    pub(super) fn after_request(&self, before: &Expectation, tick: &Tick) -> Vec<Expectation> {
        let run = self.open(
            tick.run
                .as_ref()
                .expect("only its run shows such a request"),
        );
        let stands_in = match &before.open {
            Some(OpenRun { id: Some(id), .. }) => run.id.as_ref() == Some(id),
            _ if !self.is_cron() => true,
            Some(open) => run.cron_time >= open.cron_time,
            None => run.cron_time >= Some(before.earliest),
        };
        let mut unfinished = before.clone();
        if stands_in && self.is_cron() {
            let failures = before.open.as_ref().map_or(0, |open| open.failures);
            unfinished.open = Some(OpenRun {
                failures,
                ..run.clone()
            });
        }
        let mut all = Vec::new();
        if stands_in && tick.end == Some(End::Done) {
            all = self.after_run(Reason::Completed, &run, tick);
            if self.era.is_stored(tick) {
                return all;
            }
        } else if tick.has_succeeded() && before.reason.is_delay() {
            all.push(unfinished.brought_forward(tick.ended));
        }
        all.push(unfinished);
        all
    }
}

/// What follows from the events between ticks.
impl Rules<'_> {
    pub(super) fn until(
        &self,
        expected: BTreeSet<Expectation>,
        now: Time,
    ) -> BTreeSet<Expectation> {
        let (mut pending, mut all) = (Vec::from_iter(expected), BTreeSet::new());
        while let Some(expected) = pending.pop() {
            if all.insert(expected.clone()) {
                pending.extend(self.after_changes(&expected, now));
                pending.extend(self.after_forgotten_backoff(&expected, now));
                pending.extend(self.after_deadline(&expected, now));
            }
        }
        all.retain(|expected| !self.is_overtaken(expected, now));
        all
    }

    /// The revisions that may have made the tick due at once.
    fn restarts(&self, expected: &Expectation, now: Time) -> impl Iterator<Item = &Revision> {
        let last = self
            .era
            .ticks
            .iter()
            .find(|tick| tick.began == expected.since);
        let has_run = move |old: &Revision, new: &Revision| {
            last.is_some_and(|tick| {
                new.at <= tick.began && old.live != new.live && tick.version == new.live
            })
        };
        let applies = expected.reason.is_delay() || !(self.is_cron() || self.has_effects());
        self.era
            .changes_in(expected.since..now)
            .filter(move |(old, new)| applies && new.differs_from(old) && !has_run(old, new))
            .map(|(_, new)| new)
    }

    /// Whether the leader must have seen one of those.
    fn is_overtaken(&self, expected: &Expectation, now: Time) -> bool {
        self.restarts(expected, now).any(|revision| {
            let seen = self.obstacles.after_calm(revision.at, LAG);
            expected.since < revision.at
                && seen < now.min(expected.earliest)
                && self.era.revision_at(seen).number == revision.number
                && self.era.revision_at(expected.since).live != revision.live
        })
    }

    fn after_changes(&self, expected: &Expectation, now: Time) -> Vec<Expectation> {
        let job = &self.era.job;
        let has_limits = job.attempts.is_some() || job.deadline.is_some();
        let outlasts_disable = expected
            .open
            .as_ref()
            .is_some_and(|run| has_limits || self.has_effects() || run.id.is_some());
        let restarts = self.restarts(expected, now);
        let mut all: Vec<_> = restarts
            .map(|new| expected.brought_forward(new.at.max(expected.since)))
            .collect();
        for (old, new) in self.era.changes_in(expected.since..now) {
            if new.enabled && !old.enabled && self.is_cron() && !outlasts_disable {
                all.push(Expectation::at(
                    self.next_time(new.at.max(expected.since)),
                    Reason::Changed,
                    new.at.max(expected.since),
                    None,
                ));
            }
        }
        all
    }

    /// The host's own backoff ends with its term, or when a request changes the job's keys.
    fn after_forgotten_backoff(&self, expected: &Expectation, now: Time) -> Option<Expectation> {
        let (era, period) = (self.era, expected.since..now);
        let is_request = |tick: &Tick| {
            period.contains(&tick.began) && era.trigger_of(tick) != Some(Trigger::Schedule)
        };
        let may_end = expected.reason == Reason::Backoff
            && (era.ticks.iter().any(is_request) || era.disturbances.worst(period).is_some());
        may_end.then(|| Expectation {
            latest: expected.latest,
            ..expected.brought_forward(expected.since)
        })
    }

    fn after_deadline(&self, expected: &Expectation, now: Time) -> Option<Expectation> {
        let (reason, time) = match &expected.open {
            _ if expected.reason == Reason::More => return None,
            Some(run) => (Reason::Expired, run.cron_time?),
            None => (Reason::Missed, expected.earliest),
        };
        let deadline = time + self.era.job.deadline?;
        let may_pass = time <= now && self.obstacles.after_calm(expected.latest, LAG) > deadline;
        let next = self.next_time(time);
        may_pass.then(|| Expectation {
            latest: next.max(deadline).max(expected.since),
            ..Expectation::at(next, reason, time.max(expected.since), None)
        })
    }
}

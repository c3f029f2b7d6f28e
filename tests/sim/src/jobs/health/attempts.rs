//! Derives from a job's ticks every standing that its attempts allow.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::{PATIENCE, VISIBLE};
use crate::jobs::probe::End;
use crate::jobs::trace::{Tick, Trigger, time_of};
use crate::jobs::{Era, Harm, Schedule, Time, secs};

/// A leader that fails within this time of a change can lose it.
const STORING: Duration = secs(2);
const REQUEST_ATTEMPTS: usize = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Success,
    Failure,
    /// The run has failed for good.
    Permanent,
}

#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) period: Range<Time>,
    /// When it can first be shown.
    pub(super) at: Time,
    /// Any of these is right.
    pub(super) verdicts: &'static [Verdict],
    /// Whether it has happened, and no fault can have lost it.
    is_certain: bool,
    pub(super) event: Option<&'static str>,
}

impl Attempt {
    pub(super) fn must_show(&self, now: Time) -> bool {
        self.is_certain && self.at + VISIBLE <= now
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    New,
    Ok,
    Failing {
        /// The start and the end of the first failed attempt.
        since: (Time, Time),
        is_permanent: bool,
    },
}

impl Standing {
    fn after(self, attempt: &Attempt, verdict: Verdict) -> Self {
        let is_permanent = verdict == Verdict::Permanent;
        match (verdict, self) {
            (Verdict::Success, _) => Self::Ok,
            (Verdict::Failure, Self::Failing { .. }) => self,
            (Verdict::Permanent, Self::Failing { since, .. }) => Self::Failing {
                since,
                is_permanent,
            },
            (_, Self::New | Self::Ok) => Self::Failing {
                since: (attempt.period.start, attempt.period.end),
                is_permanent,
            },
        }
    }
}

/// An attempt that need not be shown at `now` gives two readings.
pub(super) fn standings(attempts: &[Attempt], now: Time) -> BTreeSet<Standing> {
    let mut standings = BTreeSet::from([Standing::New]);
    for attempt in attempts {
        let before = standings.clone();
        if attempt.must_show(now) {
            standings.clear();
        }
        for verdict in attempt.verdicts {
            standings.extend(
                before
                    .iter()
                    .map(|standing| standing.after(attempt, *verdict)),
            );
        }
    }
    standings
}

/// H3.
pub(super) fn counts(era: &Era, tick: &Tick) -> bool {
    tick.input.is_none() || era.job.schedule == Schedule::OnDemand
}

/// Whether a tick has ended, and its leader has had the time to store that.
pub(super) fn is_certain(era: &Era, tick: &Tick) -> bool {
    let period = tick.began..tick.ended;
    let may_have_been_stopped =
        era.harm_to(tick).is_some() || era.changes_in(period.clone()).next().is_some();
    let may_be_interrupted = tick.end == Some(End::More) && may_have_been_stopped;
    era.is_stored(tick) && !may_be_interrupted && !may_be_lost(era, period)
}

fn may_be_lost(era: &Era, period: Range<Time>) -> bool {
    era.disturbances.worst(period.start..period.end + STORING) == Some(Harm::Loss)
}

/// All attempts of a job, in order. In `outages`, a node could not reach the database.
pub(super) fn all(era: &Era, outages: &[Range<Time>]) -> Vec<Attempt> {
    let ticks = era.ticks.iter().filter(|tick| counts(era, tick));
    let mut attempts: Vec<_> = ticks.filter_map(|tick| of_tick(era, tick)).collect();
    attempts.extend(abandoned_runs(era));

    // These leave no line: a tick that could not start, and a run whose entry in the history is lost.
    let job = &era.job;
    let can_give_up =
        job.attempts.is_some() || job.deadline.is_some() || job.schedule == Schedule::OnDemand;
    let (periods, verdicts): (Vec<_>, &[_]) = if can_give_up {
        (
            era.disturbances.losses().collect(),
            &[Verdict::Failure, Verdict::Permanent],
        )
    } else {
        (outages.iter().collect(), &[Verdict::Failure])
    };
    for period in periods {
        let within = attempts
            .iter()
            .map(|attempt| attempt.at)
            .filter(|at| period.contains(at));
        let times = BTreeSet::from_iter(within.chain([period.start]));
        attempts.extend(times.into_iter().map(|at| Attempt {
            period: period.start.saturating_sub(STORING)..period.end,
            at,
            verdicts,
            is_certain: false,
            event: None,
        }));
    }
    attempts.sort_by_key(|attempt| attempt.at);
    attempts
}

fn of_tick(era: &Era, tick: &Tick) -> Option<Attempt> {
    use Verdict::{Failure, Permanent, Success};
    let is_on_demand = era.job.schedule == Schedule::OnDemand;
    let is_rare = matches!(era.job.schedule, Schedule::Interval(interval) if interval > PATIENCE);
    let earlier = era
        .ticks
        .iter()
        .filter(|other| other.began < tick.began && other.input == tick.input);
    let may_be_last = earlier.clone().count() + 1 >= REQUEST_ATTEMPTS;
    let may_be_backed_off = earlier
        .clone()
        .next_back()
        .is_some_and(|other| !other.has_succeeded());
    let continues_work = earlier
        .rev()
        .find(|other| other.has_succeeded())
        .is_some_and(|other| other.end == Some(End::More));
    let is_requested = era.trigger_of(tick) != Some(Trigger::Schedule);
    let verdicts: &[_] = match tick.end? {
        End::Done | End::More | End::Idle | End::SomeItemsFailed => &[Success],
        // The rules do not say whether the items of the run's earlier ticks count.
        End::AllItemsFailed if continues_work => &[Success, Failure, Permanent],
        End::Retry if !(is_requested && may_be_last) => &[Failure],
        End::Retry => &[Failure, Permanent],
        _ if is_on_demand => &[Permanent],
        // This depends on when the next scheduled tick is due, which J6 and J8 check.
        _ if is_requested && (is_rare || may_be_backed_off) => &[Failure, Permanent],
        End::AllItemsFailed if is_rare => &[Permanent],
        _ => &[Failure],
    };
    let event = match tick.end? {
        End::Done | End::More => "H1: ok after work",
        End::Idle => "H1: ok after an idle tick",
        End::SomeItemsFailed => "H1: ok after some items failed",
        End::AllItemsFailed => "H1: failing after all items failed",
        End::Retry => "H1: failing after a retry",
        End::Reject => "H1: failing after a rejection",
        End::Trap => "H1: failing after a trap",
        End::Limit => "H1: failing after a limit",
    };
    // Before its first line, a tick reads the database.
    let outage = era
        .disturbances
        .losses()
        .find(|loss| loss.contains(&tick.began));
    Some(Attempt {
        period: outage.map_or(tick.began, |loss| loss.start)..tick.ended,
        at: tick.ended,
        verdicts,
        is_certain: is_certain(era, tick),
        event: Some(event),
    })
}

/// J6 and J7 check these entries against the ticks.
fn abandoned_runs(era: &Era) -> impl Iterator<Item = Attempt> {
    era.history.iter().filter_map(|entry| {
        let event = match &*entry.outcome {
            "failed" => "H1: failing after the last attempt",
            "missed" => "H1: failing after a missed run",
            _ => return None,
        };
        let period = time_of(entry.started.0)..time_of(entry.ended.0);
        Some(Attempt {
            at: period.end,
            verdicts: &[Verdict::Permanent],
            is_certain: !may_be_lost(era, period.clone()),
            event: Some(event),
            period,
        })
    })
}

//! Checks that due runs and waiting requests get their ticks: T4, T5 and T6.
//!
//! It looks at each gap between two ticks in a [`Calm`] period. Whatever is uncertain makes a
//! deadline later.

use std::collections::BTreeMap;
use std::time::Duration;

use super::calm::Calm;
use super::probe::End;
use super::reasons::{Cause, DRIFT_PARTS, next_cron_time};
use super::trace::Tick;
use super::{Findings, Schedule, seconds};
use crate::commands::model::LOG_DELAY;
use crate::commands::requests::Request;
use crate::commands::{Job, Model, Plugin};
use crate::world::{Nanos, nanos};

/// How long a leader may take to begin a scheduled tick that is ready.
const RUN_DELAY: Nanos = nanos(Duration::from_millis(300));
/// The same for a requested tick, or to get past a cancelled request.
const REQUEST_DELAY: Nanos = nanos(Duration::from_secs(1));
/// At least the first pause after `more` without a change.
const PAUSE: Nanos = nanos(Duration::from_millis(200));
/// At least the first backoff of a scheduled run, which is the nodes' `reject_wait` or less.
const BACKOFF: Nanos = nanos(Duration::from_secs(6));
/// At least the wait for a request's second attempt.
const ATTEMPT_WAIT: Nanos = nanos(Duration::from_millis(1300));
/// No wait that is doubled more often than this ends within a seed.
const DOUBLINGS: u32 = 12;

/// A wait that has doubled with each of `count` occasions after the first.
fn doubled(first: Nanos, count: u32) -> Nanos {
    first << count.saturating_sub(1).min(DOUBLINGS)
}

/// When a schedule is next due at the latest, after a tick from `began` to `ended`.
fn next_time(schedule: Schedule, began: Nanos, ended: Nanos) -> Nanos {
    match (schedule, schedule.interval().map(nanos)) {
        (_, Some(interval)) => began + interval + interval / DRIFT_PARTS,
        (Schedule::FrequentCron, _) => next_cron_time(ended),
        _ => NEVER,
    }
}

/// A time after every seed, to which delays can still be added.
const NEVER: Nanos = Nanos::MAX / 2;

/// The latest times at which further ticks are ready, given the ticks so far.
#[derive(Default)]
struct Outlook<'a> {
    /// When the schedule is ready, and the tick that this follows from.
    run: Option<(Nanos, &'a Tick)>,
    /// When no request waits for its next attempt any longer.
    attempt: Nanos,
    /// The failed ticks and the idle ones since the last scheduled success.
    errors: u32,
    pauses: u32,
    /// The unsuccessful attempts, by input.
    attempts: BTreeMap<Option<&'a str>, u32>,
}

impl<'a> Outlook<'a> {
    fn advance(&mut self, model: &Model, tick: &'a Tick, cause: Cause) {
        let is_scheduled = !cause.request && tick.is_live;
        match tick.end {
            Some(End::Idle) => self.pauses += 1,
            Some(end) if end.succeeds() && is_scheduled => (self.errors, self.pauses) = (0, 0),
            Some(end) if !end.is_error() => {}
            _ => self.errors += 1,
        }
        if cause.request && matches!(tick.end, None | Some(End::Retry)) {
            let attempts = self.attempts.entry(tick.input.as_deref()).or_default();
            *attempts += 1;
            self.attempt = self
                .attempt
                .max(tick.ended + doubled(ATTEMPT_WAIT, *attempts));
        }
        let may_move = cause.schedule || tick.ends_in(End::completes);
        if tick.input.is_some() || !may_move {
            return;
        }
        let schedule = tick.timing.schedule;
        // A tick for a cron time can begin a little before it.
        let regular = next_time(
            schedule,
            tick.began,
            tick.ended + model.clock_error(tick.machine),
        );
        let ready = match tick.end {
            Some(End::More) => tick.ended + PAUSE,
            Some(End::Idle) => {
                let longest = schedule.interval().map_or(NEVER, nanos);
                let pause = doubled(PAUSE, self.pauses).min(longest);
                tick.ended + pause + pause / DRIFT_PARTS
            }
            Some(end) if end.is_error() => tick.ended + doubled(BACKOFF, self.errors),
            _ => regular,
        };
        let unmoved = match self.run {
            _ if is_scheduled => 0,
            Some((before, last)) if last.variant == tick.variant => before,
            _ => regular,
        };
        self.run = Some((ready.max(unmoved), tick));
    }

    /// When the schedule is ready at the latest, in a calm period after the ticks `before`.
    fn due(&self, model: &Model, calm: &Calm, before: &[Tick]) -> Nanos {
        let start = calm.period.start;
        let afresh = next_time(
            calm.schedule,
            start,
            start + model.clock_error(calm.machine),
        );
        let is_interval = calm.schedule.interval().is_some();
        let due = match self.run.filter(|(_, last)| last.variant == calm.variant) {
            _ if afresh == NEVER => NEVER,
            Some((ready, last)) if last.began >= start => ready,
            Some((ready, last)) => {
                let carries_over = model.is_faultless(last.began..start)
                    && !model.is_revised_since(last, start)
                    && (last.began >= calm.elected || last.ends_in(End::completes));
                if carries_over {
                    ready
                } else {
                    ready.max(afresh)
                }
            }
            // On an interval, a new module or configuration ticks at once.
            None if is_interval && before.iter().all(|earlier| earlier.variant != calm.variant) => {
                start
            }
            None => afresh,
        };
        due.max(start) + model.clock_error(calm.machine)
    }
}

/// A request, and the period in which it certainly has a tick to come.
struct Waiting<'a> {
    label: &'a str,
    request: &'a Request,
    accepted: Nanos,
    until: Nanos,
}

fn waiting(model: &Model) -> Vec<Waiting<'_>> {
    let requests = model
        .requests
        .iter()
        .filter(|(_, timed)| timed.plugin == Plugin::Timed);
    let waiting = requests.filter_map(|(label, request)| {
        let accepted = request.accepted?;
        let mut ticks = model
            .trace
            .ticks
            .iter()
            .filter(|tick| tick.began >= accepted);
        let served = match request.job {
            Job::Plain => ticks.find(|tick| tick.input.is_none()),
            _ => ticks.rfind(|tick| tick.input.as_ref() == Some(label)),
        };
        let ends = [
            served.map(|tick| tick.began),
            request.cancel_tried,
            request.recorded.as_ref().map(|(at, _)| *at),
        ];
        Some(Waiting {
            label,
            request,
            accepted,
            until: ends.into_iter().flatten().min().unwrap_or(NEVER),
        })
    });
    waiting.collect()
}

/// The time between two consecutive ticks, as far as it lies in a calm period.
struct Gap<'a> {
    calm: &'a Calm,
    previous: Option<(&'a Tick, Cause)>,
    /// `None` if the period ends first.
    next: Option<(&'a Tick, Cause)>,
    start: Nanos,
    end: Nanos,
}

impl<'a> Gap<'a> {
    fn new(
        calm: &'a Calm,
        previous: Option<(&'a Tick, Cause)>,
        next: Option<(&'a Tick, Cause)>,
    ) -> Option<Self> {
        let Calm {
            period, elected, ..
        } = calm;
        let is_busy =
            previous.is_some_and(|(tick, _)| tick.end.is_none() && tick.began >= *elected);
        let next = next.filter(|(tick, _)| tick.began < period.end);
        let start = previous.map_or(0, |(tick, _)| tick.ended).max(period.start);
        let end = next.map_or(period.end, |(tick, _)| tick.began);
        // A node that has not loaded the latest revision may still run a canary.
        let is_live = [previous, next]
            .iter()
            .flatten()
            .all(|(tick, _)| tick.is_live || tick.ended < period.start);
        (start <= end && is_live && !is_busy).then_some(Self {
            calm,
            previous,
            next,
            start,
            end,
        })
    }

    fn check_schedule(&self, due: Nanos, findings: &mut Findings) {
        let schedule = self.calm.schedule;
        let late = due.max(self.start) + RUN_DELAY;
        if late < self.end {
            let previous = self
                .previous
                .map_or_else(|| "no tick".to_owned(), |(earlier, _)| earlier.describe());
            let (due, end) = (seconds(due), seconds(self.end));
            let message = format!(
                "T4: a run on {schedule:?} was due by {due}, and nothing ticked until {end}, after {previous}"
            );
            return findings.violation(late, message);
        }
        let (Some((previous, _)), Some((next, cause))) = (self.previous, self.next) else {
            return;
        };
        let is_overdue = due + RUN_DELAY < next.began;
        let continues_attempt =
            previous.input == next.input && previous.ends_in(|end| end == End::More);
        let follows_request = previous.input.is_some() && next.input.is_some();
        if is_overdue && follows_request && !continues_attempt {
            let message = format!(
                "T5: requests starve the schedule: a run on {schedule:?} was due by {}, but {} followed {}",
                seconds(due),
                next.describe(),
                previous.describe()
            );
            findings.violation(next.began, message);
        } else if !cause.request && due < NEVER {
            findings.events.extend(match schedule {
                _ if previous.input.is_some() && previous.ends_in(|end| end == End::Retry) => {
                    Some("a due run went between a request's attempts")
                }
                Schedule::FrequentCron => Some("a cron run was on time"),
                Schedule::MediumInterval if previous.began < self.calm.elected => {
                    Some("a new leader kept a recorded interval")
                }
                _ => Some("an interval was on time"),
            });
        }
    }

    fn check_requests(
        &self,
        model: &Model,
        requests: &[Waiting<'_>],
        attempt: Nanos,
        findings: &mut Findings,
    ) {
        // After a fault, a request may wait for a further attempt although it had no tick.
        let may_be_held_up = requests.iter().any(|timed| {
            let ended = timed.request.recorded.as_ref().map_or(NEVER, |(at, _)| *at);
            timed.accepted <= self.end
                && self.start <= ended
                && !model.is_faultless(timed.accepted..self.end)
        });
        if may_be_held_up {
            return;
        }
        let cancels = requests
            .iter()
            .filter_map(|timed| timed.request.cancel_tried);
        let cancelled = cancels.filter(|at| *at <= self.end).max();
        let unblocked = attempt.max(cancelled.map_or(0, |at| at + REQUEST_DELAY));
        for Waiting {
            label,
            accepted,
            until,
            ..
        } in requests
        {
            let ready = (accepted + nanos(LOG_DELAY))
                .max(unblocked)
                .max(self.calm.period.start);
            let late = ready.max(self.start) + REQUEST_DELAY;
            if late < self.end.min(*until) {
                let (ready, end) = (seconds(ready), seconds(self.end));
                let message = format!(
                    "T5: request {label} was ready by {ready}, and nothing ticked until {end}"
                );
                return findings.violation(late, message);
            }
            let (Some((previous, cause)), Some((next, next_cause))) = (self.previous, self.next)
            else {
                continue;
            };
            if cause.request || previous.began < ready || *until < next.began {
                continue;
            }
            if next_cause.request {
                if previous.ends_in(|end| end == End::More) {
                    findings
                        .events
                        .push("a request went between a scheduled run's ticks");
                }
                return;
            }
            let message = format!(
                "T5: the schedule starves a request: {label} was ready by {}, but {} followed {}",
                seconds(ready),
                next.describe(),
                previous.describe()
            );
            return findings.violation(next.began, message);
        }
    }
}

pub(super) fn check(model: &Model, causes: &[Cause], findings: &mut Findings) {
    let (calms, requests) = (model.calm_periods(), waiting(model));
    let ticks = &model.trace.ticks;
    let tick = |position: usize| ticks.get(position).zip(causes.get(position).copied());
    let mut outlook = Outlook::default();
    for position in 0..=ticks.len() {
        let (previous, next) = (position.checked_sub(1).and_then(tick), tick(position));
        for gap in calms
            .iter()
            .filter_map(|calm| Gap::new(calm, previous, next))
        {
            gap.check_schedule(outlook.due(model, gap.calm, &ticks[..position]), findings);
            gap.check_requests(model, &requests, outlook.attempt, findings);
        }
        if let Some((tick, cause)) = next {
            outlook.advance(model, tick, cause);
        }
    }
}

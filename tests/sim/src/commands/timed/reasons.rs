//! Checks that every live tick without an input has a reason: T1, T2, T3 and T6.
//!
//! Whatever is uncertain counts as a reason. Only a run that is certainly complete moves the
//! earliest time of the next one.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::probe::End;
use super::trace::Tick;
use super::{CRON_PERIOD, Findings, Schedule, text};
use crate::commands::model::LOG_DELAY;
use crate::commands::requests::Request;
use crate::commands::{Job, Model, Plugin};
use crate::world::{Nanos, nanos};

/// An interval may be off by one part in this many, because clocks drift by up to 2%.
pub(super) const DRIFT_PARTS: u64 = 40;
/// How long after the fact a verified dialect is seen.
const VERIFICATION_DELAY: Nanos = nanos(Duration::from_secs(1));
/// The error in the time at which the history says that a tick ended.
const HISTORY_ERROR: Nanos = nanos(Duration::from_millis(50));

/// The triggers that a tick may have had.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cause {
    pub(super) schedule: bool,
    pub(super) request: bool,
}

/// A run that certainly counted as a completed scheduled run.
#[derive(Clone, Copy)]
struct Completed<'a> {
    first: &'a Tick,
    last: &'a Tick,
    /// Whether a request may have stood in for the schedule.
    may_be_requested: bool,
}

/// What the ticks so far say about the schedule.
#[derive(Default)]
struct Progress<'a> {
    /// The first tick of a scheduled run that may be unfinished.
    open: Option<&'a Tick>,
    completed: Option<Completed<'a>>,
}

impl<'a> Progress<'a> {
    fn allows(&self, model: &Model, tick: &Tick) -> bool {
        match (tick.timing.schedule, self.completed) {
            (Schedule::OnDemand, _) => false,
            _ if self.open.is_some() => true,
            (Schedule::YearlyCron, _) => false,
            (_, None) => true,
            (schedule, Some(run)) => match schedule.interval() {
                Some(interval) => run.interval_may_be_due(model, tick, nanos(interval)),
                None => run.cron_may_be_due(model, tick),
            },
        }
    }

    fn advance(&mut self, model: &Model, tick: &'a Tick, cause: Cause) {
        let counts = tick.ends_in(if cause.request {
            End::succeeds
        } else {
            End::completes
        });
        if counts && model.is_certain(tick) {
            self.completed = Some(Completed {
                first: self.open.unwrap_or(tick),
                last: tick,
                may_be_requested: cause.request,
            });
            self.open = self.open.filter(|_| cause.request);
        } else if cause.schedule && !tick.ends_in(End::completes) {
            self.open.get_or_insert(tick);
        }
    }
}

impl Completed<'_> {
    fn cron_may_be_due(self, model: &Model, tick: &Tick) -> bool {
        // A cron schedule starts when it is set, which can be before the last run of the old one.
        if let Some(command) = tick.variant.config
            && self.last.timing.schedule != tick.timing.schedule
        {
            let (issued, ..) = model.commands[&(command as usize)];
            let first = next_cron_time(nanos(issued).min(self.first.began));
            if first <= tick.began + model.clock_error(tick.machine) {
                return true;
            }
        }
        let doubt = if self.may_be_requested {
            model.clock_error(self.first.machine)
        } else {
            0
        };
        let next = next_cron_time(self.first.began.saturating_sub(doubt));
        next <= tick.began + model.clock_error(tick.machine)
    }

    fn interval_may_be_due(self, model: &Model, tick: &Tick, interval: Nanos) -> bool {
        let Self { first, last, .. } = self;
        let error = model.clock_error(last.machine) + model.clock_error(tick.machine);
        let is_time = last.began + interval - interval / DRIFT_PARTS <= tick.began + error;
        let is_recorded = match tick.timing.schedule {
            Schedule::LongInterval => true,
            Schedule::MediumInterval => last.ends_in(End::succeeds),
            _ => false,
        };
        let since = last.began..tick.began;
        let is_forgotten = model.trace.terms_in(since.clone()) > 0 && !is_recorded;
        let is_verified = model.trace.verifications.iter().any(|&(machine, at)| {
            machine == tick.machine && (first.began..=tick.began + VERIFICATION_DELAY).contains(&at)
        });
        // A node that has failed to fetch a module loads another revision than the latest.
        let may_have_reloaded = !model.is_faultless(since);
        is_time
            || is_forgotten
            || is_verified
            || may_have_reloaded
            || tick.variant != first.variant
            || model.is_revised_since(first, tick.began)
    }
}

/// The first time of [`Schedule::FrequentCron`] after `time`.
pub(super) fn next_cron_time(time: Nanos) -> Nanos {
    (time + 1).next_multiple_of(nanos(CRON_PERIOD))
}

/// The times at which an accepted request may begin a tick.
pub(super) fn lifetime(model: &Model, request: &Request) -> Option<RangeInclusive<Nanos>> {
    let accepted = request.accepted?;
    let Some((recorded, outcome)) = &request.recorded else {
        return Some(accepted..=Nanos::MAX);
    };
    let run = &outcome["last_run"];
    let ended = run["ended"]
        .as_i64()
        .filter(|_| outcome["state"] != "cancelled" && model.is_faultless(accepted..*recorded))
        .and_then(|ended| model.simulated_time(text(&run["node"]), ended));
    Some(accepted..=ended.map_or(recorded + nanos(LOG_DELAY), |ended| ended + HISTORY_ERROR))
}

/// Returns the cause of each tick in the trace.
pub(super) fn check(model: &Model, findings: &mut Findings) -> Vec<Cause> {
    let without_input: Vec<_> = model
        .requests
        .values()
        .filter(|request| (request.plugin, request.job) == (Plugin::Timed, Job::Plain))
        .filter_map(|request| lifetime(model, request))
        .collect();
    let mut progress = Progress::default();
    let mut causes = Vec::new();
    let mut previous = None;
    for tick in &model.trace.ticks {
        let has_input = tick.input.is_some();
        let cause = Cause {
            schedule: !has_input && progress.allows(model, tick),
            request: has_input
                || without_input
                    .iter()
                    .any(|period| period.contains(&tick.began)),
        };
        if !has_input {
            progress.advance(model, tick, cause);
        }
        causes.push(cause);
        if !tick.is_live {
            continue;
        }
        if !cause.schedule && !cause.request {
            findings.violation(tick.began, unexplained(tick, previous));
        }
        findings.events.extend(event(tick, cause));
        previous = Some((tick, cause));
    }
    causes
}

/// Names the rule that a tick without a reason most likely breaks.
fn unexplained(tick: &Tick, previous: Option<(&Tick, Cause)>) -> String {
    let requested =
        previous.filter(|(earlier, cause)| cause.request && earlier.variant == tick.variant);
    let rule = match (
        requested.and_then(|(earlier, _)| earlier.end),
        tick.timing.schedule,
    ) {
        (Some(End::More), _) => "T1: a requested run continued without its input",
        (Some(End::Idle | End::AllFailed | End::Reject | End::Trap), _) => {
            "T6: a request that had ended caused a tick"
        }
        (_, Schedule::OnDemand) => "T3: an on-demand plugin ticked without a request",
        _ => "T2: a plugin ticked that was neither due nor requested",
    };
    let previous =
        previous.map_or_else(|| "no other".to_owned(), |(earlier, _)| earlier.describe());
    format!(
        "{rule}: {} on {:?}, after {previous}",
        tick.describe(),
        tick.timing.schedule
    )
}

fn event(tick: &Tick, cause: Cause) -> Option<&'static str> {
    Some(match (cause.request, tick.end) {
        (true, None) => "a requested tick was interrupted",
        (true, Some(End::Trap)) => "a requested tick trapped",
        (true, Some(End::Idle)) => "a requested tick had more without work",
        (true, Some(End::Done)) if tick.input.is_none() && cause.schedule => {
            "a request stood in for a due run"
        }
        (false, Some(End::Trap)) => "a scheduled tick trapped",
        (false, Some(End::Reject)) => "a scheduled tick was rejected",
        (false, Some(End::Retry)) => "a scheduled tick asked for a retry",
        (false, Some(End::Idle)) => "a scheduled tick had more without work",
        (false, Some(End::AllFailed)) => "a scheduled tick failed all its items",
        _ => return None,
    })
}

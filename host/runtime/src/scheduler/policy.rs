//! Decides when a plugin ticks, and why. It has no clock, I/O or randomness.
//!
//! 1. A live tick has one [`Trigger`]: the schedule is due, or a request is ready.
//! 2. Only time and completed runs move the schedule. A request without an input counts as such a
//!    run, and one with an input never does.
//! 3. A backoff can delay the schedule. It never starts a tick, and never delays a request.
//! 4. A due run starts before the next request, which waits for at most one scheduled tick.
//! 5. No scheduled tick comes between the ticks of a request's attempt, because a plugin may keep
//!    one position for whatever run is in progress.
//! 6. A run that has reached one of its [limits](attempts) is given up before anything else starts.
//! 7. While a run is paused, or waits for a connection, its key or the store, nothing of its plugin ticks.
//!
//! `tests/model` explores the first five rules exhaustively.

pub(super) mod attempts;
pub(super) mod request_attempts;

use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, doubled, mutant};

use super::status::{TickStatus, Work};

/// Keeps a plugin that always reports more work from ticking in a busy loop. It doubles while the
/// plugin reports none as done.
const CONTINUATION_PAUSE: Duration = Duration::from_millis(100);
pub(super) const MAX_PAUSE_DOUBLINGS: u32 = 9;

/// The range of delays between canary ticks that do not mirror a live one.
const MIN_CANARY_DELAY: Duration = Duration::from_secs(1);
const MAX_CANARY_DELAY: Duration = Duration::from_secs(60);

/// Why a live tick runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Trigger {
    /// The schedule is due.
    Schedule,
    /// A request without an input, which does the same work as a scheduled run.
    Request,
    /// A request that cannot stand in for one, because it has an input or another run id.
    RequestWithInput,
}

/// When the next scheduled run starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Due {
    /// There is none.
    Never,
    /// At this time.
    At(BootInstant),
    /// The schedule must be read again first.
    Recheck {
        /// When to read it.
        at: BootInstant,
        /// When the run is expected, if that is known.
        run: Option<BootInstant>,
    },
}

/// The state of a plugin's first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Queue {
    /// There is none that this version may serve.
    Empty,
    /// It cannot start before this time.
    Delayed(BootInstant),
    /// It can start.
    Ready(Trigger),
    /// An attempt is in progress.
    Running(Trigger),
}

/// The versions of a plugin that are loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LoadedVersions {
    /// A live version.
    Live,
    /// A live version and a canary.
    LiveAndCanary,
    /// A canary, because no earlier version can run.
    CanaryOnly,
}

/// How a canary tick ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CanaryStatus {
    /// It needs no repetition.
    Ended,
    /// It must be repeated, after at least this long.
    Retry(Duration),
    /// The canary has failed.
    Failed,
    /// The canary has made all its runs, and only an operator can promote it.
    AwaitsPromotion,
}

/// What a decision depends on, apart from earlier ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Inputs {
    /// Whether a stop file or a later revision forbids any tick.
    pub stopped: bool,
    /// The requests.
    pub queue: Queue,
    /// The end of the backoff after a scheduled tick has failed.
    pub backoff: Option<BootInstant>,
    /// Whether scheduled ticks must wait, although requests need not.
    pub is_held: bool,
    /// When the scheduled run reaches one of its limits.
    pub run_ends: Option<BootInstant>,
    /// When to tick again, if the last tick has ended in a wait.
    pub wait_ends: Option<BootInstant>,
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Next {
    /// Run a live tick.
    Tick(Trigger),
    /// Run a canary tick, then a live tick.
    CanaryAndTick(Trigger),
    /// Run a canary tick.
    Canary,
    /// Run a canary tick, which counts as the scheduled run because no version is live.
    CanaryAsScheduledRun,
    /// Find out when the next scheduled run is due.
    ReadSchedule,
    /// Record the scheduled run as failed or missed.
    GiveUp,
    /// A tick is due, but would meet the same wait. Decide again at this time, or once that ends.
    Postpone(BootInstant),
    /// Wait until this time, or until an input changes.
    Wait(Option<BootInstant>),
}

/// A live tick that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ticked {
    /// Why it ran.
    pub trigger: Trigger,
    /// When it began.
    pub began: BootInstant,
    /// How it ended.
    pub status: TickStatus,
    /// What remains of an interval that began with it; `None` on any other schedule.
    pub interval_left: Option<Duration>,
}

/// What a tick means for the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum ScheduleChange {
    /// Nothing that the next leader needs to know.
    None,
    /// A scheduled run is complete, which must be recorded.
    RunCompleted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Schedule {
    Waiting(Due),
    /// A run has begun, and continues at this time.
    Running(BootInstant),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Canary {
    None,
    /// It ticks at this time, whatever the live version does.
    Due(BootInstant),
    /// It mirrors the live ticks. Its last tick ended at this time.
    Mirroring(BootInstant),
    /// It has failed, and could not be rolled back yet.
    Failed,
}

/// The scheduling state of one version of a plugin, in one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Policy {
    versions: LoadedVersions,
    interval: Option<Duration>,
    schedule: Schedule,
    /// The scheduled ticks in a row that asked for another without reporting any work.
    stalls: u32,
    /// When the request in progress continues.
    request_continues: BootInstant,
    /// The trigger of the last tick, unless the plugin has been idle since.
    previous: Option<Trigger>,
    canary: Canary,
}

impl Policy {
    /// The state of a version that was loaded at `now`. `interval` is `None` for any other kind of
    /// schedule. A canary starts at once.
    pub fn new(versions: LoadedVersions, interval: Option<Duration>, now: BootInstant) -> Self {
        Self {
            versions,
            interval,
            schedule: Schedule::Waiting(Due::Recheck { at: now, run: None }),
            stalls: 0,
            request_continues: now,
            previous: None,
            canary: match versions {
                LoadedVersions::Live => Canary::None,
                LoadedVersions::LiveAndCanary | LoadedVersions::CanaryOnly => Canary::Due(now),
            },
        }
    }

    /// The state once a canary has come or gone beside the same live version.
    pub(super) fn with_versions(self, versions: LoadedVersions, now: BootInstant) -> Self {
        Self {
            versions,
            canary: Self::new(versions, self.interval, now).canary,
            ..self
        }
    }

    /// Decides what to do at `now`.
    pub fn next(&self, inputs: &Inputs, now: BootInstant) -> Next {
        if inputs.stopped {
            return Next::Wait(None);
        }
        let has_come = |time: Option<BootInstant>| time.is_some_and(|time| time <= now);
        if has_come(self.recheck_time()) {
            return Next::ReadSchedule;
        }
        // A request in progress may yet complete the run.
        let run_ends = inputs
            .run_ends
            .filter(|_| inputs.queue != Queue::Running(Trigger::Request));
        if has_come(run_ends) {
            return Next::GiveUp;
        }
        let (run, request) = (self.run_time(inputs), self.request_time(inputs, now));
        let ready = match inputs.queue {
            Queue::Ready(trigger) | Queue::Running(trigger) if has_come(request) => Some(trigger),
            _ => None,
        };
        let trigger = match ready {
            Some(request) if !has_come(run) || self.goes_first(request) => Some(request),
            _ => has_come(run).then_some(Trigger::Schedule),
        };
        let canary = self.canary_time(inputs);
        match trigger {
            Some(_) if self.versions == LoadedVersions::CanaryOnly => Next::CanaryAsScheduledRun,
            // The canary has mirrored the first tick, and would queue behind this one's connection.
            Some(trigger) if has_come(inputs.wait_ends) => Next::Tick(trigger),
            Some(_) if let Some(end) = inputs.wait_ends => {
                let times = [self.recheck_time(), run_ends];
                Next::Postpone(times.into_iter().flatten().fold(end, Ord::min))
            }
            Some(trigger) if has_come(canary) || self.is_mirrored(trigger) => {
                Next::CanaryAndTick(trigger)
            }
            Some(trigger) => Next::Tick(trigger),
            None if has_come(canary) => Next::Canary,
            None => {
                let times = [self.recheck_time(), run, run_ends, request, canary];
                Next::Wait(times.into_iter().flatten().min())
            }
        }
    }

    /// When the next scheduled tick is expected.
    pub fn next_run(&self, backoff: Option<BootInstant>) -> Option<BootInstant> {
        let time = match self.schedule {
            Schedule::Waiting(Due::Never) => return None,
            Schedule::Waiting(Due::Recheck { run, .. }) => run?,
            Schedule::Waiting(Due::At(time)) | Schedule::Running(time) => time,
        };
        Some(backoff.map_or(time, |end| end.max(time)))
    }

    /// Whether [`Self::next_run`] is `None` only if there is no further run.
    pub(super) fn knows_next_run(&self) -> bool {
        !matches!(
            self.schedule,
            Schedule::Waiting(Due::Recheck { run: None, .. })
        )
    }

    /// Whether a ready request goes before a due run.
    fn goes_first(&self, request: Trigger) -> bool {
        if mutant(Mutant::StarvesRequests) {
            return false;
        }
        request == Trigger::Request
            || self.previous == Some(Trigger::Schedule)
            || mutant(Mutant::StarvesSchedule)
    }

    fn is_mirrored(&self, trigger: Trigger) -> bool {
        match self.canary {
            Canary::None => false,
            // It waits for its retry, unless an operator asks for a run.
            Canary::Due(_) => trigger != Trigger::Schedule,
            Canary::Mirroring(_) | Canary::Failed => true,
        }
    }

    fn recheck_time(&self) -> Option<BootInstant> {
        match self.schedule {
            Schedule::Waiting(Due::Recheck { at, .. }) => Some(at),
            _ => None,
        }
    }

    /// When a scheduled tick may start.
    fn run_time(&self, inputs: &Inputs) -> Option<BootInstant> {
        if inputs.is_held
            || matches!(inputs.queue, Queue::Running(_))
            || self.recheck_time().is_some()
        {
            return None;
        }
        self.next_run(inputs.backoff)
    }

    /// When a requested tick may start. A dry run does not serve a request.
    fn request_time(&self, inputs: &Inputs, now: BootInstant) -> Option<BootInstant> {
        match inputs.queue {
            _ if self.versions == LoadedVersions::CanaryOnly => None,
            Queue::Empty => None,
            Queue::Delayed(until) => Some(until),
            Queue::Ready(_) => Some(now),
            Queue::Running(_) => Some(self.request_continues),
        }
    }

    /// When the canary ticks without a live tick.
    fn canary_time(&self, inputs: &Inputs) -> Option<BootInstant> {
        let delays_request =
            self.versions == LoadedVersions::CanaryOnly && matches!(inputs.queue, Queue::Ready(_));
        match self.canary {
            Canary::Due(time) => Some(time),
            Canary::Mirroring(last) if delays_request => Some(last + MIN_CANARY_DELAY),
            // It may be the fix for the live version, so it does not share its backoff.
            Canary::Mirroring(last) if inputs.backoff.is_some() => Some(last + self.interval?),
            Canary::Mirroring(_) | Canary::Failed | Canary::None => None,
        }
    }

    /// Sets when the next scheduled run is due.
    pub fn set_due(&mut self, due: Due) {
        self.schedule = Schedule::Waiting(due);
    }

    /// Makes the next scheduled run due by `time`.
    pub(super) fn bring_forward(&mut self, time: BootInstant) {
        if let Schedule::Waiting(Due::At(due)) = &mut self.schedule {
            *due = time.min(*due);
        }
    }

    /// Notes that there was nothing to do.
    pub fn idled(&mut self) {
        self.previous = None;
    }

    /// Applies a canary tick that ended at `now`.
    pub fn canary_ticked(&mut self, status: CanaryStatus, now: BootInstant) {
        self.canary = match status {
            CanaryStatus::Ended => Canary::Mirroring(now),
            CanaryStatus::Retry(after) => {
                Canary::Due(now + after.clamp(MIN_CANARY_DELAY, MAX_CANARY_DELAY))
            }
            CanaryStatus::Failed => Canary::Failed,
            CanaryStatus::AwaitsPromotion => Canary::None,
        };
    }

    /// Applies a live tick that ended at `now`.
    pub fn ticked(&mut self, tick: &Ticked, now: BootInstant) -> ScheduleChange {
        self.previous = Some(tick.trigger);
        if tick.status == TickStatus::Finished && self.completes_run(tick) {
            self.stalls = 0;
            self.set_due(match tick.interval_left {
                Some(left) => Due::At(now + left),
                None => Due::Recheck { at: now, run: None },
            });
            return ScheduleChange::RunCompleted;
        }
        if tick.trigger != Trigger::Schedule {
            self.request_continues = now + pause(tick.status, 0);
            if tick.status == TickStatus::Failed && mutant(Mutant::RetriesEndedRequest) {
                self.schedule = Schedule::Running(now);
            }
            return ScheduleChange::None;
        }
        self.stalls = match tick.status {
            TickStatus::More(Work::None) => self.stalls.saturating_add(1),
            _ => 0,
        };
        let pause = pause(tick.status, self.stalls);
        self.schedule = Schedule::Running(now + tick.interval_left.unwrap_or(pause).min(pause));
        ScheduleChange::None
    }

    /// The scheduled ticks in a row that asked for another without reporting any work.
    pub(super) fn stalls(&self) -> u32 {
        self.stalls
    }

    /// Whether a tick that has no more work completes a scheduled run.
    fn completes_run(&self, tick: &Ticked) -> bool {
        if tick.trigger == Trigger::RequestWithInput && !mutant(Mutant::InputMovesSchedule) {
            return false;
        }
        match self.schedule {
            _ if self.interval.is_some() => true,
            Schedule::Running(_) => true,
            // An earlier run does not stand in for a cron time.
            Schedule::Waiting(Due::At(time)) => time <= tick.began,
            Schedule::Waiting(Due::Never | Due::Recheck { .. }) => false,
        }
    }
}

/// The pause before a run's next tick. After a failure, a backoff applies instead.
fn pause(status: TickStatus, stalls: u32) -> Duration {
    match status {
        TickStatus::More(Work::Reported | Work::None) => {
            doubled(CONTINUATION_PAUSE, stalls.min(MAX_PAUSE_DOUBLINGS))
        }
        _ => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests;

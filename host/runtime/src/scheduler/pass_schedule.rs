//! Follows the schedule of a job that is not idempotent through a single pass.

use aedile_clock::{BootInstant, UnixMillis};

use super::TickResult;
use super::give_up::give_up;
use super::policy::{LoadedVersions, Policy, ScheduleChange, Trigger};
use super::recorded_schedule::RecordedSchedule;
use super::runner::Runner;
use crate::source::LoadedJob;

/// What the schedule asks of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// No run is due.
    Idle,
    Due,
    /// A run has failed an attempt, and the delay before its next one has not passed.
    Delayed,
    /// The metadata database has not answered.
    Unknown,
}

/// One job's schedule, from the first time that a pass looks at it.
#[derive(Debug)]
pub(super) struct PassSchedule {
    pub(super) recorded: RecordedSchedule,
    policy: Policy,
    /// Whether the next run has yet to be found.
    is_outdated: bool,
    /// The database's time at the first reading. Later runs are left for the next pass, so that this
    /// one ends.
    began: Option<UnixMillis>,
    has_ended_run: bool,
}

impl PassSchedule {
    pub(super) fn new(runner: &Runner, loaded: &LoadedJob) -> Self {
        let (guards, stats) = (&runner.leader.tasks.guards, &runner.leader.stats);
        let mut recorded =
            RecordedSchedule::new(guards.clone(), stats.max_delay(), runner.health.clone());
        recorded.inherit(loaded);
        let interval = loaded.timetable.interval();
        Self {
            recorded,
            policy: Policy::new(LoadedVersions::Live, interval, guards.boot()),
            is_outdated: true,
            began: None,
            has_ended_run: false,
        }
    }

    /// Finds the next run. Those before it that are given up add their reasons to `failures`.
    pub(super) async fn standing(
        &mut self,
        runner: &Runner,
        loaded: &LoadedJob,
        failures: &mut Vec<(String, String)>,
    ) -> Standing {
        let guards = &runner.leader.tasks.guards;
        loop {
            if self.is_outdated {
                self.policy.set_due(self.recorded.read(loaded).await);
                if !self.policy.knows_next_run() {
                    return Standing::Unknown;
                }
                self.is_outdated = false;
            }
            let now = guards.boot();
            self.recorded.open_due_run(loaded, now);
            if !self.is_due(now) {
                return Standing::Idle;
            }
            let ending = self.recorded.ending(loaded);
            if ending.is_none_or(|(_, time)| time > guards.boot()) {
                return match self.recorded.retry_at() {
                    Some(time) if time > now => Standing::Delayed,
                    _ => Standing::Due,
                };
            }
            if let Some((reason, _)) = give_up(runner, &mut self.recorded, loaded).await {
                failures.push((loaded.name().to_owned(), reason));
            }
            (self.is_outdated, self.has_ended_run) = (true, true);
        }
    }

    fn is_due(&mut self, now: BootInstant) -> bool {
        let began = *self.began.get_or_insert(self.recorded.time_at(now));
        match self.recorded.open_run() {
            Some(run) if self.has_ended_run => run.cron_time().is_some_and(|time| time <= began),
            Some(_) => true,
            None => {
                !self.has_ended_run && self.policy.next_run(None).is_some_and(|time| time <= now)
            }
        }
    }

    /// Applies a tick that started at `began`.
    pub(super) async fn ticked(
        &mut self,
        loaded: &LoadedJob,
        trigger: Trigger,
        began: BootInstant,
        ticked: &TickResult,
    ) {
        let tick = self.recorded.for_policy(loaded, trigger, began, ticked);
        let change = self.policy.ticked(&tick, began + ticked.took);
        self.recorded.ticked(loaded, ticked, change).await;
        if change == ScheduleChange::RunCompleted {
            (self.is_outdated, self.has_ended_run) = (true, true);
        }
    }
}

//! Follows a scheduled run through its ticks, and records its end.

use std::time::Duration;

use aedile_clock::{BootInstant, UnixMillis};
use aedile_control::model::elapsed;
use aedile_control::model::outcome::AttemptUse;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::schedule::Failure;
use aedile_control::model::timetable::Timetable;
use aedile_control::runs::unsettled;
use aedile_control::{RunTrigger, UnsettledRun, nonce};
use aedile_guard::backend::Backend as _;

use super::{RETRY_DELAY, RecordedSchedule, without_jump};
use crate::host::run::IdUse;
use crate::scheduler::open_run::{self, LastTick, Offer, OpenRun, later};
use crate::scheduler::policy::attempts::{Ending, Event, MAX_REQUESTED_DELAY};
use crate::scheduler::policy::{Due, ScheduleChange, Ticked, Trigger};
use crate::scheduler::requests::REPORT_TIMEOUT;
use crate::scheduler::status::{TickStatus, Work};
use crate::scheduler::{TickResult, cron, last_run};
use crate::source::LoadedJob;

impl RecordedSchedule {
    /// The run that is due or has begun.
    pub(crate) fn identity(&self) -> Option<&RunIdentity> {
        self.run.as_ref().map(|run| &run.identity)
    }

    /// The same with its progress.
    pub(in crate::scheduler) fn open_run(&self) -> Option<&OpenRun> {
        self.run.as_ref()
    }

    /// Whether each cron time gets a run of its own.
    pub(crate) fn is_per_period(&self) -> bool {
        self.catch_up.is_per_period
    }

    /// The first and the last cron time, if the run stands for several and has not begun.
    pub(crate) fn covered_times(&self, loaded: &LoadedJob) -> Option<(UnixMillis, UnixMillis)> {
        let Timetable::Cron(cron) = &loaded.timetable else {
            return None;
        };
        let run = self.run.as_ref().filter(|run| !run.has_begun())?;
        let (first, last) = (cron.after(self.done?)?, run.cron_time()?);
        if first < last {
            Some((first, last))
        } else {
            None
        }
    }

    /// The end of the delay before the run's next attempt.
    pub(crate) fn retry_at(&self) -> Option<BootInstant> {
        self.retry_at
    }

    /// Ends that delay, because the cause of the failure may be gone.
    pub(crate) fn end_delay(&mut self) {
        self.retry_at = None;
        if let Some(run) = &mut self.run {
            run.delay = None;
        }
    }

    /// Why and when the run is given up, unless a tick comes first.
    pub(crate) fn ending(&self, loaded: &LoadedJob) -> Option<(Ending, BootInstant)> {
        let (run, now) = (self.run.as_ref()?, self.boot());
        if let Some(verdict) = self.verdict {
            return Some((verdict, now));
        }
        let age =
            (run.cron_time()).map_or(Duration::ZERO, |time| elapsed(time.0, self.time_at(now).0));
        let (ending, left) = run.attempts.ending(loaded.settings.run_limits, age)?;
        Some((ending, now + left))
    }

    /// Prepares a scheduled tick. Returns false if it must wait, because its attempt could not be
    /// recorded.
    pub(crate) async fn begin_attempt(&mut self, loaded: &LoadedJob) -> bool {
        let guards = self.guards.clone();
        let (state, clock) = (&guards.backend.latest().state, &guards.backend.clock);
        if self.run.is_none() {
            self.run = Some(OpenRun::new(self.next_identity(loaded), state, loaded));
        }
        if !loaded.settings.run_limits.can_end_run() || self.is_mid_attempt {
            return true;
        }
        let (before, attempt) = (self.run.clone(), nonce(clock));
        if let (Some(now), Some(run)) = (self.read_clock().await, &mut self.run) {
            run.attempt = Some(attempt);
            run.last_tick = Some(last_tick(loaded, now));
            if self.save(loaded).await {
                return true;
            }
            self.run = before;
            self.report_interruption(loaded, attempt).await;
        }
        self.retry_at = Some(self.boot() + RETRY_DELAY);
        false
    }

    /// The run that a tick with this trigger belongs to, or can stand in for.
    pub(crate) fn offer(&self, trigger: Trigger) -> Option<Offer> {
        let run = self.run.as_ref().filter(|run| match trigger {
            Trigger::Schedule => true,
            Trigger::Request => needs_own_id(run),
            Trigger::RequestWithInput => false,
        })?;
        let replayed = run
            .cron_time()
            .filter(|time| self.catch_up.may_be_lost(*time));
        Some(Offer {
            run: run.clone(),
            replay_age: replayed.map(|time| elapsed(time.0, self.time_at(self.boot()).0)),
            unsaved: self.unsaved.clone(),
        })
    }

    /// A tick as the policy sees it. A request is no scheduled run if that needs another id.
    pub(crate) fn for_policy(
        &self,
        loaded: &LoadedJob,
        trigger: Trigger,
        began: BootInstant,
        ticked: &TickResult,
    ) -> Ticked {
        let is_other_run = |run: &OpenRun| needs_own_id(run) && !includes(run, ticked);
        Ticked {
            trigger: match trigger {
                Trigger::Request if self.run.as_ref().is_some_and(is_other_run) => {
                    Trigger::RequestWithInput
                }
                trigger => trigger,
            },
            began,
            status: ticked.status(),
            interval_left: loaded.timetable.wait(ticked.took, &self.guards.entropy),
        }
    }

    /// Applies a live tick, and records what the next leader needs to know.
    pub(crate) async fn ticked(
        &mut self,
        loaded: &LoadedJob,
        ticked: &TickResult,
        change: ScheduleChange,
    ) {
        let started = ticked.now.map(|now| without_jump(&self.guards, now));
        let attempt = self.run.as_ref().and_then(|run| run.attempt);
        let max_delay = match loaded.settings.run_limits.attempts {
            Some(_) => MAX_REQUESTED_DELAY.max(self.max_delay),
            None => self.max_delay,
        };
        let event = event(ticked, max_delay);
        if let Some(mut run) = self.run.take_if(|run| includes(run, ticked)) {
            run.identity.scheduled_at = run.identity.scheduled_at.or(ticked.now.map(|now| now.0));
            if !run.is_read && ticked.context.id_use != IdUse::Unread {
                self.note_reading(&mut run, loaded, ticked.context.id_use);
            }
            run.may_have_committed |= ticked.noted.may_have_committed();
            if ticked.context.trigger == Some(RunTrigger::Schedule) {
                let start = started.unwrap_or(self.time_at(self.boot()));
                let ended = later(start, ticked.took);
                run.last_tick = Some(last_tick(loaded, start));
                run.apply(event, loaded, ended);
                if event == Event::Rejected && ticked.noted.is_given_up {
                    run.attempts.give_up();
                }
                self.retry_at = run.delay.map(|delay| self.boot() + delay.left(ended));
                if event != Event::Paused {
                    self.is_mid_attempt = event == Event::More;
                }
            } else if event != Event::NotStarted {
                run.attempts = run
                    .attempts
                    .after(Event::Interrupted, loaded.settings.run_limits);
            }
            self.run = Some(run);
        }
        if let Some(started) = started.filter(|_| self.counts_as_run(loaded, ticked)) {
            self.note_latest(loaded, last_tick(loaded, started));
        }
        if change == ScheduleChange::RunCompleted {
            let is_worth_recording = (loaded.timetable.interval()).is_none_or(|interval| {
                self.stored.is_some()
                    || loaded.settings.run_limits.can_end_run()
                    || self.is_first_after_loss(loaded)
                    || last_run::is_worth_recording(interval, ticked)
            });
            let last = started.filter(|_| is_worth_recording);
            if !ticked.items().all_failed() {
                let (state, run) = (
                    &self.guards.backend.latest().state,
                    ticked.context.run.as_ref(),
                );
                let settled = run.and_then(|run| unsettled::settle(state, loaded.name(), &run.id));
                self.unsaved.extend(settled);
            } else if ticked.noted.has_unknown_commit {
                self.note_failure(loaded);
            }
            self.end_run(loaded, last.map(|started| last_tick(loaded, started)));
        }
        let has_failed = matches!(event, Event::Failed(_) | Event::Rejected);
        if !self.save(loaded).await
            && let Some(attempt) = attempt.filter(|_| !has_failed)
        {
            self.report_interruption(loaded, attempt).await;
        }
    }

    /// Whether no run is recorded since the metadata lost records. A rename waits for one.
    fn is_first_after_loss(&self, loaded: &LoadedJob) -> bool {
        let state = &self.guards.backend.latest().state;
        let time = last_run::read_any(state, loaded.name()).map_or_default(|(time, _)| time);
        self.catch_up.may_have_committed(time)
    }

    /// Whether a tick has completed a run from which an interval counts. A retry moves no schedule, and
    /// must not hide the doubt about another run.
    fn counts_as_run(&self, loaded: &LoadedJob, ticked: &TickResult) -> bool {
        ticked.status() == TickStatus::Finished
            && !ticked.context.had_input
            && (!ticked.context.is_retry
                || (loaded.timetable.interval().is_none() && self.is_only_doubt(loaded, ticked)))
    }

    /// Whether no other run than the tick's is at risk of being repeated.
    fn is_only_doubt(&self, loaded: &LoadedJob, ticked: &TickResult) -> bool {
        let state = &self.guards.backend.latest().state;
        let Some(failed) = UnsettledRun::at_risk_of_repeat(state, loaded.name()) else {
            return true;
        };
        matches!(&ticked.context.run, Some(run) if run.id == failed.run_id)
    }

    /// Notes the last tick of a run that has ended. An interval that is set later counts from it,
    /// unless the plugin is idempotent.
    fn note_latest(&mut self, loaded: &LoadedJob, tick: LastTick) {
        if !loaded.is_idempotent() && loaded.timetable.interval().is_none() {
            self.unsaved.extend([tick.record(loaded.name())]);
        }
        self.latest = Some(tick);
    }

    /// Notes that a tick has asked for the id, and has made or attempted the writes of its [`Offer`].
    fn note_reading(&mut self, run: &mut OpenRun, loaded: &LoadedJob, id_use: IdUse) {
        run.is_read = id_use == IdUse::Read;
        self.stored = Some(run.clone());
        if run.is_read {
            self.unsaved = Default::default();
        } else {
            self.unsaved.extend([run.write(loaded.name())]);
        }
    }

    /// Records a run for which a canary tick has stood in.
    pub(crate) async fn skip_run(&mut self, loaded: &LoadedJob) {
        self.end_run(loaded, None);
        self.save(loaded).await;
    }

    /// Records that the run has failed or was missed. Returns when the next one is due.
    pub(crate) async fn give_up(&mut self, loaded: &LoadedJob, ending: Ending) -> Due {
        let last = self.run.as_ref().and_then(|run| match &run.last_tick {
            // An interval must count from something, or the same run would be due again.
            None if run.cron_time().is_none() => Some(last_tick(loaded, self.time_at(self.boot()))),
            tick => tick.clone(),
        });
        if let Some(tick) = last.clone() {
            self.note_latest(loaded, tick);
        }
        // Later cron times have deadlines of their own.
        let last =
            last.filter(|_| ending == Ending::Exhausted || loaded.timetable.interval().is_some());
        self.note_failure(loaded);
        self.end_run(loaded, last.clone());
        self.save(loaded).await;
        let now = self.boot();
        last.and_then(|tick| self.interval_end(loaded, UnixMillis(tick.started), self.time_at(now)))
            .map_or(Due::Recheck { at: now, run: None }, Due::At)
    }

    /// Records the run as unsettled together with its end, if an operator must see to it.
    fn note_failure(&mut self, loaded: &LoadedJob) {
        if let Some(run) = &self.run {
            let state = &self.guards.backend.latest().state;
            let now = self.time_at(self.boot());
            self.unsaved
                .extend(run.unsettle(state, loaded.name(), self.is_per_period(), now));
        }
    }

    /// Moves the schedule past the run. Its `last` tick starts an interval, and covers the cron times
    /// before it unless the plugin can tell those apart by their ids.
    fn end_run(&mut self, loaded: &LoadedJob, last: Option<LastTick>) {
        let (name, run) = (loaded.name(), self.run.take());
        (self.slot, self.retry_at, self.verdict) = (None, None, None);
        self.is_mid_attempt = false;
        match (&loaded.timetable, run, last) {
            (Timetable::Every(_), _, Some(tick)) => self.unsaved.extend([tick.record(name)]),
            (Timetable::Cron(cron), Some(run), last) => {
                let covered = last
                    .filter(|_| !run.is_read && !self.catch_up.is_per_period)
                    .map(|tick| UnixMillis(tick.started));
                self.done = covered.max(run.cron_time());
                self.unsaved.extend(
                    self.done
                        .iter()
                        .flat_map(|done| cron::note(name, cron, *done)),
                );
            }
            _ => {}
        }
    }

    /// Tells the next leader that an attempt, whose end this term could not record, was no crash.
    async fn report_interruption(&self, loaded: &LoadedJob, attempt: u64) {
        let (plugin, backend) = (loaded.name(), &self.guards.backend);
        let write = backend
            .log
            .propose(vec![open_run::report_interruption(plugin, attempt)]);
        if !matches!(
            backend.clock.timeout(REPORT_TIMEOUT, write).await,
            Ok(Ok(_))
        ) {
            tracing::warn!(
                plugin,
                "failed to report an interrupted run; it may lose an attempt"
            );
        }
    }
}

/// Whether only a tick with this run's id can complete it.
fn needs_own_id(run: &OpenRun) -> bool {
    run.is_read || run.cron_time().is_some()
}

fn includes(run: &OpenRun, ticked: &TickResult) -> bool {
    (ticked.context.run.as_ref()).is_some_and(|own| own.id == run.identity.id)
}

fn last_tick(loaded: &LoadedJob, started: UnixMillis) -> LastTick {
    LastTick {
        started: started.0,
        version: last_run::version(loaded),
    }
}

fn event(ticked: &TickResult, max_delay: Duration) -> Event {
    match (ticked.end.outcome.meaning().attempts, ticked.end.failure) {
        (AttemptUse::All, _) => Event::Rejected,
        _ if ticked.status() == TickStatus::Paused(Work::None) => Event::Paused,
        _ if ticked.end.is_pause() => Event::More,
        _ if ticked.now.is_none() || ticked.end.wait.is_some() => Event::NotStarted,
        (AttemptUse::One, Some(Failure::Retry(after))) => Event::Failed(after.min(max_delay)),
        (AttemptUse::One, _) => Event::Failed(Duration::ZERO),
        (AttemptUse::Reset, _) => Event::More,
        (AttemptUse::None, _) => Event::Interrupted,
    }
}

//! Connects a plugin's timetable with the runs that leaders have recorded.
//!
//! This file and `interval` find the next run, and `progress` follows it to its end.

mod interval;
mod progress;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, UnixMillis};
use aedile_control::model::cluster_id;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::timetable::{Cron, Timetable};
use aedile_guard::Guards;
use aedile_guard::backend::{Backend as _, BackendError, Live};

use super::catch_up::CatchUp;
use super::health_report::HealthReporter;
use super::open_run::{self, LastTick, OpenRun, later};
use super::policy::Due;
use super::policy::attempts::Ending;
use super::unsaved::Unsaved;
use super::{cron, last_run};
use crate::source::LoadedJob;

/// Delay before repeating a failed read of the database clock, or a failed write.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reads and extends the record of one plugin's scheduled runs. Only one exists for a plugin at a
/// time, so what it remembers is never older than the log.
#[derive(Debug)]
pub(super) struct RecordedSchedule {
    guards: Arc<Guards<Live>>,
    health: HealthReporter,
    /// The longest delay that a plugin without `attempts` can ask for.
    max_delay: Duration,
    /// The last reading of the database clock, and when it was taken.
    reading: (UnixMillis, BootInstant),
    /// The time up to which cron runs have ended, in case its record could not be written.
    done: Option<UnixMillis>,
    /// The next cron time for which no run is open, once it is near.
    slot: Option<UnixMillis>,
    /// When the plugin was disabled, if that time is from before then.
    disabled_at: Option<UnixMillis>,
    catch_up: CatchUp,
    /// The last tick of this task's latest run, which may not be recorded.
    latest: Option<LastTick>,
    run: Option<OpenRun>,
    /// Why the run must be given up, whatever its limits.
    verdict: Option<Ending>,
    /// The end of the run's delay.
    retry_at: Option<BootInstant>,
    /// Whether the run's last tick, apart from idle pauses, was this task's and asked for another.
    is_mid_attempt: bool,
    /// The run as the log has it once `unsaved` is written.
    stored: Option<OpenRun>,
    unsaved: Unsaved,
}

/// Warns of the plugin's schedule records that cannot be read. They count as missing.
pub(super) fn warn_of_damage(guards: &Guards<Live>, plugin: &str) {
    let state = &guards.backend.latest().state;
    let damaged = last_run::damaged_key(state, plugin).into_iter();
    for key in damaged.chain(cron::damaged_keys(state, plugin)) {
        tracing::warn!(plugin, key, "ignoring a damaged schedule record");
    }
}

impl RecordedSchedule {
    pub(super) fn new(
        guards: Arc<Guards<Live>>,
        max_delay: Duration,
        health: HealthReporter,
    ) -> Self {
        let clock = &guards.backend.clock;
        Self {
            max_delay,
            health,
            reading: (clock.unix(), clock.boot()),
            done: None,
            slot: None,
            disabled_at: None,
            catch_up: CatchUp::default(),
            latest: None,
            verdict: None,
            stored: None,
            run: None,
            retry_at: None,
            is_mid_attempt: false,
            unsaved: Unsaved::default(),
            guards,
        }
    }

    /// Takes over the run that an earlier term or task has left.
    pub(super) fn inherit(&mut self, loaded: &LoadedJob) {
        self.run = OpenRun::inherit(&self.guards.backend.latest().state, loaded);
        self.stored.clone_from(&self.run);
    }

    /// When the next scheduled tick is due, apart from any delay.
    pub(super) async fn read(&mut self, loaded: &LoadedJob) -> Due {
        let due = self.try_read(loaded).await;
        self.save(loaded).await;
        due.unwrap_or(Due::Recheck {
            at: self.boot() + RETRY_DELAY,
            run: None,
        })
    }

    async fn try_read(&mut self, loaded: &LoadedJob) -> Option<Due> {
        self.slot = None;
        if self.run.is_some() {
            let now = self.read_clock().await?;
            self.review_run(loaded, now);
        }
        match &loaded.timetable {
            _ if self.run.is_some() => Some(Due::At(self.boot())),
            Timetable::Every(_) => self.read_interval(loaded).await.map(Due::At),
            Timetable::Cron(cron) => self.read_cron(loaded, cron).await,
            Timetable::OnDemand => Some(Due::Never),
        }
    }

    /// Drops the open run unless it is still to be continued, and keeps its delay for the version
    /// that caused it.
    fn review_run(&mut self, loaded: &LoadedJob, now: UnixMillis) {
        let (name, state) = (loaded.name(), &self.guards.backend.latest().state);
        // A leader of an earlier release completes a run without removing its record.
        let is_owed = |run: &OpenRun| match (&loaded.timetable, run.cron_time()) {
            (_, Some(time)) if run.is_tracked(loaded) => Some(time) > cron::noted(state, name, now),
            (Timetable::Cron(cron), Some(time)) => {
                Some(time) > cron::done(state, loaded, cron, now)
            }
            _ => {
                let last = last_run::read_any(state, name).map(|(time, _)| time);
                run.is_read || run.last_started() > last.filter(|time| *time <= now)
            }
        };
        let is_abandoned = (self.run.as_ref()).is_some_and(|run| !run.belongs_to(state, loaded));
        if let Some(run) = self.run.take_if(|_| is_abandoned && loaded.is_idempotent()) {
            self.unsaved.extend(run.unsettle(state, name, false, now));
        }
        self.run.take_if(|run| !(run.has_begun() && is_owed(run)));
        self.catch_up = CatchUp::of(loaded, state, now);
        self.verdict = None;
        if let Some(run) = &mut self.run {
            let began = run.last_started().or(run.cron_time());
            run.may_have_committed |=
                began.is_some_and(|time| self.catch_up.may_have_committed(time));
            if began.is_some_and(|time| self.catch_up.is_in_doubt(time)) {
                self.verdict = Some(Ending::Unrecorded);
            } else if is_abandoned {
                self.verdict = Some(Ending::Abandoned);
            }
        }
        let is_unchanged = |run: &&OpenRun| {
            (run.last_tick.as_ref())
                .is_some_and(|tick| last_run::is_version(state, loaded, &tick.version))
        };
        let delay = self
            .run
            .as_ref()
            .filter(is_unchanged)
            .and_then(|run| run.delay);
        self.retry_at = delay.map(|delay| self.boot() + delay.left(now));
        self.is_mid_attempt = false;
    }

    async fn read_cron(&mut self, loaded: &LoadedJob, cron: &Cron) -> Option<Due> {
        let backend = &self.guards.backend;
        let id = cluster_id::assign(&backend.latest(), &backend.clock);
        self.guards.write_own_keys(Vec::from_iter(id)).await.ok()?;
        let now = self.read_clock().await?;
        let (boot, state) = (self.reading.1, &self.guards.backend.latest().state);
        self.done.take_if(|done| {
            cron::has_changed(state, loaded) || !last_run::is_plausible(*done, now)
        });
        self.catch_up = CatchUp::of(loaded, state, now);
        let known = cron::done(state, loaded, cron, now).max(self.done);
        let earlier = self.due_before_disable(loaded, cron, known, now);
        self.disabled_at = earlier.map(|(_, end)| end);
        let known = earlier.map(|(start, _)| start).or(known);
        let done = *self.done.insert(known.unwrap_or(now));
        let new_schedule = cron::begin(state, loaded);
        // Without a starting point, the next leader could not detect a missed first run.
        if known.is_none() || new_schedule.is_some() {
            self.unsaved.extend(cron::note(loaded.name(), cron, done));
            self.unsaved.extend(new_schedule);
        }
        let Some(next) = cron::next(cron, done, now) else {
            return Some(Due::Never);
        };
        self.slot = next.slot;
        Some(match next.slot {
            Some(_) => Due::At(boot + next.wait),
            None => Due::Recheck {
                at: boot + next.wait,
                run: Some(boot + next.left),
            },
        })
    }

    /// The period before a disable whose cron times come next, if it is not made up by a run after
    /// `done`.
    fn due_before_disable(
        &self,
        loaded: &LoadedJob,
        cron: &Cron,
        done: Option<UnixMillis>,
        now: UnixMillis,
    ) -> Option<(UnixMillis, UnixMillis)> {
        let is_per_period = self.catch_up.is_per_period;
        let is_due = done
            .and_then(|done| cron.after(done))
            .is_some_and(|time| time <= now);
        if !self.is_saved() || (!is_per_period && (is_due || loaded.is_idempotent())) {
            return None;
        }
        let periods =
            cron::due_before_disable(&self.guards.backend.latest().state, loaded, cron, now);
        let next = if is_per_period {
            periods.last()
        } else {
            periods.first()
        };
        next.copied()
    }

    /// Opens a run for the cron times that have come by `at`, unless one has begun.
    pub(super) fn open_due_run(&mut self, loaded: &LoadedJob, at: BootInstant) {
        let now = self.time_at(at);
        let (Timetable::Cron(cron), Some(slot)) = (&loaded.timetable, self.slot) else {
            return;
        };
        if slot > now || self.run.as_ref().is_some_and(OpenRun::has_begun) {
            return;
        }
        let open = self.run.as_ref().and_then(OpenRun::cron_time);
        let until = self.disabled_at.map_or(now, |end| end.min(now));
        let (time, verdict) = self.catch_up.next(cron, (open.unwrap_or(slot), until), now);
        self.verdict = verdict;
        if open == Some(time) {
            return;
        }
        let backend = &self.guards.backend;
        let state = &backend.latest().state;
        let identity = match cluster_id::read(state) {
            Some(cluster) => RunIdentity::of_cron_time(cluster, loaded.name(), time),
            None => RunIdentity {
                scheduled_at: Some(time.0),
                ..RunIdentity::random(&backend.clock)
            },
        };
        let run = self.run.insert(OpenRun::new(identity, state, loaded));
        run.may_have_committed = self.catch_up.may_have_committed(time);
        self.slot = cron.after(time);
    }

    /// Saves what the next version needs, once this one has had its last tick.
    pub(super) async fn close(&mut self, loaded: &LoadedJob) {
        let recorded = last_run::read_any(&self.guards.backend.latest().state, loaded.name())
            .map(|(time, _)| time.0);
        if let Some(tick) = &self.latest
            && !loaded.is_idempotent()
            && recorded < Some(tick.started)
            && self.guards.authority().is_ok()
        {
            self.unsaved.extend([tick.record(loaded.name())]);
        }
        self.save(loaded).await;
    }

    pub(super) fn is_saved(&self) -> bool {
        self.unsaved.is_empty()
    }

    /// Brings the records in the log up to date. Returns whether they are.
    pub(super) async fn save(&mut self, loaded: &LoadedJob) -> bool {
        let plugin = loaded.name();
        let is_needed =
            |run: &&OpenRun| run.is_tracked(loaded) || run.attempt.is_some() || run.delay.is_some();
        let needed = self.run.as_ref().filter(is_needed);
        match (needed, &self.stored) {
            (Some(run), Some(stored)) if !run.differs_from(stored) => {}
            (Some(run), _) => self.unsaved.extend([run.write(plugin)]),
            (None, Some(_)) => self.unsaved.extend(open_run::forget(plugin)),
            (None, None) => {}
        }
        self.stored = needed.cloned();
        if let Err(BackendError::Unavailable(reason)) = self.unsaved.save(&self.guards).await {
            tracing::warn!(plugin, %reason, "failed to record a run; the next leader may repeat it");
        }
        self.is_saved()
    }

    async fn read_clock(&mut self) -> Option<UnixMillis> {
        let now = database_time(&self.guards).await?;
        self.reading = (now, self.boot());
        Some(now)
    }

    /// The database's time, as estimated from the last reading.
    pub(super) fn time_at(&self, at: BootInstant) -> UnixMillis {
        later(self.reading.0, at.since(self.reading.1))
    }

    fn boot(&self) -> BootInstant {
        self.guards.boot()
    }
}

/// The time that schedules follow; `None` if the database is unavailable.
pub(super) async fn database_time(guards: &Guards<Live>) -> Option<UnixMillis> {
    let time = guards.backend.time().await.ok()?;
    Some(without_jump(guards, time.now))
}

/// Corrects a database time for a clock jump that has not been accepted.
fn without_jump(guards: &Guards<Live>, time: UnixMillis) -> UnixMillis {
    let jump = guards.backend.clock_guard.jump();
    UnixMillis(time.0.saturating_sub(jump.map_or(0, |jump| jump.by_ms)))
}

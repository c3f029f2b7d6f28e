//! Connects a plugin's timetable with the runs that leaders have recorded.

use std::time::Duration;

use aedile_clock::UnixMillis;

use super::policy::Due;
use super::probation::{self, Verdict};
use super::{TickResult, cron, last_run};
use crate::backend::{Backend as _, Live};
use crate::guard::Guards;
use crate::model::elapsed;
use crate::model::schedule::Interval;
use crate::model::timetable::{Cron, Timetable};
use crate::source::LoadedPlugin;

/// Delay before retrying a failed read of the database clock.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reads and extends the record of one plugin's scheduled runs.
#[derive(Debug, Default)]
pub(super) struct RecordedSchedule {
    /// The time up to which cron runs are complete, in case its record could not be written.
    done: Option<UnixMillis>,
    /// The cron time that is due next.
    slot: Option<UnixMillis>,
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
    /// When the next run is due.
    pub(super) async fn read(&mut self, guards: &Guards<Live>, loaded: &LoadedPlugin) -> Due {
        let due = match &loaded.timetable {
            Timetable::Every(period) => read_interval(guards, loaded, period).await,
            Timetable::Cron(cron) => self.read_cron(guards, loaded, cron).await,
            Timetable::OnDemand => Some(Due::Never),
        };
        let now = guards.backend.clock.boot();
        due.unwrap_or(Due::Recheck {
            at: now + RETRY_DELAY,
            run: None,
        })
    }

    async fn read_cron(
        &mut self,
        guards: &Guards<Live>,
        loaded: &LoadedPlugin,
        cron: &Cron,
    ) -> Option<Due> {
        let now = database_time(guards).await?;
        let boot = guards.backend.clock.boot();
        let view = guards.backend.latest();
        self.done
            .take_if(|_| cron::has_changed(&view.state, loaded));
        let recorded = cron::done(&view.state, loaded, now);
        self.done = recorded.max(self.done.filter(|done| last_run::is_plausible(*done, now)));
        if self.done.is_none() {
            // Without a starting point, the next leader could not detect a missed first run.
            cron::note(guards, loaded.name(), now).await;
        }
        let done = *self.done.get_or_insert(now);
        cron::begin(guards, loaded, done).await;
        let Some(next) = cron::next(cron, done, now) else {
            return Some(Due::Never);
        };
        if next.slot.is_none() {
            return Some(Due::Recheck {
                at: boot + next.wait,
                run: Some(boot + next.left),
            });
        }
        self.slot = next.slot;
        Some(Due::At(boot + next.wait))
    }

    /// Records a complete run for the next leader. `ticked` is its last live tick.
    pub(super) async fn complete(
        &mut self,
        guards: &Guards<Live>,
        loaded: &LoadedPlugin,
        ticked: Option<&TickResult>,
    ) {
        let started = ticked.and_then(|ticked| Some(without_jump(guards, ticked.now?)));
        match &loaded.timetable {
            Timetable::Every(period) => {
                if let Some((ticked, started)) = ticked.zip(started)
                    && last_run::is_worth_recording(period.interval, ticked)
                {
                    last_run::record(guards, loaded, started).await;
                }
            }
            Timetable::Cron(_) => {
                if let Some(done) = started.max(self.slot) {
                    self.done = Some(done);
                    cron::note(guards, loaded.name(), done).await;
                }
            }
            Timetable::OnDemand => {}
        }
    }
}

async fn read_interval(
    guards: &Guards<Live>,
    loaded: &LoadedPlugin,
    period: &Interval,
) -> Option<Due> {
    let mut wait = Duration::ZERO;
    let last = last_run::read(&guards.backend.latest().state, loaded);
    if let Some(last) = last {
        // The previous leader may have stopped between its two writes.
        probation::mark_healthy(guards, loaded, Verdict::Idle).await;
        let now = database_time(guards).await?;
        if last_run::is_plausible(last, now) {
            wait = period.wait(elapsed(last.0, now.0), &guards.entropy);
        }
    }
    Some(Due::At(guards.backend.clock.boot() + wait))
}

/// The time that schedules follow; `None` if the database is unavailable.
async fn database_time(guards: &Guards<Live>) -> Option<UnixMillis> {
    let time = guards.backend.time().await.ok()?;
    Some(without_jump(guards, time.now))
}

/// Corrects a database time for a clock jump that has not been accepted.
fn without_jump(guards: &Guards<Live>, time: UnixMillis) -> UnixMillis {
    let jump = guards.backend.clock_guard.jump();
    UnixMillis(time.0.saturating_sub(jump.map_or(0, |jump| jump.by_ms)))
}

//! Finds the next run on an interval.

use aedile_clock::{BootInstant, UnixMillis};
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::{cluster_id, elapsed};
use aedile_control::{is_healthy, last_run_time, revision};
use aedile_guard::backend::Backend as _;
use aedile_state::State;

use super::RecordedSchedule;
use crate::scheduler::catch_up::CatchUp;
use crate::scheduler::last_run;
use crate::scheduler::open_run::{OpenRun, later};
use crate::scheduler::policy::attempts::Ending;
use crate::scheduler::probation::{self, ProbationVerdict};
use crate::source::LoadedJob;

impl RecordedSchedule {
    /// The end of the interval since the last run, or now if there is none.
    pub(super) async fn read_interval(&mut self, loaded: &LoadedJob) -> Option<BootInstant> {
        if last_run::read(&self.guards.backend.latest().state, loaded).is_some() {
            self.complete_probation(loaded).await;
        }
        let last = self.interval_start(loaded);
        if last.is_none() && loaded.is_idempotent() {
            return Some(self.boot());
        }
        let now = self.read_clock().await?;
        self.open_lost_run(loaded, last, now);
        let rests_since = last.filter(|_| self.run.is_none());
        let end = rests_since.and_then(|last| self.interval_end(loaded, last, now));
        Some(end.unwrap_or(self.boot()))
    }

    /// Opens the run after `last` if it may have happened before the metadata lost records. It is given
    /// up unless its id prevents a repeat.
    fn open_lost_run(&mut self, loaded: &LoadedJob, last: Option<UnixMillis>, now: UnixMillis) {
        let state = &self.guards.backend.latest().state;
        self.catch_up = CatchUp::of(loaded, state, now);
        let due = match last.zip(loaded.timetable.interval()) {
            Some((last, interval)) => Some(later(last, interval)),
            None => deploy_time(state, loaded),
        };
        let Some(due) = due.filter(|due| self.catch_up.may_have_committed(*due)) else {
            return;
        };
        let mut run = OpenRun::new(self.next_identity(loaded), state, loaded);
        run.may_have_committed = true;
        if self.catch_up.is_in_doubt(due) {
            run.identity.scheduled_at = Some(due.0);
            self.verdict = Some(Ending::Unrecorded);
        }
        self.run = Some(run);
    }

    /// The identity of the next run on an interval. A run that is replayed after a restore gets its
    /// old id, so that its key prevents a repeat.
    pub(super) fn next_identity(&self, loaded: &LoadedJob) -> RunIdentity {
        let backend = &self.guards.backend;
        let Some(anchor) = self.replay_anchor(loaded) else {
            return RunIdentity::random(&backend.clock);
        };
        let state = &backend.latest().state;
        let cluster = cluster_id::read(state).unwrap_or_default();
        RunIdentity::of_interval_after(cluster, loaded.name(), anchor)
    }

    /// The time of the last run, or else of the deploy. `None` if a repeat is harmless, or if a run
    /// can end without a record, because the next one would then share its id.
    fn replay_anchor(&self, loaded: &LoadedJob) -> Option<UnixMillis> {
        let is_recorded = last_run::is_always_recorded(loaded.timetable.interval()?)
            || loaded.settings.run_limits.can_end_run();
        if loaded.is_idempotent() || !is_recorded {
            return None;
        }
        let state = &self.guards.backend.latest().state;
        let recorded = last_run::read_any(state, loaded.name()).map(|(time, _)| time);
        let own = self.latest.as_ref().map(|tick| UnixMillis(tick.started));
        recorded.max(own).or_else(|| deploy_time(state, loaded))
    }

    /// The start of the last run that counts. For an idempotent plugin, only this version's does.
    fn interval_start(&self, loaded: &LoadedJob) -> Option<UnixMillis> {
        let state = &self.guards.backend.latest().state;
        if loaded.is_idempotent() {
            return last_run::read(state, loaded);
        }
        let own = self.latest.as_ref().map(|tick| tick.started);
        last_run_time(state, loaded.name()).max(own).map(UnixMillis)
    }

    /// The leader that recorded a run of this version may have stopped before it marked it as
    /// healthy. But that run may have failed, at one of its limits or in all of its items.
    async fn complete_probation(&self, loaded: &LoadedJob) {
        let has_succeeded = (loaded.revision).is_none_or(|number| {
            is_healthy(&self.guards.backend.latest().state, loaded.name(), number)
        });
        if !loaded.settings.run_limits.can_end_run()
            && (has_succeeded || self.health.has_no_failure().await)
        {
            probation::mark_healthy(&self.guards, loaded, ProbationVerdict::Idle).await;
        }
    }

    /// When the interval ends by the database clock as it is now, if all its runs are recorded.
    pub(in crate::scheduler) async fn recorded_interval_end(
        &mut self,
        loaded: &LoadedJob,
    ) -> Option<BootInstant> {
        let is_recorded =
            last_run::is_always_recorded(loaded.timetable.interval()?) && self.is_saved();
        let last = self.interval_start(loaded).filter(|_| is_recorded)?;
        let now = self.read_clock().await?;
        self.interval_end(loaded, last, now)
    }

    pub(super) fn interval_end(
        &self,
        loaded: &LoadedJob,
        last: UnixMillis,
        now: UnixMillis,
    ) -> Option<BootInstant> {
        let wait = loaded
            .timetable
            .wait(elapsed(last.0, now.0), &self.guards.entropy)?;
        if !last_run::is_plausible(last, now) {
            return None;
        }
        Some(self.boot() + wait)
    }
}

/// `None` for a plugin from a file.
fn deploy_time(state: &State, loaded: &LoadedJob) -> Option<UnixMillis> {
    let deployed = revision(state, loaded.name(), loaded.revision?)?.ok()?;
    Some(UnixMillis(deployed.record.at_ms))
}

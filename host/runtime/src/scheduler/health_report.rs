//! Turns one job's ticks and schedule into the events that decide its health.

use std::sync::Arc;

use aedile_clock::{BootInstant, SharedClock, UnixMillis};
use aedile_control::model::elapsed;
use aedile_control::model::timetable::Timetable;
use aedile_control::model::totals::Totals;
use aedile_control::model::wait::Wait;
use aedile_control::status::job_health::ALERT_DELAY;
use aedile_control::status::job_health::facts::{AfterTick, Event, Tick};
use aedile_control::{Attempt, Items, RunOutcome, RunResult, RunTrigger};

use super::status::{Settlement, TickStatus};
use super::{Leader, TickResult};
use crate::source::LoadedJob;
use crate::tasks::health::LedJob;

/// Reports on one job during one term.
#[derive(Clone, Debug)]
pub(super) struct HealthReporter {
    job: Arc<LedJob>,
    node: String,
    clock: SharedClock,
}

impl HealthReporter {
    pub(super) fn new(leader: &Leader, plugin: &str) -> Self {
        let backend = &leader.tasks.guards.backend;
        Self {
            job: Arc::new(leader.job_health.lead(plugin, backend.authority.clone())),
            node: leader.identity.node.clone(),
            clock: backend.clock.clone(),
        }
    }

    /// Reports where the version that is about to run comes from.
    pub(super) fn loaded(&self, loaded: &LoadedJob) {
        let file = loaded.origin.module_file().map(str::to_owned);
        self.job.note(Event::Loaded(file));
    }

    /// Reports when the next scheduled attempt is due.
    pub(super) fn planned(&self, due: Option<BootInstant>) {
        let due = due.map(|due| {
            let wait = i64::try_from(due.since(self.clock.boot()).as_millis()).unwrap_or(i64::MAX);
            // The estimate of a cron time can be a few milliseconds early.
            self.job
                .cache
                .now()
                .saturating_add(wait)
                .saturating_add(500)
                / 1000
                * 1000
        });
        self.job.note(Event::Planned(due));
    }

    /// Awaits a tick that [counts].
    pub(super) async fn during<T>(&self, tick: impl Future<Output = T>) -> T {
        self.job.while_ticking(tick).await
    }

    /// Reports what a due run waits for, if anything.
    pub(super) fn waiting(&self, wait: Option<&Wait>) {
        self.job
            .note(Event::Waiting(wait.map(|wait| wait.text.clone())));
    }

    /// Reports that no run is due, so that none waits or is paused.
    pub(super) fn idle(&self) {
        self.job.note(Event::Idle);
    }

    /// Reports the end of a tick that [counts], after which its run has these totals.
    pub(super) async fn ticked(&self, loaded: &LoadedJob, ticked: &TickResult, totals: Totals) {
        if !ticked.is_inconclusive() {
            self.attempted(loaded, ticked, totals).await;
        }
        match &ticked.end.wait {
            Some(pause) if pause.is_pause() => {
                self.job.note(Event::Paused(Some(pause.text.clone())));
            }
            Some(wait) => self.waiting(Some(wait)),
            None => {}
        }
    }

    async fn attempted(&self, loaded: &LoadedJob, ticked: &TickResult, totals: Totals) {
        let status = ticked.status();
        let outcome = match status {
            TickStatus::Paused(_) => RunOutcome::More,
            _ => ticked.end.outcome,
        };
        let ends_run = match ticked.context.trigger {
            Some(RunTrigger::Schedule) => status == TickStatus::Finished,
            _ => matches!(status.settlement(), Settlement::Complete | Settlement::Fail),
        };
        let took_ms = u64::try_from(ticked.took.as_millis()).unwrap_or(u64::MAX);
        let started = self.job.cache.now().saturating_sub_unsigned(took_ms);
        let result = RunResult::of_outcome(outcome.as_str(), started, took_ms);
        let Some(result) = result.filter(|_| status != TickStatus::Interrupted) else {
            return;
        };
        let was_failing = self.job.is_failing();
        if !ends_run && proves_nothing(ticked, was_failing) {
            self.job.note(Event::Paused(None));
            return;
        }
        let after_tick = if ends_run {
            self.after_run(loaded)
        } else {
            AfterTick::SameRun
        };
        self.job.note(Event::Ticked(Tick {
            attempt: self.attempt(loaded, result, ticked.end.text.clone()),
            run: ticked.context.run.as_ref().map(|run| run.id.clone()),
            items: ticked.items(),
            after_tick,
            is_setback: outcome == RunOutcome::Reject && totals.has_work(),
        }));
        if ends_run && ticked.context.trigger == Some(RunTrigger::Request) {
            self.job.save_soon();
        }
        // Once the log has the run's end, no successor of a crashed leader would learn its result.
        if after_tick == AfterTick::Nothing && self.job.is_failing() != was_failing {
            self.flush().await;
        }
    }

    /// Reports a run that has reached one of its limits. Call it before the log records that.
    pub(super) async fn given_up(
        &self,
        loaded: &LoadedJob,
        run: Option<&str>,
        outcome: RunOutcome,
        reason: String,
    ) {
        let result = RunResult {
            started: self.job.cache.now(),
            outcome: outcome.to_string(),
            ..RunResult::default()
        };
        let attempt = self.attempt(loaded, result, reason);
        let run = run.map(str::to_owned);
        self.job.note(Event::Ticked(Tick {
            attempt,
            run,
            items: Items::default(),
            after_tick: AfterTick::Nothing,
            is_setback: false,
        }));
        self.flush().await;
    }

    /// Whether the job's latest attempt, under any leader, is known not to have failed.
    pub(super) async fn has_no_failure(&self) -> bool {
        self.job.cache.refresh().await && !self.job.is_failing()
    }

    /// The error of this run's latest attempt, under any leader.
    pub(super) fn last_error(&self, run: Option<&str>) -> Option<String> {
        self.job.facts()?.error_of(run?).map(str::to_owned)
    }

    pub(super) async fn flush(&self) {
        self.job.cache.flush().await;
    }

    fn attempt(&self, loaded: &LoadedJob, result: RunResult, summary: String) -> Attempt {
        Attempt {
            result,
            summary,
            node: self.node.clone(),
            revision: loaded.revision,
        }
    }

    fn after_run(&self, loaded: &LoadedJob) -> AfterTick {
        let now = self.job.cache.now();
        let wait = match &loaded.timetable {
            Timetable::Cron(cron) => cron.after(UnixMillis(now)).map(|next| elapsed(now, next.0)),
            other => other.interval(),
        };
        match wait {
            Some(wait) if wait <= ALERT_DELAY => AfterTick::AnotherRunSoon,
            _ => AfterTick::Nothing,
        }
    }
}

/// Whether a tick that continues its run leaves the job's state as it is. A run that will fail may need
/// many ticks to find that out, so moving on is no success, and only an item ends a failure.
fn proves_nothing(ticked: &TickResult, is_failing: bool) -> bool {
    matches!(ticked.status(), TickStatus::More(_))
        && ticked.items() == Items::default()
        && (is_failing || !ticked.may_have_changed_data())
}

/// Whether a run affects the job's health. What becomes of an input says nothing about a schedule.
pub(super) fn counts(loaded: &LoadedJob, has_input: bool) -> bool {
    !has_input || matches!(loaded.timetable, Timetable::OnDemand)
}

//! The task that ticks one plugin for the length of a term.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, UnixMillis, watch};
use aedile_engine::Control;
use tokio_util::sync::CancellationToken;

use super::canary::{self, Step};
use super::probation::{self, RevisionWriter, Verdict};
use super::requests::Requests;
use super::term::GRACE;
use super::{RunRecorder, TermContext, TickResult, cron, tick};
use crate::backend::Backend as _;
use crate::control::stop_file::StopList;
use crate::model::timetable::{Cron, Timetable};
use crate::source::{LoadedPlugin, PluginSet};

/// Delay before retrying a failed read of the database clock.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// When the next tick is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    /// At this instant.
    At(BootInstant),
    /// At this instant, for this cron time.
    Slot(BootInstant, UnixMillis),
    /// Later: recompute the cron wait at this instant.
    Recheck(BootInstant),
    /// Only on request.
    OnRequest,
}

impl Due {
    fn time(self) -> Option<BootInstant> {
        match self {
            Self::At(time) | Self::Slot(time, _) | Self::Recheck(time) => Some(time),
            Self::OnRequest => None,
        }
    }
}

/// The scheduling state of one plugin.
struct PluginTask {
    term: Arc<TermContext>,
    name: String,
    runs: RunRecorder,
    requests: Requests,
    /// The time up to which cron runs are complete.
    done: Option<UnixMillis>,
    due: Due,
}

/// Ticks one plugin until it must stop. A new version is swapped in between ticks, and
/// ticks at once if its schedule is an interval.
pub(super) async fn run_plugin(
    term: Arc<TermContext>,
    name: String,
    mut set: watch::Receiver<Arc<PluginSet>>,
    stop: CancellationToken,
) {
    let log = term.guards.backend.log.clone();
    let mut views = log.views();
    let mut stops = term.stops.clone();
    let mut current: Option<Arc<LoadedPlugin>> = None;
    let mut task = PluginTask {
        runs: RunRecorder::new(
            log,
            term.clock.clone(),
            term.identity.clone(),
            term.health.clone(),
        ),
        due: Due::OnRequest,
        done: None,
        requests: Requests::default(),
        term: term.clone(),
        name: name.clone(),
    };
    loop {
        let Some(loaded) = set.borrow_and_update().plugins.get(&name).cloned() else {
            return;
        };
        if loaded.settings.lease != term.lease {
            // The plugin has moved to another lease.
            return;
        }
        if !loaded.settings.enabled {
            // Disabled, and the term has not cancelled this task yet.
            return;
        }
        let same = current
            .as_ref()
            .is_some_and(|now| Arc::ptr_eq(now, &loaded));
        if !same {
            if current.is_some() {
                // Reset the health record before the new version's first tick.
                let now = set.borrow().clone();
                term.health.install(&now);
            }
            task.begin(&loaded).await;
            current = Some(loaded.clone());
        }
        let stopped = stops.borrow_and_update().stops(&name);
        let asked = if stopped {
            Vec::new()
        } else {
            let state = views.borrow_and_update().state.clone();
            task.requests.waiting(&state, &name)
        };
        if asked.is_empty() {
            let due = async {
                match task.due.time() {
                    Some(time) if !stopped => term.clock.sleep_until(time).await,
                    _ => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = term.guards.backend.authority.ended() => return,
                changed = set.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                changed = stops.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
                () = due => {}
                // Under load a new view is always ready, so views are polled last.
                changed = views.changed(), if !stopped => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
        }
        if stop.is_cancelled() || !term.guards.backend.authority.holds() {
            return;
        }
        if asked.is_empty() && matches!(task.due, Due::Recheck(_)) {
            task.recheck_cron(&loaded).await;
            continue;
        }
        let was_due = task.is_due();
        if let Some(canary) = &loaded.canary {
            task.canary_tick(&loaded, canary, &stop).await;
            if loaded.canary_only {
                task.requests.answer(&term.guards, &name, asked).await;
                let entropy = &term.guards.entropy;
                let wait = loaded.timetable.wait(Duration::ZERO, entropy);
                task.schedule_next(&loaded, wait, None, was_due).await;
                continue;
            }
        }
        term.health.began(&loaded);
        let (mut ticked, halted) = task.tick(&loaded, &stop, &mut stops).await;
        ticked.asked = asked.iter().map(|(_, who)| who.clone()).collect();
        let took_us = ticked.took.as_micros() as u64;
        tracing::debug!(
            plugin = name,
            outcome = ticked.end.outcome,
            took_us,
            "tick finished"
        );
        let wait = term.health.ended(&loaded, &ticked, &term.guards.entropy);
        task.runs.note(&loaded, &ticked).await;
        if ticked.end.lost && !halted {
            return;
        }
        if !asked.is_empty() {
            task.requests.answer(&term.guards, &name, asked).await;
        }
        task.judge(&loaded, &ticked).await;
        task.schedule_next(&loaded, wait, Some(&ticked), was_due)
            .await;
    }
}

impl PluginTask {
    fn is_due(&self) -> bool {
        let now = self.term.clock.boot();
        self.due.time().is_some_and(|time| time <= now)
    }

    /// Schedules the first tick of a version.
    async fn begin(&mut self, loaded: &LoadedPlugin) {
        let now = self.term.clock.boot();
        let backoff_end = self.term.health.not_before(&self.name);
        match &loaded.timetable {
            Timetable::Every(_) => self.due = Due::At(backoff_end.unwrap_or(now)),
            Timetable::OnDemand => {
                self.due = Due::OnRequest;
                self.term.health.due_in(&self.name, None);
            }
            Timetable::Cron(_) => {
                let state = self.term.guards.backend.log.view().state.clone();
                self.done = cron::done(&state, &self.name, loaded.revision).max(self.done);
                self.recheck_cron(loaded).await;
                if let (Some(backoff_end), Due::Slot(at, slot)) = (backoff_end, self.due) {
                    self.due = Due::Slot(backoff_end.max(at), slot);
                }
            }
        }
    }

    /// Recomputes the next cron time from the database clock.
    async fn recheck_cron(&mut self, loaded: &LoadedPlugin) {
        let Timetable::Cron(cron) = &loaded.timetable else {
            return;
        };
        let boot = self.term.clock.boot();
        let Ok(now) = self.term.guards.backend.now().await else {
            self.due = Due::Recheck(boot + RETRY_DELAY);
            return;
        };
        self.plan_slot(cron, now);
    }

    fn plan_slot(&mut self, cron: &Cron, now: UnixMillis) {
        let boot = self.term.clock.boot();
        let done = *self.done.get_or_insert(now);
        let next = cron::next(cron, done, now);
        self.due = match next {
            None => Due::OnRequest,
            Some(next) => match next.slot {
                Some(slot) => Due::Slot(boot + next.wait, slot),
                None => Due::Recheck(boot + next.wait),
            },
        };
        self.term
            .health
            .due_in(&self.name, next.map(|next| next.left));
    }

    /// Schedules the next tick. `was_due` is false if the last one ran only on request.
    async fn schedule_next(
        &mut self,
        loaded: &LoadedPlugin,
        wait: Option<Duration>,
        ticked: Option<&TickResult>,
        was_due: bool,
    ) {
        let boot = self.term.clock.boot();
        if !matches!(loaded.timetable, Timetable::Cron(_)) {
            self.due = match wait {
                Some(wait) => Due::At(boot + wait),
                None => Due::OnRequest,
            };
            return;
        }
        let ended =
            ticked.is_none_or(|ticked| ticked.end.failure.is_none() && !ticked.should_continue());
        match (self.due, wait) {
            // Continue or retry the run without waiting for the next cron time.
            (Due::Slot(_, slot), Some(wait)) if !ended && was_due => {
                self.due = Due::Slot(boot + wait, slot);
                return;
            }
            (Due::Slot(_, slot), _) if ended && was_due => {
                let done = ticked
                    .and_then(|ticked| ticked.now)
                    .map_or(slot, |now| now.max(slot));
                self.done = Some(done);
                cron::note(&self.term.guards, &self.name, done).await;
            }
            // A requested tick does not affect the cron schedule.
            _ => {}
        }
        self.recheck_cron(loaded).await;
    }

    /// Runs one tick. If the stop file lists the plugin meanwhile, the tick is asked to end
    /// and then interrupted. Also returns whether it was interrupted.
    async fn tick(
        &self,
        loaded: &LoadedPlugin,
        stop: &CancellationToken,
        stops: &mut watch::Receiver<Arc<StopList>>,
    ) -> (TickResult, bool) {
        let term = &self.term;
        let soft = stop.child_token();
        let halt = CancellationToken::new();
        let control = term.control(&soft, &halt);
        let ticking = tick(&term.guards, loaded, &term.identity, control);
        tokio::pin!(ticking);
        let ticked = tokio::select! {
            biased;
            ticked = &mut ticking => ticked,
            () = stop_listed(stops, &self.name) => {
                soft.cancel();
                match term.clock.timeout(GRACE, &mut ticking).await {
                    Ok(ticked) => ticked,
                    Err(_) => {
                        halt.cancel();
                        ticking.await
                    }
                }
            }
        };
        (ticked, halt.is_cancelled())
    }

    /// Runs a canary tick, then promotes or rolls back the canary if that decides it.
    async fn canary_tick(
        &self,
        loaded: &LoadedPlugin,
        canary: &crate::source::Canary,
        stop: &CancellationToken,
    ) {
        let term = &self.term;
        let halt = CancellationToken::new();
        let control = || term.control(stop, &halt);
        let step = canary::step(
            &term.guards,
            loaded,
            canary,
            &term.identity,
            control,
            &term.health,
        )
        .await;
        let revision_writer = self.revision_writer();
        match step {
            Step::Inconclusive | Step::Continue { difference: None } => {}
            Step::Continue {
                difference: Some(difference),
            } => self.runs.canary(canary, "canary", difference).await,
            Step::Passed { summary, .. } => {
                self.runs.canary(canary, "promoted", summary.clone()).await;
                revision_writer.promote(canary.revision, &summary).await;
            }
            Step::Failed(error) => {
                self.runs
                    .canary(canary, "canary-failed", error.clone())
                    .await;
                let why = format!("canary failed: {error}");
                revision_writer.roll_back(canary.revision, &why).await;
            }
        }
    }

    /// Marks a new revision as healthy, or rolls it back, based on its first ticks.
    async fn judge(&self, loaded: &LoadedPlugin, ticked: &TickResult) {
        let Some(revision) = loaded.revision else {
            return;
        };
        let term = &self.term;
        match term.health.judge(loaded, ticked, term.roll_back_after) {
            Verdict::Undecided => {}
            Verdict::Healthy => probation::mark_healthy(&term.guards, &self.name, revision).await,
            Verdict::Failed(error) => {
                let state = term.guards.backend.log.view().state.clone();
                if !probation::is_healthy(&state, &self.name, revision) {
                    self.revision_writer().roll_back(revision, &error).await;
                }
            }
        }
    }

    fn revision_writer(&self) -> RevisionWriter<'_> {
        RevisionWriter {
            log: &self.term.guards.backend.log,
            node: &self.term.identity.node,
            name: &self.name,
            builtin: self.term.builtins.get(&self.name).map(Vec::as_slice),
        }
    }
}

/// Completes when the stop file lists the plugin.
async fn stop_listed(stops: &mut watch::Receiver<Arc<StopList>>, name: &str) {
    if stops.wait_for(|stops| stops.stops(name)).await.is_err() {
        std::future::pending::<()>().await;
    }
}

impl TermContext {
    /// The stop signal and authority check for a tick.
    fn control(&self, stop: &CancellationToken, halt: &CancellationToken) -> Control {
        let authority = self.guards.backend.authority.clone();
        let (hard, halt) = (self.hard.clone(), halt.clone());
        Control {
            authority: Arc::new(move || {
                !hard.is_cancelled() && !halt.is_cancelled() && authority.holds()
            }),
            stop: stop.clone(),
        }
    }
}

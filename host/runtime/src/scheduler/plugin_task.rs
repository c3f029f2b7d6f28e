//! The task that ticks one plugin for the length of a term.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, UnixMillis, watch};
use aedile_engine::{Control, Grant};
use tokio_util::sync::CancellationToken;

use super::activity::RunTracker;
use super::canary::{self, Step};
use super::probation::{self, RevisionWriter, Verdict};
use super::requests::{Admission, QueueOwner, Requests};
use super::term::GRACE;
use super::tick::tick_with;
use super::{RunRecorder, TermContext, TickResult, cron, last_run};
use crate::backend::Backend as _;
use crate::control::health::has_passed_probation;
use crate::control::rollback::is_withdrawn;
use crate::control::stop_file::StopList;
use crate::model::elapsed;
use crate::model::schedule::{Failure, Interval};
use crate::model::timetable::{Cron, Timetable};
use crate::model::watchdog::{STALL_LIMIT, Watched};
use crate::source::{LoadedPlugin, PluginSet};

/// Delay before retrying a failed read of the database clock or a canary tick.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Longest delay before retrying a canary tick.
const MAX_CANARY_DELAY: Duration = Duration::from_secs(60);
/// Longest backoff of a revision that further failures would roll back.
const PROBATION_BACKOFF: Duration = Duration::from_secs(2);

/// When the next tick is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    /// At this instant.
    At(BootInstant),
    /// At this instant, for this cron time.
    Slot(BootInstant, UnixMillis),
    /// Later: recompute the wait at this instant.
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
    tracker: RunTracker,
    /// Whether the dialect was unconfirmed in the last view.
    awaits_dialect: bool,
    requests: Requests,
    /// The time up to which cron runs are complete.
    done: Option<UnixMillis>,
    due: Due,
    /// When the canary ticks by itself. If `None`, it ticks before each live tick.
    canary_due: Option<BootInstant>,
}

/// Ticks one plugin until it must stop. A new version is swapped in between ticks, and
/// ticks at once if its schedule is an interval.
pub(super) async fn run_plugin(
    term: Arc<TermContext>,
    name: String,
    set: watch::Receiver<Arc<PluginSet>>,
    stop: CancellationToken,
) {
    let watched = term
        .watchdog
        .register(format!("the task of plugin `{name}`"));
    let ticks = tick_until_stopped(term.clone(), name, set, stop, &watched);
    watched.run(ticks).await;
}

async fn tick_until_stopped(
    term: Arc<TermContext>,
    name: String,
    mut set: watch::Receiver<Arc<PluginSet>>,
    stop: CancellationToken,
    watched: &Watched<'_>,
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
        canary_due: None,
        done: None,
        requests: Requests::new(QueueOwner::of(&term), name.clone()),
        awaits_dialect: false,
        tracker: term.health.activities.track(&name, &term.identity.node),
        term: term.clone(),
        name: name.clone(),
    };
    loop {
        let plugins = set.borrow_and_update().clone();
        let Some(loaded) = plugins.plugins.get(&name).cloned() else {
            break;
        };
        if loaded.settings.lease != term.lease {
            // The plugin has moved to another lease.
            break;
        }
        if !loaded.settings.enabled {
            // Disabled, and the term has not cancelled this task yet.
            break;
        }
        let same = current
            .as_ref()
            .is_some_and(|now| Arc::ptr_eq(now, &loaded));
        if !same {
            if current.is_some() || loaded.canary.is_some() {
                // Reset the health record before the new version's first tick.
                let now = set.borrow().clone();
                term.health.install(&now);
            }
            let canary = loaded
                .canary
                .iter()
                .map(|canary| &canary.loaded.settings.limits);
            let limits = canary.chain([&loaded.settings.limits]);
            let longest = limits.map(|limits| limits.wall + limits.grace).max();
            watched.set_limit(longest.unwrap_or_default() + STALL_LIMIT);
            task.begin(&loaded).await;
            current = Some(loaded.clone());
        }
        let stopped = stops.borrow_and_update().stops(&name)
            || is_withdrawn(&term.guards.backend.latest().state, &name, loaded.revision);
        let state = views.borrow_and_update().state.clone();
        task.follow_dialect(&loaded, state.is_dialect_confirmed());
        drop(state);
        let admission = match stopped {
            true if task.requests.is_serving() => Admission::Ended,
            true => Admission::Unchanged,
            false => Box::pin(task.requests.admit(&loaded, &plugins)).await,
        };
        drop(plugins);
        if stopped || admission == Admission::Ended {
            task.interrupt().await;
        }
        if admission == Admission::Ended {
            if stop.is_cancelled() || term.guards.backend.authority().is_none() {
                break;
            }
            // The tick that was due would have continued the run without its input.
            task.resume(&loaded).await;
            continue;
        }
        let requested = admission == Admission::Started;
        if !requested {
            let wake = task.next_wake(&loaded, admission);
            let due = async {
                match wake {
                    Some(time) if !stopped => term.clock.sleep_until(time).await,
                    _ => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = term.guards.backend.authority.ended() => break,
                changed = set.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => break,
                },
                changed = stops.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => break,
                },
                () = due => {}
                // Shows the watchdog that this task is only idle.
                () = term.clock.sleep(STALL_LIMIT / 2) => continue,
                // Under load a new view is always ready, so views are polled last.
                changed = views.changed(), if !stopped => match changed {
                    Ok(()) => continue,
                    Err(_) => break,
                },
            }
        }
        if stop.is_cancelled() || !term.guards.backend.authority.holds() {
            break;
        }

        let canary_is_due = task.canary_due.map(|time| time <= term.clock.boot());
        let is_paused = matches!(admission, Admission::Paused(_));
        if is_paused && canary_is_due != Some(true) {
            continue;
        }
        if !requested && canary_is_due != Some(true) && matches!(task.due, Due::Recheck(_)) {
            task.resume(&loaded).await;
            continue;
        }
        let was_due = !is_paused && task.is_due();
        if let Some(canary) = &loaded.canary {
            if requested || canary_is_due.unwrap_or(was_due) {
                task.canary_tick(&loaded, canary, &stop).await;
            }
            if !requested && !was_due {
                continue;
            }
            if loaded.canary_only {
                // A dry run does not serve a request.
                task.requests.postpone(Duration::ZERO).await;
                let entropy = &term.guards.entropy;
                let wait = loaded.timetable.wait(Duration::ZERO, entropy);
                task.complete_run(&loaded, None, was_due).await;
                task.schedule_next(&loaded, wait, false).await;
                continue;
            }
        }
        term.health.began(&loaded);
        let (mut ticked, halted) = task.tick(&loaded, &stop, &mut stops).await;
        task.requests.attribute(&mut ticked);
        // A run with an input does not stand in for a scheduled one.
        let was_due = was_due && task.requests.input().is_none();
        let took_us = ticked.took.as_micros() as u64;
        tracing::debug!(
            plugin = name,
            outcome = ticked.end.outcome,
            took_us,
            "tick finished"
        );
        let wait = term.health.ended(&loaded, &ticked, &term.guards.entropy);
        let cut_short = ticked.end.lost || (ticked.more && stop.is_cancelled());
        let complete = ticked.end.failure.is_none() && !ticked.continues() && !cut_short;
        if complete {
            task.complete_run(&loaded, Some(&ticked), was_due).await;
        }
        let run = task.runs.note(&loaded, &ticked).await;
        if ticked.end.lost && !halted {
            break;
        }
        // A tick that was told to stop has not finished its run.
        let was_stopped = stop.is_cancelled() || stops.borrow().stops(&name);
        if !(ticked.end.lost || (ticked.continues() && was_stopped)) {
            Box::pin(task.requests.ticked(&ticked, run)).await;
        }
        task.judge(&loaded, &ticked).await;
        let is_retried = ticked.end.lost || matches!(ticked.end.failure, Some(Failure::Retry(_)));
        if (is_retried && !ticked.requests.is_empty()) || ticked.rejects_input() {
            // The queue repeats or ends a requested run, and the schedule goes on as it was.
            task.interrupt().await;
            task.resume(&loaded).await;
            continue;
        }
        let retry = task.probation_backoff(&loaded, &ticked, wait);
        let continues = retry.is_some() || ticked.continues() || (was_due && !complete);
        task.schedule_next(&loaded, retry.or(wait), continues).await;
    }
    task.interrupt().await;
}

impl PluginTask {
    /// Records the current run so far, and returns its requests to the queue.
    async fn interrupt(&mut self) {
        self.tracker.interrupt();
        self.runs.flush().await;
        self.requests.release().await;
    }

    fn is_due(&self) -> bool {
        matches!(self.due, Due::At(time) | Due::Slot(time, _) if time <= self.term.clock.boot())
    }

    /// Destructive work is refused until the dialect is confirmed. A plugin on an interval then
    /// catches up at once.
    fn follow_dialect(&mut self, loaded: &LoadedPlugin, is_confirmed: bool) {
        let awaited = std::mem::replace(&mut self.awaits_dialect, !is_confirmed);
        if awaited
            && is_confirmed
            && matches!(loaded.timetable, Timetable::Every(_))
            && loaded.manifest().grants.iter().any(Grant::destructive)
        {
            self.due = Due::At(self.term.clock.boot());
            self.term.health.due_in(&self.name, Some(Duration::ZERO));
        }
    }

    /// When the plugin or its canary next needs attention.
    fn next_wake(&mut self, loaded: &LoadedPlugin, admission: Admission) -> Option<BootInstant> {
        let term = &self.term;
        let follows_live = loaded.canary.is_some() && self.canary_due.is_none();
        // The canary may be the fix for the live version, so it does not share its backoff.
        if follows_live && term.health.not_before(&self.name).is_some() {
            let wait = loaded.timetable.wait(Duration::ZERO, &term.guards.entropy);
            self.canary_due = wait.map(|wait| term.clock.boot() + wait);
        }
        let live = match admission {
            Admission::Paused(until) => Some(until),
            _ => self.due.time(),
        };
        live.into_iter().chain(self.canary_due).min()
    }

    /// Schedules the first tick of a version. A canary starts at once on any schedule.
    async fn begin(&mut self, loaded: &LoadedPlugin) {
        self.interrupt().await;
        self.canary_due = loaded.canary.as_ref().map(|_| self.term.clock.boot());
        self.resume(loaded).await;
        self.due = match (self.term.health.not_before(&self.name), self.due) {
            (Some(backoff_end), Due::At(_)) => Due::At(backoff_end),
            (Some(backoff_end), Due::Slot(at, slot)) => Due::Slot(backoff_end.max(at), slot),
            (_, due) => due,
        };
    }

    /// Computes the next tick from the last recorded run.
    async fn resume(&mut self, loaded: &LoadedPlugin) {
        let due = match &loaded.timetable {
            Timetable::Every(period) => self.resume_interval(loaded, period).await,
            Timetable::Cron(cron) => self.resume_cron(loaded, cron).await,
            Timetable::OnDemand => {
                self.term.health.due_in(&self.name, None);
                Some(Due::OnRequest)
            }
        };
        self.due = due.unwrap_or(Due::Recheck(self.term.clock.boot() + RETRY_DELAY));
    }

    /// The time that schedules follow; `None` if the database is unavailable.
    async fn now(&self) -> Option<UnixMillis> {
        let time = self.term.guards.backend.time().await.ok()?;
        Some(self.without_jump(time.now))
    }

    /// Corrects a database time for a clock jump that has not been accepted.
    fn without_jump(&self, time: UnixMillis) -> UnixMillis {
        let jump = self.term.guards.backend.clock_guard.jump();
        UnixMillis(time.0.saturating_sub(jump.map_or(0, |jump| jump.by_ms)))
    }

    async fn resume_interval(&self, loaded: &LoadedPlugin, period: &Interval) -> Option<Due> {
        let term = &self.term;
        let mut wait = Duration::ZERO;
        let last = last_run::read(&term.guards.backend.latest().state, loaded);
        if let Some(last) = last {
            // The previous leader may have stopped between its two writes.
            probation::mark_healthy(&term.guards, loaded, Verdict::Idle).await;
            let now = self.now().await?;
            if last_run::is_plausible(last, now) {
                wait = period.wait(elapsed(last.0, now.0), &term.guards.entropy);
                term.health.due_in(&self.name, Some(wait));
            }
        }
        Some(Due::At(term.clock.boot() + wait))
    }

    async fn resume_cron(&mut self, loaded: &LoadedPlugin, cron: &Cron) -> Option<Due> {
        let now = self.now().await?;
        let guards = &self.term.guards;
        let boot = self.term.clock.boot();
        let view = guards.backend.latest();
        self.done
            .take_if(|_| cron::has_changed(&view.state, loaded));
        let recorded = cron::done(&view.state, loaded, now);
        self.done = recorded.max(self.done.filter(|done| last_run::is_plausible(*done, now)));
        if self.done.is_none() {
            // Without a starting point, the next leader could not detect a missed first run.
            cron::note(guards, &self.name, now).await;
        }
        let done = *self.done.get_or_insert(now);
        cron::begin(guards, loaded, done).await;
        let next = cron::next(cron, done, now);
        self.term
            .health
            .due_in(&self.name, next.map(|next| next.left));
        Some(next.map_or(Due::OnRequest, |next| match next.slot {
            Some(slot) => Due::Slot(boot + next.wait, slot),
            None => Due::Recheck(boot + next.wait),
        }))
    }

    /// Records a complete run for the next leader. `ticked` is its last live tick, and
    /// `was_due` is false if it ran only on request.
    async fn complete_run(
        &mut self,
        loaded: &LoadedPlugin,
        ticked: Option<&TickResult>,
        was_due: bool,
    ) {
        let started = ticked.and_then(|ticked| Some(self.without_jump(ticked.now?)));
        match (&loaded.timetable, self.due) {
            (Timetable::Every(period), _) => {
                if let Some((ticked, started)) = ticked.zip(started)
                    && last_run::is_worth_recording(period.interval, ticked)
                {
                    last_run::record(&self.term.guards, loaded, started).await;
                }
            }
            // A requested tick does not affect the cron schedule.
            (Timetable::Cron(_), Due::Slot(_, slot)) if was_due => {
                let done = started.map_or(slot, |started| started.max(slot));
                self.done = Some(done);
                cron::note(&self.term.guards, &self.name, done).await;
            }
            _ => {}
        }
    }

    /// Schedules the next tick. A cron run that `continues` does so after `wait`, without
    /// waiting for the next cron time.
    async fn schedule_next(
        &mut self,
        loaded: &LoadedPlugin,
        wait: Option<Duration>,
        continues: bool,
    ) {
        let at = wait.map(|wait| self.term.clock.boot() + wait);
        if matches!(loaded.timetable, Timetable::Cron(_)) && !(continues && at.is_some()) {
            return self.resume(loaded).await;
        }
        self.due = match (at, self.due) {
            (Some(at), Due::Slot(_, slot)) if self.is_due() => Due::Slot(at, slot),
            (Some(at), _) => Due::At(at),
            (None, _) => Due::OnRequest,
        };
    }

    /// The shortened backoff after a failure that brings a new revision closer to rollback.
    fn probation_backoff(
        &self,
        loaded: &LoadedPlugin,
        ticked: &TickResult,
        wait: Option<Duration>,
    ) -> Option<Duration> {
        let term = &self.term;
        let revision = loaded.revision?;
        let wait = wait?.min(PROBATION_BACKOFF);
        let shortened = matches!(ticked.end.failure, Some(Failure::Reject | Failure::Fault))
            && !has_passed_probation(&term.guards.backend.latest().state, &self.name, revision)
            && term
                .health
                .shorten_backoff(&self.name, wait, term.roll_back_after);
        shortened.then_some(wait)
    }

    /// Runs one tick. If the stop file lists the plugin meanwhile, the tick is asked to end
    /// and then interrupted. Also returns whether it was interrupted.
    async fn tick(
        &mut self,
        loaded: &LoadedPlugin,
        stop: &CancellationToken,
        stops: &mut watch::Receiver<Arc<StopList>>,
    ) -> (TickResult, bool) {
        let term = &self.term;
        let soft = stop.child_token();
        let halt = CancellationToken::new();
        let control = term.control(&soft, &halt);
        let ticking = tick_with(
            &term.capabilities,
            loaded,
            &term.identity,
            control,
            |host| {
                // Catching up with the log may just have revealed this.
                if is_withdrawn(&host.view.state, &self.name, loaded.revision) {
                    halt.cancel();
                }
                host.input = self.requests.input();
                self.tracker
                    .tick_began(&loaded.manifest().version.to_string(), &host.notes);
            },
        );
        tokio::pin!(ticking);
        let ticking = self.runs.during(ticking);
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
        self.tracker.tick_ended(&ticked);
        (ticked, halt.is_cancelled())
    }

    /// Runs a canary tick, then promotes or rolls back the canary if that decides it.
    async fn canary_tick(
        &mut self,
        loaded: &LoadedPlugin,
        canary: &crate::source::Canary,
        stop: &CancellationToken,
    ) {
        let term = &self.term;
        let halt = CancellationToken::new();
        let control = || term.control(stop, &halt);
        let step = canary::step(
            &term.capabilities,
            loaded,
            canary,
            &term.identity,
            control,
            &term.health,
        )
        .await;
        self.canary_due = match step {
            Step::Inconclusive { after, .. } => {
                Some(term.clock.boot() + after.clamp(RETRY_DELAY, MAX_CANARY_DELAY))
            }
            _ => None,
        };
        let revision_writer = self.revision_writer();
        match step {
            Step::Interrupted => {}
            Step::Inconclusive { news, .. } | Step::Continue { difference: news } => {
                if let Some(news) = news {
                    self.runs.canary(canary, "canary", news).await;
                }
            }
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
            verdict @ (Verdict::Idle | Verdict::Healthy) => {
                probation::mark_healthy(&term.guards, loaded, verdict).await;
            }
            Verdict::Failed(error) => {
                let state = term.guards.backend.log.view().state.clone();
                if !has_passed_probation(&state, &self.name, revision) {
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
        let hard = self.hard.clone();
        let halt = halt.clone();
        Control {
            authority: Arc::new(move || {
                !hard.is_cancelled() && !halt.is_cancelled() && authority.holds()
            }),
            stop: stop.clone(),
        }
    }
}

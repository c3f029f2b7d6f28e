//! The task that ticks one plugin for the length of a term. It gathers the inputs of the
//! [`Policy`], and carries out its decisions.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, mutant, watch};
use aedile_engine::Grant;
use aedile_log::View;
use tokio_util::sync::CancellationToken;

use super::backoff::BackoffWatch;
use super::backups::DecisionWatch;
use super::policy::{
    Due, Inputs, LoadedVersions, MAX_PAUSE_DOUBLINGS, Next, Policy, Queue, ScheduleChange, Ticked,
    Trigger,
};
use super::recorded_schedule::{RecordedSchedule, warn_of_damage};
use super::requests::is_being_replaced;
use super::runner::Runner;
use super::status::TickStatus;
use super::term::GRACE;
use super::{TermContext, TickResult, rollout};
use crate::backend::Backend as _;
use crate::control::rollback::is_withdrawn;
use crate::control::stop_file::StopList;
use crate::model::timetable::Timetable;
use crate::model::trigger::RunTrigger;
use crate::model::watchdog::{STALL_LIMIT, Watched};
use crate::source::{LoadedPlugin, PluginSet};

struct PluginTask {
    term: Arc<TermContext>,
    name: String,
    /// Cancelled when the task is to end.
    stop: CancellationToken,
    set: watch::Receiver<Arc<PluginSet>>,
    stops: watch::Receiver<Arc<StopList>>,
    views: watch::Receiver<Arc<View>>,
    runner: Runner,
    schedule: RecordedSchedule,
    backoff: BackoffWatch,
    /// Whether the dialect was unconfirmed in the last view.
    awaits_dialect: bool,
    /// Whether this node has tried the latest revision since the task began.
    has_caught_up: bool,
}

/// Ticks one plugin until it must stop. A new version is swapped in between ticks.
pub(super) async fn run_plugin(
    term: Arc<TermContext>,
    name: String,
    set: watch::Receiver<Arc<PluginSet>>,
    stop: CancellationToken,
) {
    let watched = term
        .watchdog
        .register(format!("the task of plugin `{name}`"));
    let mut task = PluginTask {
        runner: Runner::new(&term.leader(), &name),
        stops: term.stops.clone(),
        views: term.guards.backend.log.views(),
        schedule: RecordedSchedule::default(),
        backoff: BackoffWatch::new(term.clone(), name.clone()),
        awaits_dialect: false,
        has_caught_up: false,
        term: term.clone(),
        name,
        stop,
        set,
    };
    watched.run(task.run(&watched)).await;
}

impl PluginTask {
    async fn run(&mut self, watched: &Watched<'_>) {
        while let Some((loaded, _)) = self.current() {
            watched.set_limit(longest_tick(&loaded) + STALL_LIMIT);
            let ended = self.run_version(&loaded).await;
            self.runner.interrupt().await;
            if ended.is_none() {
                return;
            }
        }
    }

    /// The version to run, and its set. `None` once this term may no longer run the plugin.
    fn current(&mut self) -> Option<(Arc<LoadedPlugin>, Arc<PluginSet>)> {
        let set = self.set.borrow_and_update().clone();
        let loaded = set.plugins.get(&self.name)?.clone();
        let may_run = loaded.is_led_by(self.term.lease.as_deref()) && self.may_tick();
        may_run.then_some((loaded, set))
    }

    fn may_tick(&self) -> bool {
        !self.stop.is_cancelled() && self.term.guards.backend.authority().is_some()
    }

    /// Runs a version until another replaces it. Returns `None` if the task must end.
    async fn run_version(&mut self, loaded: &Arc<LoadedPlugin>) -> Option<()> {
        let mut policy = self.begin(loaded);
        let mut decisions = DecisionWatch::new(loaded, &self.term.guards.backend.latest());
        loop {
            let (current, set) = self.current()?;
            if !Arc::ptr_eq(&current, loaded) {
                return Some(());
            }
            self.follow_dialect(&mut policy, loaded);
            let backend = &self.term.guards.backend;
            if let Some(time) = decisions.as_mut().and_then(|watch| watch.due(backend)) {
                policy.bring_forward(time);
            }
            let inputs = self.inputs(loaded, &set).await;
            (self.term.health).set_next_run(&self.name, policy.next_run(inputs.backoff));
            match policy.next(&inputs, self.term.clock.boot()) {
                Next::Wait(until) => {
                    // The set keeps the modules of all plugins in memory.
                    drop(set);
                    policy.idled();
                    self.wait(until).await?;
                }
                Next::ReadSchedule => {
                    policy.set_due(self.schedule.read(&self.term.guards, loaded).await);
                }
                Next::Canary => self.canary_tick(&mut policy, loaded).await,
                Next::CanaryAsScheduledRun => self.canary_run(&mut policy, loaded).await,
                next @ (Next::Tick(trigger) | Next::CanaryAndTick(trigger)) => {
                    let trigger = match trigger {
                        Trigger::Schedule => Some(trigger),
                        _ => self.runner.claim(loaded, &set).await,
                    };
                    drop(set);
                    let Some(trigger) = trigger else { continue };
                    if matches!(next, Next::CanaryAndTick(_)) {
                        self.canary_tick(&mut policy, loaded).await;
                    }
                    // An operator may have been told by now that this version has stopped.
                    if !Arc::ptr_eq(&self.current()?.0, loaded) {
                        return Some(());
                    }
                    self.live_tick(&mut policy, loaded, trigger).await?;
                }
            }
        }
    }

    /// Prepares the first tick of a version.
    fn begin(&self, loaded: &LoadedPlugin) -> Policy {
        let term = &self.term;
        // The health record must describe this version before its first tick.
        let set = self.set.borrow().clone();
        term.health.install(&set);
        warn_of_damage(&term.guards, &self.name);
        let versions = match loaded.canary {
            Some(_) if loaded.canary_only => LoadedVersions::CanaryOnly,
            Some(_) => LoadedVersions::LiveAndCanary,
            None => LoadedVersions::Live,
        };
        let now = term.clock.boot();
        let mut policy = Policy::new(versions, loaded.timetable.interval(), now);
        let runs_unasked = match loaded.timetable {
            Timetable::Every(_) => false,
            Timetable::Cron(_) => mutant(Mutant::RunsOnDeploy),
            Timetable::OnDemand => mutant(Mutant::RunsOnDemandUnasked),
        };
        if runs_unasked {
            policy.set_due(Due::At(now));
        }
        policy
    }

    /// Destructive work is refused until the dialect is confirmed. A plugin on an interval then
    /// catches up at once.
    fn follow_dialect(&mut self, policy: &mut Policy, loaded: &LoadedPlugin) {
        let is_confirmed = self.views.borrow_and_update().state.is_dialect_confirmed();
        let awaited = std::mem::replace(&mut self.awaits_dialect, !is_confirmed);
        if awaited
            && is_confirmed
            && loaded.timetable.interval().is_some()
            && loaded.manifest().grants.iter().any(Grant::destructive)
        {
            policy.set_due(Due::At(self.term.clock.boot()));
            self.term.health.end_backoff(&self.name);
        }
    }

    async fn inputs(&mut self, loaded: &LoadedPlugin, set: &PluginSet) -> Inputs {
        let is_listed = self.stops.borrow_and_update().stops(&self.name);
        let view = self.term.guards.backend.latest();
        // A follower may have been far behind the log, so what it had loaded can be long outdated.
        self.has_caught_up = self.has_caught_up || !is_being_replaced(loaded, set, &view.state);
        let stopped = is_listed
            || !self.has_caught_up
            || is_withdrawn(&view.state, &self.name, loaded.revision);
        drop(view);
        let queue = if stopped {
            self.runner.interrupt().await;
            Queue::Empty
        } else {
            self.runner.queue(loaded, set).await
        };
        Inputs {
            stopped,
            queue,
            backoff: self.backoff.end(),
        }
    }

    /// Waits until `until`, or until an input may have changed. Returns `None` if the task must end.
    async fn wait(&mut self, until: Option<BootInstant>) -> Option<()> {
        let term = &self.term;
        // Waking up shows the watchdog that this task is only idle.
        let latest = term.clock.boot() + STALL_LIMIT / 2;
        let times = until.into_iter().chain(self.backoff.next_check());
        tokio::select! {
            biased;
            () = self.stop.cancelled() => None,
            () = term.guards.backend.authority.ended() => None,
            changed = self.set.changed() => changed.ok(),
            changed = self.stops.changed() => changed.ok(),
            () = term.clock.sleep_until(times.fold(latest, Ord::min)) => Some(()),
            // Under load a new view is always ready, so views are polled last.
            changed = self.views.changed() => changed.ok(),
        }
    }

    /// Runs a live tick and applies its result. Returns `None` if it ended with the term.
    async fn live_tick(
        &mut self,
        policy: &mut Policy,
        loaded: &Arc<LoadedPlugin>,
        trigger: Trigger,
    ) -> Option<()> {
        let term = self.term.clone();
        self.backoff.check();
        term.health.began(loaded);
        let began = term.clock.boot();
        let halt = CancellationToken::new();
        let mut ticked = self.stoppable_tick(loaded, trigger, &halt).await;
        let was_halted = ticked.end.lost && halt.is_cancelled();
        if was_halted {
            "this version was stopped, disabled or withdrawn".clone_into(&mut ticked.end.text);
        }
        tracing::debug!(
            plugin = self.name,
            outcome = ticked.end.outcome,
            took_us = ticked.took.as_micros() as u64,
            "tick finished"
        );
        term.health.ended(loaded, &ticked, &term.guards.entropy);
        let tick = Ticked {
            trigger,
            began,
            status: ticked.status(),
            interval_left: loaded.timetable.wait(ticked.took, &term.guards.entropy),
        };
        let change = policy.ticked(&tick, term.clock.boot());
        let next_run = policy.next_run(self.backoff.ticked(&ticked));
        term.health.set_next_run(&self.name, next_run);
        if change == ScheduleChange::RunCompleted {
            (self.schedule.complete(&term.guards, loaded, Some(&ticked))).await;
        }
        if trigger == Trigger::Schedule && policy.stalls() == MAX_PAUSE_DOUBLINGS {
            let plugin = &self.name;
            tracing::warn!(plugin, "plugin keeps reporting more work but does none");
        }
        self.runner.settle(loaded, &ticked).await;
        if ticked.end.lost && !was_halted {
            return None;
        }
        rollout::judge(&term, loaded, &ticked, &self.stop).await;
        Some(())
    }

    /// Runs one tick. If the stop file lists the plugin meanwhile, the tick is asked to end, and
    /// then interrupted through `halt`.
    async fn stoppable_tick(
        &mut self,
        loaded: &LoadedPlugin,
        trigger: Trigger,
        halt: &CancellationToken,
    ) -> TickResult {
        let trigger = match trigger {
            Trigger::Schedule => RunTrigger::Schedule,
            Trigger::Request | Trigger::RequestWithInput => RunTrigger::Request,
        };
        let (term, name) = (&self.term, &self.name);
        let soft = self.stop.child_token();
        let control = term.control(&soft, halt);
        let mut ticking = pin!(self.runner.tick(loaded, trigger, control, |state| {
            // Catching up with the log may just have revealed this.
            if is_withdrawn(state, name, loaded.revision) {
                halt.cancel();
            }
        }));
        tokio::select! {
            biased;
            ticked = &mut ticking => return ticked,
            () = stop_listed(&mut self.stops, name) => soft.cancel(),
        }
        if let Ok(ticked) = term.clock.timeout(GRACE, &mut ticking).await {
            return ticked;
        }
        halt.cancel();
        ticking.await
    }

    async fn canary_tick(&mut self, policy: &mut Policy, loaded: &LoadedPlugin) {
        let (history, input) = (self.runner.history(), self.runner.input());
        let status = rollout::canary_tick(&self.term, history, loaded, input, &self.stop).await;
        policy.canary_ticked(status, self.term.clock.boot());
    }

    /// Lets a canary tick take the place of a scheduled run.
    async fn canary_run(&mut self, policy: &mut Policy, loaded: &LoadedPlugin) {
        self.canary_tick(policy, loaded).await;
        let guards = &self.term.guards;
        let now = self.term.clock.boot();
        let tick = Ticked {
            trigger: Trigger::Schedule,
            began: now,
            status: TickStatus::Finished,
            interval_left: loaded.timetable.wait(Duration::ZERO, &guards.entropy),
        };
        if policy.ticked(&tick, now) == ScheduleChange::RunCompleted {
            self.schedule.complete(guards, loaded, None).await;
        }
    }
}

/// How long a tick of the live version or its canary can take.
fn longest_tick(loaded: &LoadedPlugin) -> Duration {
    let longest =
        |loaded: &LoadedPlugin| loaded.settings.limits.wall + loaded.settings.limits.grace;
    let canary = loaded.canary.as_ref();
    longest(loaded).max(canary.map_or(Duration::ZERO, |canary| longest(&canary.loaded)))
}

/// Completes when the stop file lists the plugin.
async fn stop_listed(stops: &mut watch::Receiver<Arc<StopList>>, name: &str) {
    if stops.wait_for(|stops| stops.stops(name)).await.is_err() {
        std::future::pending::<()>().await;
    }
}

//! The task that ticks one plugin for the length of a term. It gathers the inputs of the
//! [`Policy`], and carries out its decisions.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, mutant, watch};
use aedile_control::model::lineage;
use aedile_control::model::tick::LEASE_LOST;
use aedile_control::model::timetable::Timetable;
use aedile_control::model::wait::Wait;
use aedile_control::model::watchdog::{STALL_LIMIT, Watched};
use aedile_control::node::stop_file::StopList;
use aedile_control::revisions::rollback::is_withdrawn;
use aedile_control::revisions::unchanged::equivalent_revisions;
use aedile_control::{RunTrigger, SHARED_LEASE};
use aedile_engine::Grant;
use aedile_guard::backend::{Backend as _, ClockJump};
use aedile_log::View;
use aedile_state::State;
use futures_util::future::OptionFuture;
use tokio_util::sync::CancellationToken;

use super::backoff::BackoffWatch;
use super::backups::DecisionWatch;
use super::canary::progress::Occasion;
use super::give_up::give_up;
use super::policy::{
    Due, Inputs, LoadedVersions, MAX_PAUSE_DOUBLINGS, Next, Policy, Queue, ScheduleChange, Ticked,
    Trigger,
};
use super::recorded_schedule::{RETRY_DELAY, RecordedSchedule, warn_of_damage};
use super::requests::is_being_replaced;
use super::runner::Runner;
use super::status::TickStatus;
use super::term::GRACE;
use super::waiting::Waiting;
use super::wakeups::Alarm;
use super::{TermContext, TickResult, ownership, rollout};
use crate::source::{JobSet, LoadedJob};

/// A waiting task wakes this often, which shows the watchdog that it is only idle.
const IDLE_WAKEUP: Duration = Duration::from_secs(45);

/// The text of a tick that was interrupted although the term goes on.
const HALTED: &str =
    "this version was stopped, disabled, removed or withdrawn, or its deadline has passed";

struct JobTask {
    term: Arc<TermContext>,
    name: String,
    /// Cancelled when the task is to end.
    stop: CancellationToken,
    set: watch::Receiver<Arc<JobSet>>,
    stops: watch::Receiver<Arc<StopList>>,
    views: watch::Receiver<Arc<View>>,
    alarm: Alarm,
    runner: Runner,
    schedule: RecordedSchedule,
    backoff: BackoffWatch,
    /// Whether the dialect was unconfirmed in the last view.
    awaits_dialect: bool,
    /// Whether the database was a pending restore in the last view, if that affects the plugin.
    is_pending: bool,
    /// The state of the database clock when the schedule last followed it.
    clock_standing: (Option<ClockJump>, u64),
    /// Whether this node has tried the latest revision since the task began.
    has_caught_up: bool,
}

/// Ticks one plugin until it must stop. A new version is swapped in between ticks.
pub(super) async fn run_job(
    term: Arc<TermContext>,
    name: String,
    set: watch::Receiver<Arc<JobSet>>,
    stop: CancellationToken,
) {
    let owner = term.leader().queue_owner();
    let acquiring = Box::pin(ownership::acquire(&owner, &name, &stop));
    if acquiring.await.is_none() {
        return;
    }
    let backend = term.backend();
    let watched = term.watchdog.register(format!("the task of job `{name}`"));
    let runner = Runner::new(&term.leader(), &name);
    let mut task = JobTask {
        alarm: term.wakeups.register(&name),
        stops: term.stops.clone(),
        views: backend.log.views(),
        schedule: RecordedSchedule::new(
            term.guards.clone(),
            term.stats.max_delay(),
            runner.health.clone(),
        ),
        runner,
        clock_standing: backend.clock_guard.standing(&backend.latest().state),
        backoff: BackoffWatch::new(term.clone(), name.clone()),
        awaits_dialect: false,
        is_pending: false,
        has_caught_up: false,
        term: term.clone(),
        name,
        stop,
        set,
    };
    watched.run(task.run(&watched)).await;
    task.runner.forget_wait(|_| true);
    // The job's next leader starts from what is stored.
    if backend.authority().is_some() {
        task.runner.health.flush().await;
    }
}

impl JobTask {
    async fn run(&mut self, watched: &Watched<'_>) {
        let mut previous = None;
        // A `_` in the loop's pattern would keep the set, and every module in it, while the version runs.
        while let Some(loaded) = self.current().map(|(loaded, _)| loaded) {
            watched.set_limit(longest_tick(&loaded).max(IDLE_WAKEUP) + STALL_LIMIT);
            let mut policy = self.begin(&loaded, previous.take());
            self.runner.end_earlier_pass_run(&loaded).await;
            let ended = self.run_version(&mut policy, &loaded).await;
            self.runner.interrupt().await;
            // An outdated version has neither ticked nor read the schedule, and must not judge its run.
            if self.has_caught_up {
                self.schedule.close(&loaded).await;
                previous = Some((loaded, policy));
            }
            if ended.is_none() {
                return;
            }
        }
    }

    /// The version to run, and its set. `None` once this term may no longer run the plugin.
    fn current(&mut self) -> Option<(Arc<LoadedJob>, Arc<JobSet>)> {
        let set = self.set.borrow_and_update().clone();
        let loaded = set.plugins.get(&self.name)?.clone();
        let may_run = loaded.is_led_by(self.term.lease.as_deref()) && self.may_tick();
        if may_run { Some((loaded, set)) } else { None }
    }

    fn may_tick(&self) -> bool {
        let backend = self.term.backend();
        let lease = self.term.lease.as_deref().unwrap_or(SHARED_LEASE);
        !self.stop.is_cancelled()
            && backend.authority().is_some()
            && ownership::owns(&backend.latest(), &self.name, lease)
    }

    /// Runs a version until another replaces it. Returns `None` if the task must end.
    async fn run_version(&mut self, policy: &mut Policy, loaded: &Arc<LoadedJob>) -> Option<()> {
        let mut decisions = DecisionWatch::new(loaded, &self.term.backend().latest());
        loop {
            let (current, set) = self.current()?;
            if !Arc::ptr_eq(&current, loaded) {
                return Some(());
            }
            self.follow_dialect(policy, loaded);
            self.follow_restore(policy, loaded);
            self.follow_clock(policy, loaded).await;
            let backend = self.term.backend();
            if let Some(time) = decisions.as_mut().and_then(|watch| watch.due(backend)) {
                policy.bring_forward(time);
            }
            let inputs = self.inputs(loaded, &set).await;
            self.report_next_run(policy, &inputs);
            let next = policy.next(&inputs, self.term.clock.boot());
            if matches!(
                next,
                Next::Wait(_) | Next::Canary | Next::CanaryAsScheduledRun
            ) {
                self.runner.stop_waiting(inputs.stopped);
            }
            match next {
                Next::Wait(until) => {
                    // The set keeps the modules of all plugins in memory.
                    drop(set);
                    policy.idled();
                    self.wait(loaded, until, decisions.as_ref()).await?;
                }
                Next::Postpone(until) => {
                    drop(set);
                    self.wait(loaded, Some(until), decisions.as_ref()).await?;
                }
                Next::ReadSchedule => policy.set_due(self.schedule.read(loaded).await),
                Next::GiveUp => {
                    if let Some((_, due)) = give_up(&self.runner, &mut self.schedule, loaded).await
                    {
                        policy.set_due(due);
                    }
                }
                Next::Canary => self.canary_tick(policy, loaded, Occasion::Alone).await,
                Next::CanaryAsScheduledRun => self.canary_run(policy, loaded).await,
                Next::Tick(trigger) | Next::CanaryAndTick(trigger) => {
                    let trigger = match trigger {
                        Trigger::Schedule => Some(trigger),
                        _ => self.runner.claim(loaded, &set).await.0,
                    };
                    drop(set);
                    let Some(trigger) = trigger else { continue };
                    if matches!(next, Next::CanaryAndTick(_)) {
                        self.canary_tick(policy, loaded, Occasion::LiveTick).await;
                    }
                    // An operator may have been told by now that this version has stopped.
                    if !Arc::ptr_eq(&self.current()?.0, loaded) {
                        return Some(());
                    }
                    self.live_tick(policy, loaded, trigger).await?;
                }
            }
        }
    }

    fn report_next_run(&self, policy: &Policy, inputs: &Inputs) {
        let next_run = policy.next_run(inputs.backoff);
        self.term.stats.set_next_run(&self.name, next_run);
        if self.stops.borrow().stops(&self.name) {
            self.runner.health.planned(None);
        } else if !inputs.stopped && policy.knows_next_run() {
            self.runner.health.planned(next_run);
        }
    }

    /// Prepares the first tick of a version. An unchanged live version goes on where it was.
    fn begin(&mut self, loaded: &LoadedJob, previous: Option<(Arc<LoadedJob>, Policy)>) -> Policy {
        let term = &self.term;
        // The health record must describe this version before its first tick.
        let newest = self.set.borrow().plugins.get(&self.name).cloned();
        term.stats.install_one(newest.as_deref().unwrap_or(loaded));
        let state = &term.backend().latest().state;
        let continues = |earlier: Option<u64>| {
            equivalent_revisions(state, &self.name, loaded.revision.unwrap_or(0))
                .any(|number| number == earlier.unwrap_or(0))
        };
        term.stats.adopt(loaded, continues);
        self.runner.health.loaded(loaded);
        self.runner.forget_wait(Wait::is_pause);
        warn_of_damage(&term.guards, &self.name);
        let versions = match loaded.canary {
            Some(_) if loaded.canary_only => LoadedVersions::CanaryOnly,
            Some(_) => LoadedVersions::LiveAndCanary,
            None => LoadedVersions::Live,
        };
        let now = term.clock.boot();
        match previous {
            Some((before, policy))
                if has_same_live_version(&before, loaded) && continues(before.revision) =>
            {
                return policy.with_versions(versions, now);
            }
            Some(_) => self.schedule.end_delay(),
            None => self.schedule.inherit(loaded),
        }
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

    /// Destructive work is refused until the dialect is confirmed. An idempotent plugin on an interval
    /// then catches up at once, unless its attempts are limited.
    fn follow_dialect(&mut self, policy: &mut Policy, loaded: &LoadedJob) {
        let is_confirmed = self.views.borrow_and_update().state.is_dialect_confirmed();
        let awaited = std::mem::replace(&mut self.awaits_dialect, !is_confirmed);
        if awaited
            && is_confirmed
            && loaded.timetable.interval().is_some()
            && loaded.is_idempotent()
            && !loaded.settings.run_limits.can_end_run()
            && loaded.manifest().grants.iter().any(Grant::destructive)
        {
            policy.set_due(Due::At(self.term.clock.boot()));
            self.term.stats.end_backoff(&self.name);
            self.schedule.end_delay();
        }
    }

    /// Judges the due run again once a restore is put to use, because the former database may have had it.
    fn follow_restore(&mut self, policy: &mut Policy, loaded: &LoadedJob) {
        let matters = !loaded.is_idempotent() || loaded.settings.run_limits.attempts.is_some();
        let is_pending = matters && lineage::is_pending(&self.term.backend().latest().state);
        let was_pending = std::mem::replace(&mut self.is_pending, is_pending);
        if was_pending && !is_pending && !loaded.is_idempotent() {
            policy.set_due(Due::Recheck {
                at: self.term.clock.boot(),
                run: None,
            });
        }
    }

    /// Finds the next run again once a jump of the database clock has begun, ended or been accepted.
    async fn follow_clock(&mut self, policy: &mut Policy, loaded: &LoadedJob) {
        let backend = self.term.backend();
        let standing = backend.clock_guard.standing(&backend.latest().state);
        if std::mem::replace(&mut self.clock_standing, standing) == standing {
            return;
        }
        if let Timetable::Cron(_) = loaded.timetable {
            policy.set_due(Due::Recheck {
                at: self.term.clock.boot(),
                run: None,
            });
        } else if let Some(end) = self.schedule.recorded_interval_end(loaded).await {
            policy.bring_forward(end);
        }
    }

    async fn inputs(&mut self, loaded: &LoadedJob, set: &JobSet) -> Inputs {
        let is_listed = self.stops.borrow_and_update().stops(&self.name);
        let view = self.term.backend().latest();
        // A follower may have been far behind the log, so what it had loaded can be long outdated.
        self.has_caught_up = self.has_caught_up || !is_being_replaced(loaded, set, &view.state);
        let stopped = is_listed
            || !self.has_caught_up
            || is_withdrawn(&view.state, &self.name, loaded.revision);
        // A restored database refuses every effect until it is in use, which would waste the attempts.
        let is_held = loaded.settings.run_limits.attempts.is_some() && self.is_pending;
        drop(view);
        let queue = if stopped {
            self.runner.interrupt().await;
            Queue::Empty
        } else {
            self.runner.queue(loaded, set).await
        };
        self.schedule.open_due_run(loaded, self.term.clock.boot());
        Inputs {
            stopped,
            queue,
            backoff: self.backoff.end().max(self.schedule.retry_at()),
            is_held,
            run_ends: self.schedule.ending(loaded).map(|(_, time)| time),
            wait_ends: self.runner.waiting.as_ref().map(Waiting::ends),
        }
    }

    /// Waits until `until`, or until an input may have changed. Returns `None` if the task must end.
    async fn wait(
        &mut self,
        loaded: &LoadedJob,
        until: Option<BootInstant>,
        decisions: Option<&DecisionWatch>,
    ) -> Option<()> {
        let now = self.term.clock.boot();
        let next_save = (!self.schedule.is_saved()).then(|| now + RETRY_DELAY);
        let deadline = until
            .into_iter()
            .chain(next_save)
            .fold(now + IDLE_WAKEUP, Ord::min);
        let granted = OptionFuture::from(self.runner.waiting.as_mut().map(Waiting::granted));
        tokio::select! {
            biased;
            () = self.stop.cancelled() => return None,
            changed = self.stops.changed() => changed.ok()?,
            Some(()) = granted => {}
            () = self.alarm.wait(deadline) => {}
            // Any row can make a backup due.
            () = self.views.another(), if decisions.is_some() => {}
        }
        if !self.schedule.is_saved() {
            self.schedule.save(loaded).await;
        }
        Some(())
    }

    /// Runs a live tick and applies its result. Returns `None` if it ended with the term.
    async fn live_tick(
        &mut self,
        policy: &mut Policy,
        loaded: &Arc<LoadedJob>,
        trigger: Trigger,
    ) -> Option<()> {
        let term = self.term.clone();
        self.backoff.check();
        let began = term.clock.boot();
        self.schedule.open_due_run(loaded, began);
        term.stats.began(loaded);
        if trigger == Trigger::Schedule && !self.schedule.begin_attempt(loaded).await {
            term.stats.not_begun(&self.name);
            return Some(());
        }
        let halt = CancellationToken::new();
        let mut ticked = self.stoppable_tick(loaded, trigger, &halt).await;
        let is_disabled = self.stop.is_cancelled()
            && !term.soft.is_cancelled()
            && term.guards.authority().is_ok();
        let was_halted = ticked.end.is_lost() && (halt.is_cancelled() || is_disabled);
        if was_halted {
            ticked.end.text = ticked.end.text.replacen(LEASE_LOST, HALTED, 1);
        }
        tracing::debug!(
            plugin = self.name,
            outcome = ticked.end.outcome.as_str(),
            took_us = ticked.took.as_micros() as u64,
            "tick finished"
        );
        term.stats.ended(loaded, &ticked, &term.guards.entropy);
        let tick = self.schedule.for_policy(loaded, trigger, began, &ticked);
        let change = policy.ticked(&tick, term.clock.boot());
        let next_run = policy.next_run(self.backoff.ticked(&ticked));
        term.stats.set_next_run(&self.name, next_run);
        self.schedule.ticked(loaded, &ticked, change).await;
        if trigger == Trigger::Schedule && policy.stalls() == MAX_PAUSE_DOUBLINGS {
            let plugin = &self.name;
            tracing::warn!(plugin, "job keeps reporting more work but does none");
        }
        self.runner.settle(loaded, &ticked).await;
        if ticked.end.is_lost() && !was_halted {
            return None;
        }
        rollout::judge(&term, loaded, &ticked, &self.stop).await;
        rollout::count_canary_run(&term, self.runner.history(), loaded, &ticked, &self.stop).await;
        Some(())
    }

    /// Runs one tick. If the stop file lists the plugin meanwhile, the tick is asked to end, and
    /// then interrupted through `halt`.
    async fn stoppable_tick(
        &mut self,
        loaded: &LoadedJob,
        trigger: Trigger,
        halt: &CancellationToken,
    ) -> TickResult {
        let scheduled = self.schedule.offer(trigger);
        let (trigger, ending) = match trigger {
            Trigger::Schedule => (RunTrigger::Schedule, self.schedule.ending(loaded)),
            Trigger::Request | Trigger::RequestWithInput => (RunTrigger::Request, None),
        };
        let (term, name) = (&self.term, &self.name);
        let soft = self.stop.child_token();
        let control = term.control(&soft, halt);
        // Catching up with the log may have taken long, or revealed a withdrawal.
        let may_start = |state: &State| {
            let is_late = ending.is_some_and(|(_, time)| time <= term.clock.boot());
            let may_start = !is_late && !is_withdrawn(state, name, loaded.revision);
            if !may_start {
                halt.cancel();
            }
            may_start
        };
        let mut ticking = pin!(
            self.runner
                .tick(loaded, trigger, scheduled, control, may_start)
        );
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

    async fn canary_tick(&mut self, policy: &mut Policy, loaded: &LoadedJob, occasion: Occasion) {
        let (history, mirror) = (
            self.runner.history(),
            self.runner.mirror(self.schedule.identity()),
        );
        let status =
            rollout::canary_tick(&self.term, history, loaded, mirror, occasion, &self.stop).await;
        policy.canary_ticked(status, self.term.clock.boot());
    }

    /// Lets a canary tick take the place of a scheduled run.
    async fn canary_run(&mut self, policy: &mut Policy, loaded: &LoadedJob) {
        self.canary_tick(policy, loaded, Occasion::Alone).await;
        let guards = &self.term.guards;
        let now = self.term.clock.boot();
        let tick = Ticked {
            trigger: Trigger::Schedule,
            began: now,
            status: TickStatus::Finished,
            interval_left: loaded.timetable.wait(Duration::ZERO, &guards.entropy),
        };
        if policy.ticked(&tick, now) == ScheduleChange::RunCompleted {
            self.schedule.open_due_run(loaded, now);
            self.schedule.skip_run(loaded).await;
        }
    }
}

fn has_same_live_version(one: &LoadedJob, other: &LoadedJob) -> bool {
    !one.canary_only
        && !other.canary_only
        && one.plugin.digest() == other.plugin.digest()
        && one.settings == other.settings
}

/// How long a tick of the live version or its canary can take, with its waits.
fn longest_tick(loaded: &LoadedJob) -> Duration {
    let limits = loaded.settings.limits.applied();
    let own = 2 * limits.wall + limits.grace;
    match &loaded.canary {
        Some(canary) => own.max(longest_tick(&canary.loaded)),
        None => own,
    }
}

/// Completes when the stop file lists the plugin.
async fn stop_listed(stops: &mut watch::Receiver<Arc<StopList>>, name: &str) {
    if stops.wait_for(|stops| stops.stops(name)).await.is_err() {
        std::future::pending::<()>().await;
    }
}

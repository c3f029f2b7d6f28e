//! The live ticks of a single pass: the requested runs, the due runs of the jobs that are not
//! idempotent, and then the other plugins until they are idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_control::model::lineage;
use aedile_control::model::timetable::Timetable;
use aedile_control::model::totals::Totals;
use aedile_control::revisions::rollback::is_withdrawn;
use aedile_control::runs::requested::queue::runnable_runs;
use aedile_control::{Items, RunTrigger, run_in_doubt};
use aedile_engine::Control;
use aedile_guard::backend::{Backend as _, BackendError};
use aedile_state::State;

use super::drain::{MAX_TICKS, MAX_UNSEEN_TICKS, Ticker, drain};
use super::pass_schedule::{PassSchedule, Standing};
use super::policy::{Queue, Trigger};
use super::request_sweep::Sweep;
use super::rerun::{PassActivity, Rerun};
use super::runner::{Leader, Runner};
use super::status::{TickStatus, Work};
use super::{TickResult, audit, ownership};
use crate::source::{JobSet, LoadedJob};

/// How long a tick waits for the holder of the plugin's previous lease.
const OWNERSHIP_WAIT: Duration = Duration::from_secs(30);

/// How long a pass waits in all for a plugin that pauses in the middle of its work.
const PAUSE_PATIENCE: Duration = Duration::from_mins(5);

/// One pass over a set of plugins.
pub(crate) struct Pass<'a, C> {
    leader: Leader,
    set: &'a JobSet,
    /// Whether the operator has named the plugins of the set, which asks for their runs.
    are_named: bool,
    control: C,
    runners: BTreeMap<String, Runner>,
    /// Those of the jobs that are not idempotent.
    schedules: BTreeMap<String, PassSchedule>,
    /// Those jobs, and the ones on demand, that had a request or a scheduled run. They get no other.
    had_run: BTreeSet<String>,
    /// What each plugin has reported, apart from its requested runs.
    items: BTreeMap<String, Items>,
    /// What a plugin has done for requests without an input, if that takes the place of its own run.
    served: BTreeMap<String, PassActivity>,
    /// How long it has waited for each plugin that has paused.
    pauses: BTreeMap<String, Duration>,
    pub(crate) ticks: u64,
    /// The plugins whose runs failed or remain, with the reason.
    pub(crate) failures: Vec<(String, String)>,
    /// The plugins that were not ticked again, although they may have more work.
    pub(crate) stopped: Vec<String>,
}

impl<'a, C: Fn() -> Control + Send> Pass<'a, C> {
    pub(crate) fn new(leader: Leader, set: &'a JobSet, are_named: bool, control: C) -> Self {
        Self {
            leader,
            set,
            are_named,
            control,
            runners: BTreeMap::new(),
            schedules: BTreeMap::new(),
            had_run: BTreeSet::new(),
            items: BTreeMap::new(),
            served: BTreeMap::new(),
            pauses: BTreeMap::new(),
            ticks: 0,
            failures: Vec::new(),
            stopped: Vec::new(),
        }
    }

    /// Serves each plugin's queue until it is empty, or until its next run must wait for a retry.
    pub(crate) async fn serve_requests(&mut self) -> Result<(), BackendError> {
        let guards = self.leader.tasks.guards.clone();
        for (name, loaded) in &self.set.plugins {
            let waiting = || runnable_runs(&guards.backend.log.view().state, name);
            if !loaded.settings.enabled || waiting() == 0 {
                continue;
            }
            if !loaded.is_idempotent() || matches!(loaded.timetable, Timetable::OnDemand) {
                self.had_run.insert(name.clone());
            }
            if !loaded.canary_only && !matches!(guards.is_store_refused().await, Ok(true)) {
                let served = self.serve_queue(loaded).await;
                self.runner(name).interrupt().await;
                served?;
                if self.had_run.contains(name) {
                    self.warn_if_stopped(name, self.earlier_activity(name));
                }
            }
            let is_paused = self.runners.get(name).is_some_and(Runner::is_paused);
            if let left @ 1.. = waiting()
                && !is_paused
            {
                let reason = format!("requested runs left for the next pass: {left}");
                self.failures.push((name.clone(), reason));
            }
        }
        Sweep::new(&self.leader.queue_owner()).round(self.set).await;
        Ok(())
    }

    async fn serve_queue(&mut self, loaded: &LoadedJob) -> Result<(), BackendError> {
        let (name, set) = (loaded.name(), self.set);
        let last_tick = self.ticks + MAX_UNSEEN_TICKS;
        let mut activity = PassActivity::default();
        while self.ticks < last_tick {
            self.leader.tasks.guards.authority()?;
            // A request can take the place of a run that is due.
            if !loaded.is_idempotent() && self.standing(loaded).await? == Standing::Unknown {
                break;
            }
            let runner = self.runner(name);
            if let Queue::Empty | Queue::Delayed(_) = runner.queue(loaded, set).await {
                break;
            }
            let (claimed, failed) = runner.claim(loaded, set).await;
            if let Some(request) = failed {
                let reason = format!("run {}: {}", request.id, request.reason.unwrap_or_default());
                self.failures.push((name.to_owned(), reason));
            }
            if let Some(trigger) = claimed {
                let ticked = self.run_tick(loaded, RunTrigger::Request, trigger).await;
                if ticked.end.is_lost() {
                    return Err(BackendError::LeaseLost);
                }
                if ticked.status() == TickStatus::Waiting
                    || (ticked.end.is_pause() && !self.sit_out_pause(name, &ticked).await)
                {
                    break;
                }
                if !ticked.context.had_input && !ticked.context.is_retry {
                    activity.add(loaded, &ticked);
                    let has_finished = ticked.status() == TickStatus::Finished;
                    if activity.has_acted_outside
                        || (has_finished && activity.rerun() == Rerun::Finished)
                    {
                        self.served.insert(name.to_owned(), activity);
                    }
                }
            }
        }
        Ok(())
    }

    /// Carries out the scheduled runs that are due, of the jobs that are not idempotent.
    pub(crate) async fn follow_schedules(&mut self) -> Result<(), BackendError> {
        let guards = self.leader.tasks.guards.clone();
        for (name, loaded) in &self.set.plugins {
            let can_run = loaded.settings.enabled && !loaded.canary_only;
            if !can_run
                || loaded.is_idempotent()
                || matches!(guards.is_store_refused().await, Ok(true))
            {
                continue;
            }
            let result = self.follow_schedule(loaded).await;
            self.runner(name).interrupt().await;
            if let Some(reason) = result?.or_else(|| self.refusal(name)) {
                self.had_run.insert(name.clone());
                self.failures.push((name.clone(), reason));
            }
        }
        Ok(())
    }

    /// Why naming a job starts no run: like a request, it could repeat one that is in doubt.
    fn refusal(&self, plugin: &str) -> Option<String> {
        if !self.are_named || self.had_run.contains(plugin) {
            return None;
        }
        let state = &self.leader.tasks.guards.backend.latest().state;
        let failed = run_in_doubt(state, plugin)?;
        Some(failed.refusal(plugin, &format!("`aedile plugin run {plugin} --force`")))
    }

    /// Returns why a run is left for the next pass, if one is.
    async fn follow_schedule(
        &mut self,
        loaded: &LoadedJob,
    ) -> Result<Option<String>, BackendError> {
        let (name, guards) = (loaded.name(), self.leader.tasks.guards.clone());
        // The error of the last tick, until its run is given up.
        let mut error = None;
        let mut activity = PassActivity::default();
        let (first_tick, mut most) = (self.ticks, MAX_TICKS);
        while self.ticks - first_tick < most {
            let given_up = self.failures.len();
            let standing = self.standing(loaded).await?;
            if self.failures.len() > given_up {
                error = None;
            }
            let obstacle = match standing {
                Standing::Idle => return Ok(None),
                Standing::Unknown => Some("its schedule cannot be read"),
                _ if error.is_some() => return Ok(error),
                // Such a request may yet take the place of the run.
                _ if runnable_runs(&guards.backend.latest().state, name) > 0 => return Ok(None),
                Standing::Delayed if !self.are_named => {
                    Some("its scheduled run has failed, and waits for its next attempt")
                }
                // Every effect would be refused, which would waste the attempts.
                Standing::Due | Standing::Delayed => {
                    lineage::why_pending(&guards.backend.latest().state)
                }
            };
            if let Some(obstacle) = obstacle {
                return Ok(Some(obstacle.to_owned()));
            }
            self.had_run.insert(name.to_owned());
            let ticked = self
                .run_tick(loaded, RunTrigger::Schedule, Trigger::Schedule)
                .await;
            if let Some(failed) = ticked.items().describe_failed() {
                tracing::warn!(plugin = name, "{failed}");
            }
            activity.add(loaded, &ticked);
            match ticked.status() {
                TickStatus::Finished => {
                    let damage = audit::damage(loaded, &ticked);
                    self.failures
                        .extend(damage.map(|reason| (name.to_owned(), reason)));
                    self.warn_if_stopped(name, activity);
                }
                TickStatus::More(Work::Seen) => most = MAX_TICKS,
                TickStatus::More(Work::Reported) => most = MAX_UNSEEN_TICKS,
                TickStatus::More(Work::None) => return Ok(None),
                TickStatus::Paused(_) => {
                    if !self.sit_out_pause(name, &ticked).await {
                        return Ok(None);
                    }
                }
                TickStatus::Interrupted => return Err(BackendError::LeaseLost),
                _ => error = Some(ticked.end.text),
            }
        }
        Ok(Some(format!(
            "the job still reports more work after {most} ticks"
        )))
    }

    /// Where the schedule of a job that is not idempotent stands.
    async fn standing(&mut self, loaded: &LoadedJob) -> Result<Standing, BackendError> {
        self.leader.tasks.guards.authority()?;
        // The holder of its previous lease may still be recording a run.
        match self.acquire(loaded).await {
            Err(BackendError::Unavailable(_)) => return Ok(Standing::Unknown),
            acquired => acquired?,
        }
        let name = loaded.name();
        let (runner, failures) = (&self.runners[name], self.failures.len());
        let schedule = self.schedules.entry(name.to_owned());
        let schedule = schedule.or_insert_with(|| PassSchedule::new(runner, loaded));
        let standing = schedule.standing(runner, loaded, &mut self.failures).await;
        if self.failures.len() > failures {
            self.had_run.insert(name.to_owned());
        }
        Ok(standing)
    }

    /// Ticks the other plugins until nothing is left to do.
    pub(crate) async fn drain(&mut self) -> Result<(), BackendError> {
        let guards = self.leader.tasks.guards.clone();
        let drained = drain(&guards, self.set, self).await;
        for runner in self.runners.values_mut() {
            runner.interrupt().await;
        }
        for (name, schedule) in &mut self.schedules {
            schedule.recorded.close(&self.set.plugins[name]).await;
        }
        for plugin in drained? {
            let name = plugin.loaded.name();
            let items = self.items.get(name).copied().unwrap_or_default();
            if let Some(failed) = items.describe_failed() {
                tracing::warn!(plugin = name, "{failed}");
            }
            if let Some(reason) = plugin.failure {
                self.failures.push((name.to_owned(), reason));
            } else {
                self.warn_if_stopped(name, plugin.activity);
            }
        }
        Ok(())
    }

    fn warn_if_stopped(&mut self, plugin: &str, activity: PassActivity) {
        if activity.rerun() == Rerun::Stopped {
            tracing::warn!(
                plugin,
                "the job may have work left: its last tick changed its keys, but a pass repeats a \
                 job that has sent a request or committed SQL only while it reports `more`"
            );
            self.stopped.push(plugin.to_owned());
        }
    }

    /// Takes the plugin over, and ends the run that an earlier pass has left.
    async fn acquire(&mut self, loaded: &LoadedJob) -> Result<(), BackendError> {
        let (name, owner) = (loaded.name(), self.leader.queue_owner());
        let acquiring = Box::pin(ownership::acquire(&owner, name, &owner.stop));
        let Ok(acquired) = owner.clock.timeout(OWNERSHIP_WAIT, acquiring).await else {
            let reason = "a node runs this job under another lease";
            return Err(BackendError::Unavailable(reason.to_owned()));
        };
        acquired.ok_or(BackendError::LeaseLost)?;
        if let Some(report) = self.runner(name).end_earlier_pass_run(loaded).await {
            self.had_run.insert(name.to_owned());
            self.failures.push((name.to_owned(), report));
        }
        Ok(())
    }

    /// Runs one tick. `role` is what it counts as for the schedule, if the pass follows that.
    async fn run_tick(
        &mut self,
        loaded: &LoadedJob,
        trigger: RunTrigger,
        role: Trigger,
    ) -> TickResult {
        let (name, clock) = (loaded.name(), self.leader.queue_owner().clock);
        let may_start = |state: &State| !is_withdrawn(state, name, loaded.revision);
        let mut ready = self.acquire(loaded).await;
        if self.leader.stop.is_cancelled() {
            ready = Err(BackendError::LeaseLost);
        } else if !may_start(&self.leader.tasks.guards.backend.latest().state) {
            let reason = "it was disabled, removed or rolled back during the pass";
            ready = Err(BackendError::Unavailable(reason.to_owned()));
        }
        let mut schedule = self.schedules.remove(name);
        if let Some(schedule) = &mut schedule
            && role == Trigger::Schedule
            && ready.is_ok()
            && !schedule.recorded.begin_attempt(loaded).await
        {
            ready = Err(BackendError::Unavailable(
                "its attempt cannot be recorded".to_owned(),
            ));
        }
        let offer = (schedule.as_ref()).and_then(|schedule| schedule.recorded.offer(role));
        let (control, began) = ((self.control)(), clock.boot());
        let runner = self.runner(name);
        let ticked = match ready {
            Ok(()) => {
                runner
                    .tick(loaded, trigger, offer, control, may_start)
                    .await
            }
            Err(error) => TickResult::not_started(clock.unix(), error),
        };
        if let Some(schedule) = &mut schedule {
            schedule.ticked(loaded, role, began, &ticked).await;
        }
        let ended = runner.settle(loaded, &ticked).await;
        self.schedules
            .extend(schedule.map(|schedule| (name.to_owned(), schedule)));
        self.ticks += 1;
        let reason = match ticked.end.failure {
            Some(_) if trigger == RunTrigger::Request => Some(ticked.end.text.clone()),
            None if trigger == RunTrigger::Request && ticked.status() == TickStatus::Waiting => {
                Some(ticked.end.text.clone())
            }
            // A pass only warns of a backup that has failed.
            None if ticked.noted.failed_backup.is_some() => None,
            _ => ended.into_iter().find_map(|request| request.reason),
        };
        if let Some(reason) = reason {
            let failure = format!("run {}: {reason}", ticked.context.requests.join(", "));
            self.failures.push((loaded.name().to_owned(), failure));
        }
        ticked
    }

    /// Waits until a paused run's next tick is due. Returns false if the run is left to the next pass
    /// instead, because it has done nothing yet or has had its time.
    async fn sit_out_pause(&mut self, plugin: &str, ticked: &TickResult) -> bool {
        let (runner, owner) = (&self.runners[plugin], self.leader.queue_owner());
        let has_work = runner.totals_after(ticked).is_some_and(Totals::has_work);
        let waited = self.pauses.entry(plugin.to_owned()).or_default();
        if let Some(waiting) = &runner.waiting
            && has_work
            && *waited < PAUSE_PATIENCE
        {
            let delay = waiting.ends().since(owner.clock.boot());
            *waited += delay;
            (owner.stop.run_until_cancelled(owner.clock.sleep(delay))).await;
            return true;
        }
        if !self.stopped.iter().any(|name| name == plugin) {
            let text = &ticked.end.text;
            tracing::warn!(
                plugin,
                "the run is left to the next pass, because it {text}"
            );
            self.stopped.push(plugin.to_owned());
        }
        false
    }

    fn runner(&mut self, plugin: &str) -> &mut Runner {
        let runner = self.runners.entry(plugin.to_owned());
        runner.or_insert_with(|| {
            let runner = Runner::new(&self.leader, plugin);
            // Whoever starts the passes decides when the next one is due.
            runner.health.planned(None);
            runner
        })
    }
}

impl<C: Fn() -> Control + Send> Ticker for Pass<'_, C> {
    async fn tick(&mut self, loaded: &LoadedJob) -> TickResult {
        let name = loaded.name();
        let mut ticked = self
            .run_tick(loaded, RunTrigger::Pass, Trigger::Request)
            .await;
        let items = self.items.entry(name.to_owned()).or_default();
        items.add(ticked.items());
        if let Some(report) = self.runner(name).settle_pass_run(loaded, &ticked).await {
            ticked.end.text = report;
        }
        ticked
    }

    async fn wait_or_leave_run(&mut self, loaded: &LoadedJob, ticked: &TickResult) -> bool {
        let name = loaded.name();
        if self.sit_out_pause(name, ticked).await {
            return true;
        }
        if let Some(report) = self.runners[name].leave_pass_run(loaded, ticked).await {
            self.failures.push((name.to_owned(), report));
        }
        false
    }

    fn is_wanted(&self, loaded: &LoadedJob) -> bool {
        let is_on_demand = matches!(loaded.timetable, Timetable::OnDemand);
        if self.are_named {
            return !self.had_run.contains(loaded.name());
        }
        let is_wanted = loaded.is_idempotent() && !is_on_demand;
        if !is_wanted && loaded.settings.enabled && !self.had_run.contains(loaded.name()) {
            let text = "skipping job: it is neither due, requested nor named in --only";
            tracing::info!(plugin = loaded.name(), "{text}");
        }
        is_wanted
    }

    fn earlier_activity(&self, plugin: &str) -> PassActivity {
        self.served.get(plugin).copied().unwrap_or_default()
    }
}

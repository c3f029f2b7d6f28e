//! Runs one plugin's live ticks, records their runs and settles their requests. Nodes and single
//! passes differ only in when they call it.

mod pass_run;

use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};

use aedile_app_db::Turn;
use aedile_clock::UnixMillis;
use aedile_control::model::error::chain;
use aedile_control::model::keyed_writes::may_repeat_keys;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::tick::TickOutcome;
use aedile_control::model::totals::Totals;
use aedile_control::model::wait::{Wait, WaitCause};
use aedile_control::runs::pass_run::PassRun;
use aedile_control::runs::requested::queue::Pending;
use aedile_control::runs::run_mark::RunMark;
use aedile_control::{RECENT_ENTRIES, RequestedRun, RunDetail, RunOutcome, RunTrigger};
use aedile_engine::Control;
use aedile_guard::backend::{Backend as _, BackendError, Live};
use aedile_log::{RowKind, RunHistory, RunRecord};
use aedile_state::State;
use futures_util::future::Either;
use tokio_util::sync::CancellationToken;

use super::activity::RunTracker;
use super::canary::Mirror;
use super::catch_up::{last_loss, last_loss_of_runs};
use super::health_report::{self, HealthReporter};
use super::open_run::Offer;
use super::policy::{Queue, Trigger};
use super::requests::{QueueOwner, Requests};
use super::runs::RunRecorder;
use super::status::TickStatus;
use super::tally::RunTally;
use super::waiting::Waiting;
use super::{JobStats, LeaderIdentity, TickResult, tick};
use crate::host::PluginHost;
use crate::host::run::{CurrentRun, IdUse, RetryGuard};
use crate::source::{JobSet, LoadedJob};
use crate::tasks::TermTasks;
use crate::tasks::health::HealthCache;

/// What the runners of one term share.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) tasks: Arc<TermTasks<Live>>,
    pub(crate) identity: Arc<LeaderIdentity>,
    pub(crate) stats: Arc<JobStats>,
    pub(crate) job_health: Arc<HealthCache>,
    /// The named lease; `None` for the shared lease.
    pub(crate) lease: Option<String>,
    /// Cancelled when the term is to end.
    pub(crate) stop: CancellationToken,
}

impl Leader {
    pub(super) fn queue_owner(&self) -> QueueOwner {
        let guards = &self.tasks.guards;
        QueueOwner {
            guards: guards.clone(),
            clock: guards.backend.clock.clone(),
            lease: self.lease.clone(),
            epoch: self.identity.epoch,
            stop: self.stop.clone(),
        }
    }
}

/// The runner of one plugin.
#[derive(Debug)]
pub(super) struct Runner {
    pub(super) leader: Leader,
    plugin: String,
    runs: RunRecorder,
    /// That of the last tick's run; `None` before the first tick.
    tally: Option<RunTally>,
    /// A run that was due before this time may have had ticks under another runner.
    created: UnixMillis,
    tracker: RunTracker,
    pub(super) health: HealthReporter,
    requests: Requests,
    /// The wait in which the last tick has ended.
    pub(super) waiting: Option<Waiting>,
    /// The run of a single pass that is neither scheduled nor requested, once it has begun.
    pass: Option<PassRun>,
}

impl Runner {
    pub(super) fn new(leader: &Leader, plugin: &str) -> Self {
        let backend = &leader.tasks.guards.backend;
        Self {
            runs: RunRecorder::new(leader),
            tally: None,
            created: backend.clock.unix(),
            tracker: (leader.stats.activities).track(plugin, &leader.identity.node),
            requests: Requests::new(leader.queue_owner(), plugin.to_owned()),
            health: HealthReporter::new(leader, plugin),
            leader: leader.clone(),
            plugin: plugin.to_owned(),
            waiting: None,
            pass: None,
        }
    }

    /// The state of the plugin's first request.
    pub(super) async fn queue(&mut self, loaded: &LoadedJob, set: &JobSet) -> Queue {
        self.requests.queue(loaded, set).await
    }

    /// Claims the requests that the next tick is to serve. Returns their trigger, unless there are none
    /// after all, and the last request that has failed instead.
    pub(super) async fn claim(
        &mut self,
        loaded: &LoadedJob,
        set: &JobSet,
    ) -> (Option<Trigger>, Option<RequestedRun>) {
        let is_new_run = !self.requests.is_serving();
        let claimed = Box::pin(self.requests.claim(loaded, set)).await;
        let failed = self.report_given_up(loaded, None).await;
        if let Some(request) = self.requests.cancelled.take() {
            self.runs.cancelled(&request).await;
        }
        if is_new_run || claimed.is_none() {
            self.record_progress().await;
        }
        (claimed, failed)
    }

    /// The requested or scheduled run of the next tick, if it has one.
    fn identity(&self, scheduled: Option<&RunIdentity>) -> Option<RunIdentity> {
        let requested = self.requests.identity(scheduled);
        requested.or_else(|| scheduled.cloned())
    }

    /// What a canary sees of the next tick's run, if that is known.
    pub(super) fn mirror(&self, scheduled: Option<&RunIdentity>) -> Mirror {
        let run = match self.requests.identity(scheduled) {
            Some(run) => Some(CurrentRun::dry(RunTrigger::Request, run.scheduled_at)),
            None => (scheduled.and_then(|run| run.scheduled_at))
                .map(|time| CurrentRun::dry(RunTrigger::Schedule, Some(time))),
        };
        let input = self.requests.input();
        let run_id = self.identity(scheduled).map(|run| run.id);
        Mirror { input, run, run_id }
    }

    /// What keeps the next tick from applying its run twice.
    async fn retry_guard(
        &self,
        loaded: &LoadedJob,
        identity: &RunIdentity,
        scheduled: Option<&Offer>,
    ) -> Result<RetryGuard, BackendError> {
        let revisions = [
            scheduled.and_then(Offer::begun_with),
            self.requests.begun_with(),
        ];
        let has_changed = |current: &u64| revisions.iter().flatten().any(|began| began != current);
        // A module from a file has no revision.
        let may_repeat_keys = match loaded.revision.filter(has_changed) {
            Some(revision)
                if loaded.can_commit() && !self.runs.is_under_way(identity, revision) =>
            {
                may_repeat_keys(&identity.id, revision, &self.recent_entries().await?)
            }
            _ => false,
        };
        let (served, has_changed) = (
            self.requests.serving(),
            loaded.revision.filter(has_changed).is_some(),
        );
        let has_earlier_effects = scheduled
            .is_some_and(|offer| offer.has_unmarked_effects(has_changed))
            || served
                .iter()
                .any(|request| request.has_unmarked_effects(has_changed));
        let retried = served.first().and_then(Pending::retried);
        let may_exceed_mark = retried.as_ref().is_some_and(|(_, run)| {
            let backend = &self.leader.tasks.guards.backend;
            let state = &backend.latest().state;
            let mark = RunMark::find(state, &self.plugin, &run.id);
            run.may_exceed(mark.as_ref(), last_loss(state, backend.clock.unix()))
        });
        Ok(RetryGuard {
            has_earlier_effects,
            retried,
            may_exceed_mark,
            age: (self.requests.retry_age()).or(scheduled.and_then(|offer| offer.replay_age)),
            may_repeat_keys,
        })
    }

    /// What the run has done before its next tick.
    async fn take_tally(&mut self, run: &RunIdentity, scheduled: Option<&Offer>) -> RunTally {
        let last = self.tally.take();
        let is_first_tick = last.is_none();
        if let Some(tally) = last.filter(|tally| tally.run_id == run.id) {
            return tally;
        }
        let due = (run.scheduled_at).filter(|time| *time < self.created.0);
        let may_have_begun = scheduled
            .is_some_and(|offer| offer.run.has_begun() || offer.run.may_have_committed)
            || self.requests.serving().iter().any(Pending::has_begun)
            || self.may_be_replay(due);
        if !may_have_begun && !(is_first_tick && due.is_some()) {
            return RunTally::new(&run.id);
        }
        self.runs.flush().await;
        let recent = self.recent_entries().await.unwrap_or_default();
        let backend = &self.leader.tasks.guards.backend;
        let loss = last_loss(&backend.latest().state, backend.clock.unix());
        RunTally::resume(
            &run.id,
            may_have_begun,
            &recent,
            &self.leader.identity,
            loss,
        )
    }

    /// Whether the run was `due` or requested before a loss of records, and so may have left no trace.
    fn may_be_replay(&self, due: Option<i64>) -> bool {
        let backend = &self.leader.tasks.guards.backend;
        let (state, now) = (&backend.latest().state, backend.clock.unix());
        let was_requested_before =
            |request: &Pending| Some(UnixMillis(request.stored.at_ms)) <= last_loss(state, now);
        due.is_some_and(|time| Some(UnixMillis(time)) <= last_loss_of_runs(state, now))
            || self.requests.serving().iter().any(was_requested_before)
    }

    /// What a run has done, if the last tick was one of its own.
    pub(super) fn totals_of(&self, run: &RunIdentity) -> Option<Totals> {
        let tally = self.tally.as_ref().filter(|tally| tally.run_id == run.id);
        tally.map(|tally| tally.totals)
    }

    /// What the run of the last tick has done, unless that could not start.
    pub(super) fn totals_after(&self, last: &TickResult) -> Option<Totals> {
        self.totals_of(last.context.run.as_ref()?)
    }

    async fn recent_entries(&self) -> Result<Vec<RunRecord>, BackendError> {
        let records = self.leader.tasks.guards.backend.log.records();
        let of_job = RowKind::Runs(Some(&self.plugin)).all();
        let entries = RunHistory::Records(&records).newest(of_job, RECENT_ENTRIES);
        entries.await.map_err(|error| {
            BackendError::Unavailable(format!("cannot read the run history: {}", chain(&error)))
        })
    }

    /// Runs one tick, which serves the claimed requests if there are any. `scheduled` is the scheduled
    /// run that it may belong to, and `may_start` sees the state that it starts from.
    /// [`Self::settle`] must follow.
    pub(super) async fn tick(
        &mut self,
        loaded: &LoadedJob,
        trigger: RunTrigger,
        scheduled: Option<Offer>,
        control: Control,
        may_start: impl FnOnce(&State) -> bool,
    ) -> TickResult {
        let known = self.identity(scheduled.as_ref().map(Offer::identity));
        let is_pass_run = known.is_none();
        let identity = known
            .or_else(|| Some(self.pass.as_ref()?.identity.clone()))
            .unwrap_or_else(|| RunIdentity::random(&self.leader.tasks.guards.backend.clock));
        let scheduled = scheduled.filter(|offer| *offer.identity() == identity);
        let guard = Box::pin(self.retry_guard(loaded, &identity, scheduled.as_ref())).await;
        let retry = guard.as_ref().cloned().unwrap_or_default();
        let mut tally = Box::pin(self.take_tally(&identity, scheduled.as_ref())).await;
        let totals = tally.totals;
        let (current, account) = (OnceLock::new(), OnceLock::new());
        let resumed = CancellationToken::new();
        let mut earlier = self.waiting.take();
        let leader = &self.leader;
        let (requests, tracker, pass) = (&self.requests, &self.tracker, &mut self.pass);
        let guards = &leader.tasks.guards;
        let is_held =
            guards.trust.knowledge().suggests_copy(&guards.backend.log) && loaded.has_effects();
        let awaited = earlier
            .as_mut()
            .map(|waiting| (waiting.wait.cause, waiting.take_turn()));
        if matches!(
            awaited,
            None | Some((WaitCause::Address | WaitCause::Pause, _))
        ) {
            resumed.cancel();
        }
        let prepare = |host: &mut PluginHost<Live>| {
            if !may_start(&host.view.state) {
                return Err(BackendError::LeaseLost);
            }
            host.input = requests.input();
            if let Some((cause, turn)) = awaited {
                host.account.waits.follow(cause, turn, resumed.clone());
            }
            account.get_or_init(|| host.account.clone());
            let (identity, mut writes) = match scheduled {
                Some(offer) => offer.accept(loaded.name(), host.now),
                None => (identity.clone(), Vec::new()),
            };
            writes.extend(requests.pin(&identity));
            if is_pass_run {
                let run = pass.get_or_insert_with(|| PassRun::new(identity.clone(), host.now));
                if pass_run::is_recorded(loaded, &host.view) {
                    writes.extend(run.announce(&host.view.state, loaded.name()));
                }
            }
            tracker.tick_began(
                &loaded.manifest().version,
                trigger,
                (&identity.id, totals.done),
                &host.notes,
            );
            let run =
                current.get_or_init(|| CurrentRun::new(identity, trigger, retry, totals, writes));
            host.run = Some(run.clone());
            Ok(())
        };
        let counts = health_report::counts(loaded, requests.input().is_some());
        let ticked = if is_held {
            let end = TickOutcome::waiting(Wait::address());
            TickResult::with_outcome(guards.backend.clock.unix(), end)
        } else if let Err(error) = guard {
            TickResult::not_started(guards.backend.clock.unix(), error)
        } else {
            let ticking = pin!(tick(
                &leader.tasks,
                loaded,
                &leader.identity,
                control,
                prepare
            ));
            let ticking = pin!(self.runs.during(ticking));
            // A pause holds until a tick has ended without one.
            let ends_wait = (earlier.as_ref()).is_some_and(|waiting| !waiting.wait.is_pause());
            let end_wait = || {
                if ends_wait {
                    leader.stats.set_wait(loaded.name(), None);
                }
            };
            let health = if counts { Some(&self.health) } else { None };
            observe(ticking, &resumed, end_wait, health).await
        };
        let context = match current.get() {
            Some(run) => requests.context(trigger, run.identity.clone(), run.id_use()),
            None => requests.context(trigger, identity.clone(), IdUse::Unread),
        };
        let mark = RunMark::find(&guards.backend.latest().state, &self.plugin, &identity.id);
        let ticked = ticked.in_run(context, loaded.is_idempotent(), mark.as_ref());
        tracker.tick_ended(&ticked);
        let describes_run = current.get().is_some_and(|run| run.has_read_totals());
        let text = tally.add(&ticked, describes_run);
        let ticked = ticked.described_as(text);
        let totals = self.tally.insert(tally).totals;
        let turn = account.get().and_then(|account| account.waits.take_turn());
        self.follow_wait(&ticked, earlier, turn);
        if counts {
            self.health.ticked(loaded, &ticked, totals).await;
        } else if ticked.end.wait.is_some() {
            self.health.waiting(None);
        }
        ticked
    }

    /// Begins, continues or ends a wait. Work makes a pause start afresh.
    fn follow_wait(&mut self, ticked: &TickResult, earlier: Option<Waiting>, turn: Option<Turn>) {
        let wait = ticked.end.wait.clone();
        if earlier.is_some() || wait.is_some() {
            self.leader.stats.set_wait(&self.plugin, wait.clone());
        }
        let earlier = earlier.filter(|_| !ticked.totals().has_work());
        let now = self.leader.tasks.guards.boot();
        self.waiting = wait.map(|wait| Waiting::new(wait, earlier.as_ref(), turn, now));
    }

    /// Ends the wait, and gives up its place in the queue, because no run is due any more, or the job
    /// `is_stopped`.
    pub(super) fn stop_waiting(&mut self, is_stopped: bool) {
        self.forget_wait(|_| true);
        // An earlier leader may have stored one.
        if is_stopped {
            self.health.waiting(None);
        } else {
            self.health.idle();
        }
    }

    /// Whether the last tick has paused its run.
    pub(super) fn is_paused(&self) -> bool {
        (self.waiting.as_ref()).is_some_and(|waiting| waiting.wait.is_pause())
    }

    /// Lets the next tick start at once, if the wait is of this kind.
    pub(super) fn forget_wait(&mut self, is_over: impl FnOnce(&Wait) -> bool) {
        if (self.waiting.take_if(|waiting| is_over(&waiting.wait))).is_some() {
            self.leader.stats.set_wait(&self.plugin, None);
        }
    }

    /// Adds a tick to the history, and applies it to the requests that it served. Returns those
    /// that have ended.
    pub(super) async fn settle(
        &mut self,
        loaded: &LoadedJob,
        ticked: &TickResult,
    ) -> Vec<RequestedRun> {
        let totals = self.totals_after(ticked).unwrap_or_default();
        let waiting = self.waiting.as_ref().filter(|_| ticked.end.wait.is_some());
        let run = match waiting {
            Some(waiting) if !waiting.is_news() && ticked.failed == 0 => {
                self.runs.note_wait(loaded, ticked).await
            }
            _ => self.runs.note(loaded, ticked, totals).await,
        };
        if run.is_none() && self.requests.is_serving() {
            self.requests.note_result(self.runs.unwritten());
        }
        let ended = Box::pin(self.requests.settle(loaded, ticked, run)).await;
        self.report_given_up(loaded, ticked.context.run.as_ref())
            .await;
        // A pass, or a retry after failed items, can start over under the same id.
        if ticked.status() == TickStatus::Finished {
            self.tally = Some(RunTally::default());
        }
        ended
    }

    /// Reports and returns a request whose failure its last tick does not fully describe.
    async fn report_given_up(
        &mut self,
        loaded: &LoadedJob,
        run: Option<&RunIdentity>,
    ) -> Option<RequestedRun> {
        let request = self.requests.given_up.take()?;
        let run = run.map(|run| run.id.as_str());
        let reason = request.reason.clone().unwrap_or_default();
        let error = request.last_run.as_ref().filter(|last| last.failed);
        let reason = match error.map(|last| &last.summary) {
            Some(error) => format!("{error}; {reason}"),
            None => reason,
        };
        let outcome = RunOutcome::Failed;
        if health_report::counts(loaded, request.input.is_some()) {
            self.health
                .given_up(loaded, run, outcome, reason.clone())
                .await;
        }
        if let Some(run) = request.identity().filter(|_| request.may_have_committed) {
            let detail = RunDetail {
                totals: self.totals_of(&run),
                asked_by: vec![request.who.clone()],
                requests: Some(vec![request.id.clone()]),
                ..RunDetail::of_end(run, RunTrigger::Request, true)
            };
            self.runs.given_up(loaded, outcome, reason, detail).await;
        }
        Some(request)
    }

    /// Records the current run so far, and returns its requests to the queue.
    pub(super) async fn interrupt(&mut self) {
        self.record_progress().await;
        self.requests.release().await;
    }

    async fn record_progress(&mut self) {
        self.tracker.interrupt();
        self.runs.flush().await;
    }

    pub(super) fn history(&self) -> &RunRecorder {
        &self.runs
    }
}

/// Reports a tick as activity only once it has `resumed`. Until then its run goes on waiting, and
/// can become late.
async fn observe(
    mut ticking: Pin<&mut impl Future<Output = TickResult>>,
    resumed: &CancellationToken,
    end_wait: impl FnOnce(),
    health: Option<&HealthReporter>,
) -> TickResult {
    let ended = tokio::select! {
        biased;
        () = resumed.cancelled() => None,
        ticked = &mut ticking => Some(ticked),
    };
    let rest = match ended {
        Some(ticked) if ticked.end.wait.is_some() => return ticked,
        Some(ticked) => Either::Left(ready(ticked)),
        None => Either::Right(ticking),
    };
    end_wait();
    match health {
        Some(health) => health.during(rest).await,
        None => rest.await,
    }
}

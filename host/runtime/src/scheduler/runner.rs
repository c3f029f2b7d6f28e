//! Runs one plugin's live ticks, records their runs and settles their requests. Nodes and single
//! passes differ only in when they call it.

use std::pin::pin;
use std::sync::{Arc, OnceLock};

use aedile_engine::Control;
use aedile_state::State;
use tokio_util::sync::CancellationToken;

use super::activity::RunTracker;
use super::canary::Mirror;
use super::health_report::{self, HealthReporter};
use super::open_run::Offer;
use super::policy::{Queue, Trigger};
use super::requests::{QueueOwner, Requests};
use super::runs::RunRecorder;
use super::{LeaderIdentity, PluginHealthRegistry, TickResult, tick};
use crate::backend::{BackendError, Live};
use crate::capability::Capabilities;
use crate::capability::health::HealthCache;
use crate::control::RequestedRun;
use crate::host::run::{CurrentRun, IdUse};
use crate::model::run_id::RunIdentity;
use crate::model::trigger::RunTrigger;
use crate::source::{LoadedPlugin, PluginSet};

/// What the runners of one term share.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) capabilities: Arc<Capabilities<Live>>,
    pub(crate) identity: Arc<LeaderIdentity>,
    pub(crate) health: Arc<PluginHealthRegistry>,
    pub(crate) job_health: Arc<HealthCache>,
    /// The named lease; `None` for the shared lease.
    pub(crate) lease: Option<String>,
    /// Cancelled when the term is to end.
    pub(crate) stop: CancellationToken,
}

impl Leader {
    pub(super) fn queue_owner(&self) -> QueueOwner {
        let guards = &self.capabilities.guards;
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
    leader: Leader,
    runs: RunRecorder,
    tracker: RunTracker,
    pub(super) health: HealthReporter,
    requests: Requests,
    /// The run of a single pass.
    pass: Option<RunIdentity>,
}

impl Runner {
    pub(super) fn new(leader: &Leader, plugin: &str) -> Self {
        let backend = &leader.capabilities.guards.backend;
        Self {
            runs: RunRecorder::new(
                backend.log.clone(),
                backend.clock.clone(),
                leader.identity.clone(),
                leader.health.clone(),
            ),
            tracker: (leader.health.activities).track(plugin, &leader.identity.node),
            requests: Requests::new(leader.queue_owner(), plugin.to_owned()),
            health: HealthReporter::new(leader, plugin),
            leader: leader.clone(),
            pass: None,
        }
    }

    /// The state of the plugin's first request.
    pub(super) async fn queue(&mut self, loaded: &LoadedPlugin, set: &PluginSet) -> Queue {
        self.requests.queue(loaded, set).await
    }

    /// Claims the requests that the next tick is to serve. Returns `None` if there are none after
    /// all, for example because they were cancelled.
    pub(super) async fn claim(
        &mut self,
        loaded: &LoadedPlugin,
        set: &PluginSet,
    ) -> Option<Trigger> {
        let is_new_run = !self.requests.is_serving();
        let claimed = Box::pin(self.requests.claim(loaded, set)).await;
        self.report_exhausted(loaded, None).await;
        if is_new_run || claimed.is_none() {
            self.end_entry().await;
        }
        claimed
    }

    /// The run of the next tick.
    fn identity(&mut self, scheduled: Option<&RunIdentity>) -> RunIdentity {
        let clock = &self.leader.capabilities.guards.backend.clock;
        let known = self
            .requests
            .identity(scheduled)
            .or_else(|| scheduled.cloned());
        known.unwrap_or_else(|| {
            self.pass
                .get_or_insert_with(|| RunIdentity::random(clock))
                .clone()
        })
    }

    /// What a canary sees of the next tick's run, if that is known.
    pub(super) fn mirror(&self, scheduled: Option<&RunIdentity>) -> Mirror {
        let run = match self.requests.identity(scheduled) {
            Some(run) => Some(CurrentRun::dry(RunTrigger::Request, run.scheduled_at)),
            None => (scheduled.and_then(|run| run.scheduled_at))
                .map(|time| CurrentRun::dry(RunTrigger::Schedule, Some(time))),
        };
        let input = self.requests.input();
        Mirror { input, run }
    }

    /// Runs one tick, which serves the claimed requests if there are any. `scheduled` is the scheduled
    /// run that it may belong to, and `may_start` sees the state that it starts from.
    /// [`Self::settle`] must follow.
    pub(super) async fn tick(
        &mut self,
        loaded: &LoadedPlugin,
        trigger: RunTrigger,
        scheduled: Option<Offer>,
        control: Control,
        may_start: impl FnOnce(&State) -> bool,
    ) -> TickResult {
        let identity = self.identity(scheduled.as_ref().map(Offer::identity));
        let scheduled = scheduled.filter(|offer| *offer.identity() == identity);
        let current = OnceLock::new();
        let leader = &self.leader;
        let (requests, tracker) = (&self.requests, &self.tracker);
        let ticking = pin!(tick(
            &leader.capabilities,
            loaded,
            &leader.identity,
            control,
            |host| {
                if !may_start(&host.view.state) {
                    return Err(BackendError::LeaseLost);
                }
                host.input = requests.input();
                let (identity, mut writes) = match scheduled {
                    Some(offer) => offer.accept(loaded.name(), host.now),
                    None => (identity.clone(), Vec::new()),
                };
                writes.extend(requests.pin(&identity));
                tracker.tick_began(
                    &loaded.manifest().version,
                    trigger,
                    &identity.id,
                    &host.notes,
                );
                let run = current.get_or_init(|| CurrentRun::new(identity, trigger, writes));
                host.run = Some(run.clone());
                Ok(())
            },
        ));
        let counts = health_report::counts(loaded, requests.input().is_some());
        let ticking = pin!(self.runs.during(ticking));
        let mut ticked = match counts {
            true => self.health.during(ticking).await,
            false => ticking.await,
        };
        ticked.trigger = Some(trigger);
        (ticked.run, ticked.id_use) = match current.get() {
            Some(run) => (Some(run.identity.clone()), run.id_use()),
            None => (Some(identity.clone()), IdUse::Unread),
        };
        requests.attribute(&mut ticked);
        tracker.tick_ended(&ticked);
        if counts {
            self.health.ticked(loaded, &ticked).await;
        }
        ticked
    }

    /// Adds a tick to the history, and applies it to the requests that it served. Returns those
    /// that have ended.
    pub(super) async fn settle(
        &mut self,
        loaded: &LoadedPlugin,
        ticked: &TickResult,
    ) -> Vec<RequestedRun> {
        let run = self.runs.note(loaded, ticked).await;
        let ended = Box::pin(self.requests.settle(ticked, run)).await;
        self.report_exhausted(loaded, ticked.run.as_ref()).await;
        ended
    }

    /// Reports a request that has used all its attempts, if there is one.
    async fn report_exhausted(&mut self, loaded: &LoadedPlugin, run: Option<&RunIdentity>) {
        if let Some(request) = self.requests.exhausted.take()
            && health_report::counts(loaded, request.input.is_some())
        {
            let reason = request.reason.unwrap_or_default();
            let reason = match self.health.last_error(run) {
                Some(error) => format!("{reason} ({error})"),
                None => reason,
            };
            self.health
                .given_up(loaded, run, request.state.as_str(), reason)
                .await;
        }
    }

    /// Records the current run so far, and returns its requests to the queue.
    pub(super) async fn interrupt(&mut self) {
        self.end_entry().await;
        self.requests.release().await;
    }

    async fn end_entry(&mut self) {
        self.tracker.interrupt();
        self.runs.flush().await;
    }

    pub(super) fn history(&self) -> &RunRecorder {
        &self.runs
    }
}

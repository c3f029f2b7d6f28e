//! Runs one plugin's live ticks, records their runs and settles their requests. Nodes and single
//! passes differ only in when they call it.

use std::pin::pin;
use std::sync::Arc;

use aedile_engine::Control;
use aedile_state::State;
use tokio_util::sync::CancellationToken;

use super::activity::RunTracker;
use super::policy::{Queue, Trigger};
use super::requests::{QueueOwner, Requests};
use super::runs::RunRecorder;
use super::{LeaderIdentity, PluginHealthRegistry, TickResult, tick};
use crate::backend::Live;
use crate::capability::Capabilities;
use crate::control::RequestedRun;
use crate::model::trigger::RunTrigger;
use crate::source::{LoadedPlugin, PluginSet};

/// What the runners of one term share.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) capabilities: Arc<Capabilities<Live>>,
    pub(crate) identity: Arc<LeaderIdentity>,
    pub(crate) health: Arc<PluginHealthRegistry>,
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
    requests: Requests,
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
            leader: leader.clone(),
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
        if is_new_run || claimed.is_none() {
            self.end_entry().await;
        }
        claimed
    }

    /// Runs one tick, which serves the claimed requests if there are any. `on_state` sees the state
    /// that it starts from. [`Self::settle`] must follow.
    pub(super) async fn tick(
        &mut self,
        loaded: &LoadedPlugin,
        trigger: RunTrigger,
        control: Control,
        on_state: impl FnOnce(&State),
    ) -> TickResult {
        let leader = &self.leader;
        let (requests, tracker) = (&self.requests, &self.tracker);
        let ticking = pin!(tick(
            &leader.capabilities,
            loaded,
            &leader.identity,
            control,
            |host| {
                on_state(&host.view.state);
                host.input = requests.input();
                tracker.tick_began(&loaded.manifest().version, trigger, &host.notes);
            },
        ));
        let mut ticked = self.runs.during(ticking).await;
        ticked.trigger = Some(trigger);
        requests.attribute(&mut ticked);
        tracker.tick_ended(&ticked);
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
        Box::pin(self.requests.settle(ticked, run)).await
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

    /// The input of the current run.
    pub(super) fn input(&self) -> Option<String> {
        self.requests.input()
    }

    pub(super) fn history(&self) -> &RunRecorder {
        &self.runs
    }
}

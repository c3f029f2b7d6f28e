//! The live ticks of a single pass: the requested runs, then every plugin until it is idle.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_engine::Control;

use super::drain::{MAX_UNSEEN_TICKS, Ticker, drain};
use super::policy::Queue;
use super::request_sweep::Sweep;
use super::rerun::{PassActivity, Rerun};
use super::runner::{Leader, Runner};
use super::status::TickStatus;
use super::{TickResult, ownership};
use crate::backend::BackendError;
use crate::control::requested::queue::runnable_runs;
use crate::model::trigger::{Items, RunTrigger};
use crate::source::{LoadedPlugin, PluginSet};

/// How long a tick waits for the holder of the plugin's previous lease.
const OWNERSHIP_WAIT: Duration = Duration::from_secs(30);

/// One pass over a set of plugins.
pub(crate) struct Pass<'a, C> {
    leader: Leader,
    set: &'a PluginSet,
    control: C,
    runners: BTreeMap<String, Runner>,
    /// What each plugin has reported, apart from its requested runs.
    items: BTreeMap<String, Items>,
    /// What a plugin has done for requests without an input, if that takes the place of its own run.
    served: BTreeMap<String, PassActivity>,
    pub(crate) ticks: u64,
    /// The plugins whose runs failed or remain, with the reason.
    pub(crate) failures: Vec<(String, String)>,
    /// The plugins that were not ticked again, although they may have more work.
    pub(crate) stopped: Vec<String>,
}

impl<'a, C: Fn() -> Control + Send> Pass<'a, C> {
    pub(crate) fn new(leader: Leader, set: &'a PluginSet, control: C) -> Self {
        Self {
            leader,
            set,
            control,
            runners: BTreeMap::new(),
            items: BTreeMap::new(),
            served: BTreeMap::new(),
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
            if !loaded.canary_only && !matches!(guards.is_store_refused().await, Ok(true)) {
                let served = self.serve_queue(loaded).await;
                self.runner(name).interrupt().await;
                served?;
            }
            if let left @ 1.. = waiting() {
                let reason = format!("requested runs left for the next pass: {left}");
                self.failures.push((name.clone(), reason));
            }
        }
        Sweep::new(&self.leader.queue_owner()).round(self.set).await;
        Ok(())
    }

    async fn serve_queue(&mut self, loaded: &LoadedPlugin) -> Result<(), BackendError> {
        let (name, set) = (loaded.name(), self.set);
        let last_tick = self.ticks + MAX_UNSEEN_TICKS;
        let mut activity = PassActivity::default();
        while self.ticks < last_tick {
            self.leader.tasks.guards.authority()?;
            let runner = self.runner(name);
            if let Queue::Empty | Queue::Delayed(_) = runner.queue(loaded, set).await {
                break;
            }
            if runner.claim(loaded, set).await.is_some() {
                let ticked = self.run_tick(loaded, RunTrigger::Request).await;
                if ticked.end.lost {
                    return Err(BackendError::LeaseLost);
                }
                if ticked.status() == TickStatus::Waiting {
                    break;
                }
                if !ticked.had_input && !ticked.is_retry {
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

    /// Ticks every plugin until nothing is left to do.
    pub(crate) async fn drain(&mut self) -> Result<(), BackendError> {
        let guards = self.leader.tasks.guards.clone();
        let drained = drain(&guards, self.set, self).await;
        for runner in self.runners.values_mut() {
            runner.interrupt().await;
        }
        for plugin in drained? {
            let name = plugin.loaded.name();
            let items = self.items.get(name).copied().unwrap_or_default();
            if let Some(failed) = items.describe_failed() {
                tracing::warn!(plugin = name, "{failed}");
            }
            if let Some(reason) = plugin.failure {
                self.failures.push((name.to_owned(), reason));
            } else if plugin.activity.rerun() == Rerun::Stopped {
                tracing::warn!(
                    plugin = name,
                    "the plugin may have work left: its last tick changed its keys, but a pass repeats a \
                     plugin that has sent a request or committed SQL only while it reports `more`"
                );
                self.stopped.push(name.to_owned());
            }
        }
        Ok(())
    }

    async fn run_tick(&mut self, loaded: &LoadedPlugin, trigger: RunTrigger) -> TickResult {
        let owner = self.leader.queue_owner();
        let acquiring = Box::pin(ownership::acquire(&owner, loaded.name(), &owner.stop));
        let error = match owner.clock.timeout(OWNERSHIP_WAIT, acquiring).await {
            Ok(Some(())) => None,
            Ok(None) => Some(BackendError::LeaseLost),
            Err(_) => Some(BackendError::Unavailable(
                "a node runs this plugin under another lease".to_owned(),
            )),
        };
        let control = (self.control)();
        let runner = self.runner(loaded.name());
        let ticked = match error {
            None => runner.tick(loaded, trigger, None, control, |_| true).await,
            Some(error) => TickResult::not_started(owner.clock.unix(), error),
        };
        let ended = runner.settle(loaded, &ticked).await;
        self.ticks += 1;
        let reason = match ticked.end.failure {
            Some(_) if trigger == RunTrigger::Request => Some(ticked.end.text.clone()),
            None if trigger == RunTrigger::Request && ticked.end.wait.is_some() => {
                Some(ticked.end.text.clone())
            }
            // A pass only warns of a backup that has failed.
            None if ticked.noted.failed_backup.is_some() => None,
            _ => ended.into_iter().find_map(|request| request.reason),
        };
        if let Some(reason) = reason {
            let failure = format!("run {}: {reason}", ticked.requests.join(", "));
            self.failures.push((loaded.name().to_owned(), failure));
        }
        ticked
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
    async fn tick(&mut self, loaded: &LoadedPlugin) -> TickResult {
        let ticked = self.run_tick(loaded, RunTrigger::Pass).await;
        let items = self.items.entry(loaded.name().to_owned()).or_default();
        items.add(ticked.items());
        ticked
    }

    fn earlier_activity(&self, plugin: &str) -> PassActivity {
        self.served.get(plugin).copied().unwrap_or_default()
    }
}

//! Deployed plugins: revisions from the log, with modules from the object store.
//!
//! Each plugin runs its latest loadable revision. The current version keeps running until a
//! newer one is ready, so several quick deploys cause a single swap, unless it may not
//! [stand in](aedile_control::revisions::stand_in). Revisions and instances [share](super::shared) a module.

mod deployment;
mod fetch;
mod select;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use aedile_clock::{BootInstant, SharedClock};
use aedile_control as control;
use aedile_control::keys::key_subject::{Topic, subject};
use aedile_control::model::entropy::Entropy;
use aedile_control::{Problem, RolledBack, Wanted};
use aedile_state::{KeyWatch, Mode, State};
pub(crate) use fetch::{RevisionLoader, Viability};
use tokio::sync::mpsc;
use tokio::task::{Id, JoinError, JoinSet};

use self::deployment::Deployment;
use self::fetch::{FetchError, Job};
use self::select::{Failed, LoadState};
use super::failure::backoff;
use super::load::LoadedJob;

/// The rollout status of a deployed plugin on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deployed {
    pub(crate) wanted: Wanted,
    /// When the wanted revision was written. It tells that from a lost one with the same number.
    pub(crate) written_at: Option<i64>,
    pub(crate) rolled_back: Option<RolledBack>,
}

/// The result of a load task.
struct Fetched {
    job: Job,
    outcome: Result<Arc<LoadedJob>, FetchError>,
}

/// The deployed plugins of this node.
pub(crate) struct Deployments {
    loader: Arc<RevisionLoader>,
    clock: SharedClock,
    entropy: Entropy,
    keys: KeyWatch,
    plugins: BTreeMap<String, Deployment>,
    tasks: JoinSet<Fetched>,
    running: HashMap<Id, (String, u64)>,
    compiling: mpsc::UnboundedSender<(String, u64)>,
    stages: mpsc::UnboundedReceiver<(String, u64)>,
}

impl std::fmt::Debug for Deployments {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Deployments")
            .field("plugins", &self.plugins)
            .finish_non_exhaustive()
    }
}

impl Deployments {
    pub(crate) fn new(loader: RevisionLoader, clock: SharedClock, seed: Option<u64>) -> Self {
        let (compiling, stages) = mpsc::unbounded_channel();
        Self {
            loader: Arc::new(loader),
            clock,
            entropy: Entropy::new(seed),
            keys: KeyWatch::default(),
            plugins: BTreeMap::new(),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            compiling,
            stages,
        }
    }

    pub(crate) fn loader(&self) -> Arc<RevisionLoader> {
        self.loader.clone()
    }

    /// Reads new revisions and starts loading them. Returns whether any revision has changed.
    pub(crate) fn refresh(&mut self, state: &State) -> bool {
        let changed = self.keys.advance(state);
        if !changed
            .iter()
            .any(|key| matches!(subject(key), Some((_, Topic::Revisions))))
        {
            return false;
        }
        if Mode::of(state).reloads_after_lost_rows() {
            self.forget_lost(state, &changed);
        }
        let names = control::names(state);
        // A log restored from a backup may have fewer plugins.
        self.plugins
            .retain(|name, _| names.binary_search(name).is_ok());
        for name in names {
            let head = deployment::head(
                state,
                &name,
                self.plugins.get(&name).map(|deployment| deployment.head),
            );
            let deployment = self.plugins.entry(name.clone()).or_default();
            if deployment.head != head || deployment.is_pruned(state, &name) {
                deployment.read(state, &name, head);
            }
        }
        self.advance();
        true
    }

    /// Forgets each plugin of which a known revision is lost, so that no such version runs while its
    /// replacement loads. Apart from a prune, only a loss or a restore changes a revision.
    fn forget_lost(&mut self, state: &State, changed: &[Arc<str>]) {
        for key in changed {
            if let Some((name, Topic::Revisions)) = subject(key)
                && let Some(deployment) = self.plugins.get(name)
                && **key == *control::revision_key(name, deployment.head)
                && deployment.head >= control::first_number(state, name)
            {
                self.plugins.remove(name);
                self.running.retain(|_, (plugin, _)| plugin != name);
            }
        }
    }

    /// Selects the revisions to run and starts the loads that they need.
    fn advance(&mut self) {
        let now = self.clock.boot();
        let plugins = self.plugins.values();
        let retried = plugins
            .filter_map(|deployment| deployment.due_module(now))
            .collect();
        for (name, deployment) in &mut self.plugins {
            let builtin = self.loader.builtins.get(name);
            deployment.join_retries(&retried, now);
            for (job, claim) in deployment.settle(name, builtin, &self.loader.modules, now) {
                let loader = self.loader.clone();
                let compiling = self.compiling.clone();
                let index = (job.name.clone(), job.number);
                let task = self.tasks.spawn(async move {
                    let outcome = loader.load(&job, claim, &compiling).await;
                    Fetched { job, outcome }
                });
                self.running.insert(task.id(), index);
            }
        }
    }

    /// Waits until a load makes progress or a retry is due. Cancel safe.
    pub(crate) async fn progress(&mut self) {
        let due = self.due();
        let clock = self.clock.clone();
        let retry = async {
            match due {
                Some(due) => clock.sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            // Polled first, because a task sends this before it ends.
            Some((name, number)) = self.stages.recv() => self.fetched(&name, number),
            Some(task) = self.tasks.join_next_with_id(), if !self.tasks.is_empty() => self.joined(task),
            () = retry => {}
        }
        // Advancing visits every plugin, so one pass serves all the loads that have made progress.
        while let Ok((name, number)) = self.stages.try_recv() {
            self.fetched(&name, number);
        }
        while let Some(task) = self.tasks.try_join_next_with_id() {
            self.joined(task);
        }
        self.advance();
    }

    fn fetched(&mut self, name: &str, number: u64) {
        if let Some(deployment) = self.plugins.get_mut(name) {
            deployment.compiling(number);
        }
    }

    fn joined(&mut self, task: Result<(Id, Fetched), JoinError>) {
        let (id, outcome) = match task {
            Ok((id, fetched)) => (id, Ok(fetched)),
            Err(error) => (error.id(), Err(error.to_string())),
        };
        if let Some((name, number)) = self.running.remove(&id) {
            self.ended(&name, number, outcome);
        }
    }

    fn ended(&mut self, name: &str, number: u64, outcome: Result<Fetched, String>) {
        let (retry_at, tries) = self.next_try(name, number);
        let verdict = match outcome {
            Ok(Fetched {
                outcome: Ok(loaded),
                ..
            }) => LoadState::Ready(loaded),
            Ok(Fetched {
                outcome: Err(FetchError::Permanent(verdict)),
                ..
            }) => {
                match &verdict {
                    LoadState::Refused(reason) => {
                        tracing::error!(plugin = name, revision = number, %reason, "revision refused");
                    }
                    _ => tracing::warn!(
                        plugin = name,
                        revision = number,
                        "revision is missing grants and needs approval"
                    ),
                }
                verdict
            }
            Ok(Fetched {
                outcome: Err(FetchError::Failed { reason, transient }),
                job,
            }) => {
                if transient {
                    tracing::warn!(plugin = name, revision = number, %reason, "revision is not available yet");
                } else {
                    let digest = job.record.module.digest().unwrap_or_default();
                    tracing::error!(plugin = name, revision = number, digest, %reason, "revision refused");
                }
                LoadState::Failed(Failed {
                    reason,
                    transient,
                    tries,
                    retry_at,
                })
            }
            Err(reason) => {
                tracing::error!(plugin = name, revision = number, %reason, "revision load task failed");
                LoadState::Failed(Failed {
                    reason,
                    transient: true,
                    tries,
                    retry_at,
                })
            }
        };
        if let Some(deployment) = self.plugins.get_mut(name) {
            deployment.found(number, verdict);
        }
    }

    /// The retry time and attempt count for a revision that has just failed.
    fn next_try(&self, name: &str, number: u64) -> (BootInstant, u32) {
        let before = self
            .plugins
            .get(name)
            .map_or(0, |deployment| deployment.tries(number));
        (
            self.clock.boot() + self.entropy.spread(backoff(before)),
            before.saturating_add(1),
        )
    }

    /// When the next failed revision is due.
    fn due(&self) -> Option<BootInstant> {
        self.plugins
            .values()
            .filter_map(|deployment| deployment.retry_at)
            .min()
    }

    /// Waits until every required load has been attempted once.
    pub(crate) async fn settled(&mut self) {
        while !self.tasks.is_empty() {
            self.progress().await;
        }
    }

    /// The deployed names, which plugin files cannot use, with their latest revisions.
    pub(crate) fn names(&self) -> impl Iterator<Item = (&str, u64)> {
        self.plugins
            .iter()
            .filter(|(_, deployment)| !deployment.removed())
            .map(|(name, deployment)| (name.as_str(), deployment.head))
    }

    /// The version selected for each name, if any.
    pub(crate) fn chosen(&self) -> impl Iterator<Item = (&str, Option<&Arc<LoadedJob>>)> {
        self.plugins
            .iter()
            .map(|(name, deployment)| (name.as_str(), deployment.chosen()))
    }

    pub(crate) fn status(&self) -> BTreeMap<String, Deployed> {
        self.plugins
            .iter()
            .map(|(name, deployment)| (name, deployment.removed(), deployment.status(name)))
            // A rollback to the built-in module is stored as a removal, but must be
            // reported.
            .filter(|(_, removed, status)| !removed || status.rolled_back.is_some())
            .map(|(name, _, status)| (name.clone(), status))
            .collect()
    }

    /// The latest revisions that cannot run, with the reasons.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.plugins
            .iter()
            .filter_map(|(name, deployment)| deployment.problem(name))
            .collect()
    }
}

//! Deployed plugins: revisions from the log, with modules from the object store.
//!
//! Each plugin runs its latest loadable revision. The current version keeps running until a
//! newer one is ready, so several quick deploys cause a single swap. Revisions share a
//! compiled module, which is dropped with the last revision that uses it.

mod entry;
mod fetch;
mod one;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_engine::Plugin;
use aedile_state::State;
use tokio::sync::mpsc;
use tokio::task::{Id, JoinSet};

pub(crate) use fetch::Kit;
pub(crate) use one::SELF;

use self::entry::{Failed, Verdict};
use self::fetch::{FetchError, Job};
use self::one::Deployment;
use super::Problem;
use super::load::LoadedPlugin;
use crate::control::{self, ModuleRef, StoredModule};
use crate::model::entropy::Entropy;
use crate::model::status::{RolledBack, Wanted};

/// Bounds of the backoff between attempts to load a revision.
const FIRST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(60);

/// The rollout status of a deployed plugin on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deployed {
    pub(crate) wanted: Wanted,
    pub(crate) rolled_back: Option<RolledBack>,
}

/// The cache key of a compiled module.
fn key(stored: &StoredModule) -> (String, Option<String>) {
    (stored.digest.clone(), stored.signature.clone())
}

/// The result of a load task.
struct Fetched {
    job: Job,
    outcome: Result<Arc<LoadedPlugin>, FetchError>,
}

/// The deployed plugins of this node.
pub(crate) struct Deployments {
    kit: Arc<Kit>,
    clock: SharedClock,
    entropy: Entropy,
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
    pub(crate) fn new(kit: Kit, clock: SharedClock, seed: Option<u64>) -> Self {
        let (compiling, stages) = mpsc::unbounded_channel();
        Self {
            kit: Arc::new(kit),
            clock,
            entropy: Entropy::new(seed),
            plugins: BTreeMap::new(),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            compiling,
            stages,
        }
    }

    /// Reads new revisions and starts loading them. Cheap if there are none.
    pub(crate) fn look(&mut self, state: &State) {
        let names = control::names(state);
        // A log restored from a backup may have fewer plugins.
        self.plugins
            .retain(|name, _| names.binary_search(name).is_ok());
        for name in names {
            let head = one::head(state, &name, self.plugins.get(&name).map(|one| one.head));
            let deployment = self.plugins.entry(name.clone()).or_default();
            if deployment.head != head {
                deployment.read(state, &name, head);
            }
        }
        self.advance();
    }

    /// Selects the revisions to run and starts the loads that they need.
    fn advance(&mut self) {
        let now = self.clock.boot();
        let compiled = self.compiled();
        for (name, deployment) in &mut self.plugins {
            let builtin = self.kit.builtins.get(name);
            for mut job in deployment.settle(name, builtin, now) {
                if let ModuleRef::Stored(stored) = &job.record.module {
                    job.compiled = compiled.get(&key(stored)).cloned();
                }
                let (kit, compiling) = (self.kit.clone(), self.compiling.clone());
                let place = (job.name.clone(), job.number);
                let task = self.tasks.spawn(async move {
                    let outcome = kit.load(&job, &compiling).await;
                    Fetched { job, outcome }
                });
                self.running.insert(task.id(), place);
            }
        }
    }

    /// The compiled modules by digest and signature. A different signature must be verified
    /// again.
    fn compiled(&self) -> BTreeMap<(String, Option<String>), Plugin> {
        self.plugins
            .values()
            .flat_map(Deployment::compiled)
            .map(|(stored, plugin)| (key(stored), plugin.clone()))
            .collect()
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
            Some((name, number)) = self.stages.recv() => {
                if let Some(deployment) = self.plugins.get_mut(&name) {
                    deployment.compiling(number);
                }
            }
            Some(ended) = self.tasks.join_next_with_id(), if !self.tasks.is_empty() => {
                let (id, outcome) = match ended {
                    Ok((id, fetched)) => (id, Ok(fetched)),
                    Err(error) => (error.id(), Err(error.to_string())),
                };
                if let Some((name, number)) = self.running.remove(&id) {
                    self.ended(&name, number, outcome);
                }
            }
            () = retry => {}
        }
        self.advance();
    }

    fn ended(&mut self, name: &str, number: u64, outcome: Result<Fetched, String>) {
        let (again, tries) = self.next_try(name, number);
        let verdict = match outcome {
            Ok(Fetched {
                outcome: Ok(loaded),
                ..
            }) => Verdict::Ready(loaded),
            Ok(Fetched {
                outcome: Err(FetchError::Verdict(verdict)),
                ..
            }) => {
                match &verdict {
                    Verdict::Refused(reason) => {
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
                outcome: Err(FetchError::Failed { reason, passing }),
                job,
            }) => {
                if passing {
                    tracing::warn!(plugin = name, revision = number, %reason, "revision is not available yet");
                } else {
                    let digest = job.record.module.digest().unwrap_or_default();
                    tracing::error!(plugin = name, revision = number, digest, %reason, "revision refused");
                }
                Verdict::Failed(Failed {
                    reason,
                    passing,
                    tries,
                    again,
                })
            }
            Err(reason) => {
                tracing::error!(plugin = name, revision = number, %reason, "revision load task failed");
                Verdict::Failed(Failed {
                    reason,
                    passing: true,
                    tries,
                    again,
                })
            }
        };
        if let Some(deployment) = self.plugins.get_mut(name) {
            deployment.found(number, verdict);
        }
    }

    /// The retry time and attempt count for a revision that has just failed.
    fn next_try(&self, name: &str, number: u64) -> (BootInstant, u32) {
        let before = self.plugins.get(name).map_or(0, |one| one.tries(number));
        let wait = (FIRST * (1 << before.min(16))).min(LONGEST);
        (
            self.clock.boot() + self.entropy.spread(wait),
            before.saturating_add(1),
        )
    }

    /// When the next failed revision is due.
    fn due(&self) -> Option<BootInstant> {
        self.plugins.values().filter_map(|one| one.again).min()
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
            .filter(|(_, one)| !one.removed())
            .map(|(name, one)| (name.as_str(), one.head))
    }

    /// The version selected for each name, if any.
    pub(crate) fn chosen(&self) -> impl Iterator<Item = (&str, Option<&Arc<LoadedPlugin>>)> {
        self.plugins
            .iter()
            .map(|(name, one)| (name.as_str(), one.chosen()))
    }

    pub(crate) fn status(&self) -> BTreeMap<String, Deployed> {
        self.plugins
            .iter()
            .map(|(name, one)| (name, one.removed(), one.status(name)))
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
            .filter_map(|(name, one)| one.problem(name))
            .collect()
    }
}

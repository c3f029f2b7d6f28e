//! The state that a node's tasks share for the life of the process.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};

use aedile_clock::{SharedClock, UnixMillis, watch};
use aedile_control::hold::LostHolds;
use aedile_control::model::entropy::Entropy;
use aedile_control::model::schedule::FailurePolicy;
use aedile_control::model::watchdog::Watchdog;
use aedile_control::node::stop_file;
use aedile_control::node::stop_file::StopList;
use aedile_control::parked::ParkedIndex;
use aedile_control::revisions::rollback::is_withdrawn;
use aedile_control::{ArchiveHealth, RuntimeOptions, hold};
use aedile_guard::backend::{ClockGuard, Live, fence};
use aedile_guard::{Guards, StoreTrust};
use aedile_lease::{Authority, Freezer, Term};
use aedile_log::Log;
use aedile_outbound::Services;
use aedile_picomq::{DeferredDeletes, Gc, RetryPolicy, Window};
use aedile_state::State;
use aedile_storage::Store;
use tokio_util::sync::CancellationToken;

use super::admission::AdmissionState;
use super::lease_state::LeaseState;
use super::store_health::StoreHealth;
use super::truncation::Unarchived;
use crate::scheduler::JobStats;
use crate::source::{CurrentJobs, JobSet};
use crate::tasks::TermTasks;
use crate::tasks::health::HealthCache;

/// The options and adapters that a node starts with.
#[derive(Debug)]
pub(crate) struct Dependencies {
    pub(crate) options: RuntimeOptions,
    pub(crate) services: Services,
    pub(crate) clock: SharedClock,
    pub(crate) log: Log,
    pub(crate) store: Store,
    pub(crate) freezer: Freezer,
    pub(crate) entropy: Arc<Entropy>,
}

/// The plugins on this node.
#[derive(Debug)]
pub(crate) struct Plugins {
    pub(crate) set: Arc<watch::Sender<Arc<JobSet>>>,
    pub(crate) stops: Arc<watch::Sender<Arc<StopList>>>,
    pub(crate) stats: Arc<JobStats>,
}

impl Plugins {
    fn new(deps: &Dependencies, set: JobSet) -> Self {
        let options = &deps.options;
        let policy = FailurePolicy {
            failures: options.failures,
            quarantine: options.quarantine,
            reject_wait: options.reject_wait,
        };
        // Read it here so that it applies from the first tick.
        let stops = stop_file::read(options.stop_file.as_deref());
        Self {
            set: Arc::new(watch::Sender::new(Arc::new(set))),
            stops: Arc::new(watch::Sender::new(Arc::new(stops))),
            stats: Arc::new(JobStats::new(deps.clock.clone(), policy)),
        }
    }

    /// The plugins under the shared lease that neither the stop file nor a later revision stops. If
    /// `only` names any, the others are left out.
    pub(crate) fn for_single_pass(&self, state: &State, only: &[String]) -> JobSet {
        let mut set = JobSet::clone(&self.set.borrow());
        let stops = self.stops.borrow().clone();
        set.plugins.retain(|name, loaded| {
            let is_stopped = stops.stops(name) || is_withdrawn(state, name, loaded.revision);
            loaded.settings.lease.is_none() && !is_stopped
        });
        if !only.is_empty() {
            set.plugins.retain(|name, _| only.contains(name));
            set.problems.retain(|problem| {
                problem
                    .plugin
                    .as_ref()
                    .is_some_and(|name| only.contains(name))
            });
        }
        set
    }
}

/// Node-wide state. Everything here outlives a term.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) deps: Dependencies,
    pub(crate) leases: LeaseState,
    pub(crate) plugins: Plugins,
    pub(crate) job_health: Arc<HealthCache>,
    pub(crate) admission: AdmissionState,
    pub(crate) store_health: StoreHealth,
    /// What the archive monitor has last found.
    pub(crate) observed_archive: Mutex<Option<ArchiveHealth>>,
    pub(crate) unarchived: Unarchived,
    pub(crate) clock_guard: Arc<ClockGuard>,
    pub(crate) deferred: Arc<DeferredDeletes>,
    pub(crate) parked: ParkedIndex,
    pub(crate) lost_holds: LostHolds,
    /// Since when there had been no usable backup, as reported before this node started.
    pub(crate) backups_absent_since: OnceLock<Option<i64>>,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) started: UnixMillis,
    /// Whether the node has caught up with the log at least once.
    pub(crate) caught_up: AtomicBool,
}

impl NodeContext {
    pub(crate) fn new(
        deps: Dependencies,
        leases: LeaseState,
        set: JobSet,
        tries: RetryPolicy,
    ) -> Arc<Self> {
        let clock_guard = Arc::<ClockGuard>::default();
        let job_health =
            HealthCache::new(deps.log.clone(), deps.clock.clone(), clock_guard.clone());
        Arc::new(Self {
            job_health: Arc::new(job_health),
            plugins: Plugins::new(&deps, set),
            watchdog: Arc::new(Watchdog::new(deps.clock.clone())),
            started: deps.clock.unix(),
            deps,
            leases,
            admission: AdmissionState::default(),
            store_health: StoreHealth::default(),
            observed_archive: Mutex::default(),
            unarchived: Unarchived::default(),
            clock_guard,
            deferred: Arc::new(DeferredDeletes::new(tries)),
            parked: ParkedIndex::default(),
            lost_holds: LostHolds::default(),
            backups_absent_since: OnceLock::new(),
            caught_up: AtomicBool::new(false),
        })
    }

    /// The current problem with the store, as found by a term or by a health check.
    pub(crate) fn store_suspect(&self) -> Option<String> {
        if let Some(refusal) = self.admission.refusal(&self.deps.log) {
            return Some(refusal.reason);
        }
        let view = self.deps.log.view();
        self.leases
            .find_in_terms(|term| term.gc.store_problem(&view.state))
            .or_else(|| self.store_health.problem())
    }

    /// Whether a hold or an undelete window is in force, which PicoMQ's cleaner would ignore.
    pub(crate) fn protects_data(&self) -> bool {
        !self.deps.options.min_age.is_zero() || hold::any(&self.deps.log.view().state)
    }

    /// Builds the tasks for a term. They send nothing once `hard` is cancelled.
    pub(crate) fn tasks(
        &self,
        term: &Term,
        authority: Authority,
        hard: CancellationToken,
    ) -> Arc<TermTasks<Live>> {
        let backend = Live {
            log: aedile_log::for_term(&self.deps.log),
            store: self.deps.store.clone(),
            authority,
            clock: self.deps.clock.clone(),
            clock_guard: self.clock_guard.clone(),
            stop: hard,
            catch_up: self.deps.options.catch_up,
            fence: fence(term),
            plugins: Box::new(CurrentJobs(self.plugins.set.subscribe())),
        };
        let trust = StoreTrust::new(self.deps.options.confirm_empty_store)
            .following(self.admission.knowledge.subscribe());
        let options = &self.deps.options;
        let guards = Guards::new(backend, trust, self.deps.entropy.clone())
            .with_services(self.deps.services.clone())
            .with_quotas(options.quotas);
        let gc = Gc::new(guards, options.gc)
            .with_deferred(self.deferred.clone())
            .with_window(Window::new(options.min_age));
        Arc::new(TermTasks {
            health: Some(self.job_health.clone()),
            ..TermTasks::new(gc)
        })
    }
}

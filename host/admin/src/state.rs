//! State shared by the HTTP handlers.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_control::{ClusterReport, JobHealth, Jobs, Status};
use aedile_ops::listed_jobs;
use aedile_ops::runs::RunSearch;
use aedile_runtime::{Observer, known_facts};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::cluster_cache::ClusterCache;
use crate::feeds::Feeds;
use crate::history::History;
use crate::options::AdminOptions;
use crate::rate_limit::RateLimit;
use crate::run_searches::{Found, RunSearches};

/// Maximum number of concurrent requests.
const REQUESTS: usize = 64;
/// Maximum number of running or queued child-process requests. Only one runs at a time,
/// because each may load the whole metadata state.
const TASKS: usize = 8;
/// Maximum number of event streams. It is below the per-peer connection limit, because all
/// clients may share one proxy.
const STREAMS: usize = 128;

/// The state of this node's measurement of the store.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageRefresh {
    /// Setting this starts a scan.
    pub(crate) running: bool,
    /// Why the last scan failed.
    pub(crate) error: Option<String>,
}

/// The node's observer, cached data and request limits.
#[derive(Debug)]
pub(crate) struct AppState {
    pub(crate) observer: Observer,
    pub(crate) clock: SharedClock,
    pub(crate) options: AdminOptions,
    /// The result of the latest database poll.
    pub(crate) cache: watch::Sender<Arc<ClusterCache>>,
    run_searches: RunSearches,
    pub(crate) events: Feeds,
    pub(crate) usage: watch::Sender<UsageRefresh>,
    history: Mutex<History>,
    pub(crate) requests: Semaphore,
    pub(crate) streams: Arc<Semaphore>,
    /// Permits for running and queued child-process requests.
    pub(crate) tasks: Semaphore,
    /// The single permit to run a child process.
    pub(crate) program: Semaphore,
    /// Rate limiter for authenticated requests.
    pub(crate) trusted: RateLimit,
    /// Rate limiter for all other requests.
    pub(crate) others: RateLimit,
    /// Cancelled on shutdown.
    pub(crate) stop: CancellationToken,
}

impl AppState {
    pub(crate) fn new(observer: Observer, options: AdminOptions, stop: CancellationToken) -> Self {
        let clock = observer.clock().clone();
        Self {
            observer,
            options,
            cache: watch::Sender::default(),
            run_searches: RunSearches::new(),
            events: Feeds::default(),
            usage: watch::Sender::default(),
            history: Mutex::default(),
            requests: Semaphore::new(REQUESTS),
            streams: Arc::new(Semaphore::new(STREAMS)),
            tasks: Semaphore::new(TASKS),
            program: Semaphore::new(1),
            trusted: RateLimit::new(&clock),
            others: RateLimit::new(&clock),
            clock,
            stop,
        }
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn cache(&self) -> Arc<ClusterCache> {
        self.cache.borrow().clone()
    }

    /// The best report on each job, given this node's current status.
    pub(crate) fn reports(&self, own: &Status) -> Vec<ClusterReport> {
        self.cache().heartbeats(own).reports()
    }

    /// The status of all jobs, given this node's current one.
    pub(crate) fn jobs(&self, own: &Status) -> Jobs {
        let (view, facts) = (self.observer.log().view(), known_facts(&self.observer));
        let cache = self.cache();
        Jobs::join(
            &view.state,
            &facts,
            cache.heartbeats(own),
            self.database_now(),
        )
    }

    /// The health of the jobs that a summary shows, in its order.
    pub(crate) fn listed(&self, jobs: &Jobs) -> Vec<JobHealth> {
        listed_jobs(&self.observer.log().view().state, jobs)
    }

    /// The newest `limit` runs that match.
    pub(crate) async fn find_runs(&self, search: &RunSearch, limit: usize) -> Found {
        self.run_searches
            .find(&self.observer, &self.cache(), search, limit)
            .await
    }

    /// Log rows seen by the last poll but not yet applied; `None` before the first poll.
    pub(crate) fn log_lag(&self) -> Option<u64> {
        self.cache().lag(self.observer.log().view().index)
    }

    /// A lower bound on how long the oldest mark has been deletable; `None` if none is.
    pub(crate) fn oldest(&self) -> Option<Duration> {
        let window = self.observer.undelete_window();
        let window = window.map_or(0, |window| window.min_age_ms);
        let due = self.observer.oldest_due();
        let age = self.history().oldest(self.clock.boot(), due)?;
        Some(age.saturating_sub(Duration::from_millis(window)))
    }

    /// The estimated database time, in Unix milliseconds.
    pub(crate) fn database_now(&self) -> i64 {
        let offset = self.cache.borrow().offset_ms.unwrap_or(0);
        self.clock.unix().0.saturating_add(offset)
    }
}

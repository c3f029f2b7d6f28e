//! Cluster data cached from the database. Polling at a fixed interval keeps database load
//! independent of the number of clients.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_log::{Log, LogError, NodeRecord, RunRecord};
use aedile_runtime::LeaseStatus;

use crate::state::AppState;

/// Maximum number of runs, and of terms, read per poll.
const MAX_RUNS: u32 = 200;
/// The lease that PicoMQ nodes contend for too.
const SHARED: &str = "shared";
/// Time limit for one poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of the last successful poll.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterCache {
    /// When the poll finished; `None` before the first success.
    pub(crate) at: Option<BootInstant>,
    /// The error, if the most recent poll failed.
    pub(crate) error: Option<String>,
    /// Database time at the poll, in Unix milliseconds.
    pub(crate) now: i64,
    /// Milliseconds by which the database clock is ahead of this node's clock.
    pub(crate) offset_ms: Option<i64>,
    pub(crate) nodes: Vec<NodeRecord>,
    pub(crate) runs: Vec<Arc<RunRecord>>,
    pub(crate) leases: Vec<LeaseStatus>,
    /// Lease history records.
    pub(crate) terms: Vec<RunRecord>,
    /// Index of the last log row.
    pub(crate) tip: u64,
    /// The previous poll's `tip`, which this node should have applied by now.
    due: u64,
}

impl ClusterCache {
    /// Sets `due` from the previous poll.
    fn after(self, before: &Self) -> Self {
        // The log can shrink when a backup is restored; do not wait for removed rows.
        let due = before.tip.min(self.tip);
        Self { due, ..self }
    }

    /// Records a failed poll. The cached data is kept, and all known rows become due.
    fn failed(&mut self, error: String) {
        self.error = Some(error);
        self.due = self.tip;
    }

    /// Number of known log rows after `applied`; `None` before the first successful poll.
    pub(crate) fn lag(&self, applied: u64) -> Option<u64> {
        self.at.map(|_| self.tip.saturating_sub(applied))
    }

    /// The index of a row that has remained unapplied for a full poll interval, if any.
    pub(crate) fn overdue(&self, applied: u64) -> Option<u64> {
        (self.due > applied).then_some(self.due)
    }
}

/// Polls the database until shutdown.
pub(crate) async fn follow(app: Arc<AppState>) {
    let log = app.observer.log().clone();
    let work = async {
        loop {
            let result = app.clock.timeout(POLL_TIMEOUT, poll(&app, &log)).await;
            let error = match result {
                Ok(Ok(cache)) => {
                    if let Some(row) = cache.leases.iter().find(|row| row.name == SHARED) {
                        let next = app.options.ask * 2 + POLL_TIMEOUT;
                        let own = app.observer.status().holder;
                        app.history().record_poll(row, &own, app.clock.boot(), next);
                    }
                    let cache = cache.after(&app.cache());
                    app.cache.send_replace(Arc::new(cache));
                    None
                }
                Ok(Err(error)) => Some(error.to_string()),
                Err(elapsed) => Some(elapsed.to_string()),
            };
            if let Some(error) = error {
                app.cache
                    .send_modify(|cache| Arc::make_mut(cache).failed(error));
            }
            app.clock.sleep(app.options.ask).await;
        }
    };
    tokio::select! {
        biased;
        () = app.stop.cancelled() => {}
        () = work => {}
    }
}

async fn poll(app: &AppState, log: &Log) -> Result<ClusterCache, LogError> {
    let before = app.clock.unix().0;
    let now = log.database_now().await?.0;
    let after = app.clock.unix().0;
    let records = log.records();
    let leases = records.leases().await?;
    let nodes = records.nodes().await?;
    let runs = records.runs(MAX_RUNS).await?;
    let terms = records.terms(MAX_RUNS).await?;
    let tip = log.tip().await?;
    Ok(ClusterCache {
        at: Some(app.clock.boot()),
        error: None,
        now,
        offset_ms: Some(now - (before + (after - before) / 2)),
        nodes,
        terms,
        runs: runs.into_iter().map(Arc::new).collect(),
        leases: leases
            .into_iter()
            .map(|row| LeaseStatus::new(row, now))
            .collect(),
        tip,
        due: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn polled(tip: u64) -> ClusterCache {
        ClusterCache {
            at: Some(BootInstant::from_boot(Duration::from_secs(1))),
            tip,
            ..ClusterCache::default()
        }
    }

    #[test]
    fn a_row_is_overdue_after_two_polls() {
        assert_eq!(ClusterCache::default().lag(7), None);
        let first = polled(100).after(&ClusterCache::default());
        assert_eq!((first.lag(40), first.overdue(40)), (Some(60), None));
        let second = polled(150).after(&first);
        assert_eq!((second.lag(40), second.overdue(40)), (Some(110), Some(100)));
        // Rows first seen by the latest poll are not overdue yet.
        assert_eq!((second.lag(100), second.overdue(100)), (Some(50), None));
        assert_eq!((second.lag(151), second.overdue(151)), (Some(0), None));
    }

    #[test]
    fn failed_polls_count_and_removed_rows_are_not_overdue() {
        let mut cache = polled(100).after(&ClusterCache::default());
        cache.failed("no route".to_owned());
        assert_eq!(cache.overdue(99), Some(100));
        assert_eq!(polled(50).after(&cache).overdue(50), None);
    }
}

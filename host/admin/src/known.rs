//! Cluster data cached from the database. Polling at a fixed interval keeps database load
//! independent of the number of clients.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_log::{Log, LogError, NodeRecord, RunRecord};
use aedile_runtime::LeaseStatus;

use crate::site::Site;

/// Maximum number of runs, and of terms, read per poll.
const RUNS: u32 = 200;
/// The lease that PicoMQ nodes contend for too.
const SHARED: &str = "shared";
/// Time limit for one poll.
const LIMIT: Duration = Duration::from_secs(5);

/// The result of the last successful poll.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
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

impl Known {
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
pub(crate) async fn follow(site: Arc<Site>) {
    let log = site.observer.log().clone();
    let work = async {
        loop {
            let asked = site.clock.timeout(LIMIT, ask(&site, &log)).await;
            let error = match asked {
                Ok(Ok(known)) => {
                    if let Some(row) = known.leases.iter().find(|row| row.name == SHARED) {
                        let next = site.options.ask * 2 + LIMIT;
                        let own = site.observer.status().holder;
                        site.past().told(row, &own, site.clock.boot(), next);
                    }
                    let known = known.after(&site.known());
                    site.known.send_replace(Arc::new(known));
                    None
                }
                Ok(Err(error)) => Some(error.to_string()),
                Err(elapsed) => Some(elapsed.to_string()),
            };
            if let Some(error) = error {
                site.known
                    .send_modify(|known| Arc::make_mut(known).failed(error));
            }
            site.clock.sleep(site.options.ask).await;
        }
    };
    tokio::select! {
        biased;
        () = site.stop.cancelled() => {}
        () = work => {}
    }
}

async fn ask(site: &Site, log: &Log) -> Result<Known, LogError> {
    let before = site.clock.unix().0;
    let now = log.database_now().await?.0;
    let after = site.clock.unix().0;
    let records = log.records();
    let leases = records.leases().await?;
    let nodes = records.nodes().await?;
    let runs = records.runs(RUNS).await?;
    let terms = records.terms(RUNS).await?;
    let tip = log.tip().await?;
    Ok(Known {
        at: Some(site.clock.boot()),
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

    fn look(tip: u64) -> Known {
        Known {
            at: Some(BootInstant::from_boot(Duration::from_secs(1))),
            tip,
            ..Known::default()
        }
    }

    #[test]
    fn a_row_is_overdue_after_two_polls() {
        assert_eq!(Known::default().lag(7), None);
        let first = look(100).after(&Known::default());
        assert_eq!((first.lag(40), first.overdue(40)), (Some(60), None));
        let second = look(150).after(&first);
        assert_eq!((second.lag(40), second.overdue(40)), (Some(110), Some(100)));
        // Rows first seen by the latest poll are not overdue yet.
        assert_eq!((second.lag(100), second.overdue(100)), (Some(50), None));
        assert_eq!((second.lag(151), second.overdue(151)), (Some(0), None));
    }

    #[test]
    fn failed_polls_count_and_removed_rows_are_not_overdue() {
        let mut known = look(100).after(&Known::default());
        known.failed("no route".to_owned());
        assert_eq!(known.overdue(99), Some(100));
        assert_eq!(look(50).after(&known).overdue(50), None);
    }
}

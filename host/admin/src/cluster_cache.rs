//! Cluster data cached from the database. Polling at a fixed interval keeps database load
//! independent of the number of clients.

use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_control::{Heartbeats, LeaseStatus, Status};
use aedile_log::{NodeRecord, RunRecord};

/// How many runs, and how many terms, the cache holds. A node remembers at least as many of its own.
pub(crate) const MAX_RUNS: usize = 200;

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
    /// The id of the newest run before this poll. Rows can commit out of order, but those up to this
    /// one have had their time.
    pub(crate) settled: Option<i64>,
    /// How often the log had been reloaded before the poll. Ids can be used again after a reload.
    pub(crate) reloads: u64,
    /// Index of the last log row.
    pub(crate) tip: u64,
    /// The previous poll's `tip`, which this node should have applied by now.
    pub(crate) due: u64,
}

impl ClusterCache {
    /// The heartbeats, with this node's current status.
    pub(crate) fn heartbeats<'a>(&'a self, own: &'a Status) -> Heartbeats<'a> {
        Heartbeats {
            own: Some(own),
            nodes: &self.nodes,
            leases: &self.leases,
            read_at: self.now,
        }
    }

    /// Sets `due` and `settled` from the previous poll.
    pub(crate) fn after(self, before: &Self) -> Self {
        // The log can shrink when a backup is restored; do not wait for removed rows.
        let due = before.tip.min(self.tip);
        let settled = before.newest_run().min(self.newest_run());
        let settled = settled.filter(|_| before.reloads == self.reloads);
        Self {
            due,
            settled,
            ..self
        }
    }

    fn newest_run(&self) -> Option<i64> {
        self.runs.first().map(|run| run.id)
    }

    /// Records a failed poll. The cached data is kept, and all known rows become due.
    pub(crate) fn failed(&mut self, error: String) {
        self.error = Some(error);
        self.due = self.tip;
        // Another server may take over.
        self.settled = None;
    }

    /// Number of known log rows after `applied`; `None` before the first successful poll.
    pub(crate) fn lag(&self, applied: u64) -> Option<u64> {
        self.at.map(|_| self.tip.saturating_sub(applied))
    }

    /// The index of a row that has remained unapplied for a full poll interval, if any.
    pub(crate) fn overdue(&self, applied: u64) -> Option<u64> {
        if self.due > applied {
            Some(self.due)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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

//! The history of terms: who led when, and why it ended.
//!
//! A term leaves two small records, one when it begins and one when it ends. They lie
//! among the runs under a name that no plugin has; while nothing changes hands, nothing
//! is written.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_log::{Log, OF_LEASE, RunRecord};
use serde::Serialize;

use crate::control::SHARED_LEASE;
use crate::model::error::chain;
use crate::model::status::LeaseStatus;

/// Most records that wait for the database; the oldest go.
const WAITING: usize = 100;
/// How long one may take to be written.
const WRITE: Duration = Duration::from_secs(2);

/// What a record says of a term, in a word.
pub(crate) struct Change;

impl Change {
    pub(crate) const BEGAN: &str = "began";
    pub(crate) const FROZEN: &str = "frozen";
    pub(crate) const UNFROZEN: &str = "unfrozen";
}

/// A record about a term, that it began; no lease is the shared one.
pub(crate) fn record(
    lease: Option<&str>,
    node: &str,
    holder: &str,
    epoch: u64,
    at: UnixMillis,
) -> RunRecord {
    RunRecord {
        id: 0,
        plugin: format!("{OF_LEASE}{}", lease.unwrap_or(SHARED_LEASE)),
        version: String::new(),
        digest: String::new(),
        node: node.to_owned(),
        epoch,
        started: at,
        ended: at,
        outcome: Change::BEGAN.to_owned(),
        summary: String::new(),
        detail: serde_json::json!({ "holder": holder }),
    }
}

/// Records that are to be written. The term itself does not wait for them.
#[derive(Debug, Default)]
pub(crate) struct Terms(Mutex<VecDeque<RunRecord>>);

impl Terms {
    fn waiting(&self) -> MutexGuard<'_, VecDeque<RunRecord>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&self, record: RunRecord) {
        let mut waiting = self.waiting();
        if waiting.len() >= WAITING {
            waiting.pop_front();
        }
        waiting.push_back(record);
    }

    /// Write what waits, up to the first that the database does not take: it is tried
    /// again the next time.
    pub(crate) async fn write(&self, log: &Log, clock: &SharedClock) {
        loop {
            let Some(next) = self.waiting().pop_front() else {
                return;
            };
            let error = match clock.timeout(WRITE, log.records().run(&next)).await {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => chain(&error),
                Err(elapsed) => elapsed.to_string(),
            };
            tracing::debug!(%error, "the history of terms was not written");
            self.waiting().push_front(next);
            return;
        }
    }
}

/// One holding of a lease, or the time for which it was frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TermStatus {
    /// The lease; `shared` is the one that PicoMQ nodes contend for too.
    pub lease: String,
    /// The fencing token.
    pub epoch: u64,
    /// The node that led; empty while it was frozen.
    pub node: String,
    /// The holder's name in the row; of a frozen lease who froze it.
    pub holder: String,
    /// When it began, in Unix milliseconds by the clock of whoever wrote it down.
    pub began: i64,
    /// When it ended; none if it lasts, or if nobody told.
    pub ended: Option<i64>,
    /// `leads` and `frozen` while it lasts; then why it ended, in a word: `stopped`,
    /// `stepped-down`, `unfit`, `lost`, `unreachable`, `wrong-role`, `unfrozen`,
    /// `ran-out`; or `silent` if nobody told: the node was killed or cut off.
    pub state: String,
    /// More about the end.
    pub reason: String,
}

/// The terms that these records tell of, newest first, as both lists are. PicoMQ's own
/// nodes leave no record.
pub fn terms(records: &[RunRecord], leases: &[LeaseStatus]) -> Vec<TermStatus> {
    let mut ends: HashMap<(&str, u64), &RunRecord> = HashMap::new();
    let mut terms = Vec::new();
    for record in records {
        let Some(lease) = record.plugin.strip_prefix(OF_LEASE) else {
            continue;
        };
        let frozen = record.outcome == Change::FROZEN;
        if record.outcome != Change::BEGAN && !frozen {
            ends.insert((lease, record.epoch), record);
            continue;
        }
        let stands =
            |row: &LeaseStatus| row.name == lease && row.epoch == record.epoch && row.left_ms > 0;
        let until = record.detail["until"].as_i64();
        let (ended, state, reason) = match ends.remove(&(lease, record.epoch)) {
            Some(end) => (Some(end.ended.0), &*end.outcome, end.summary.clone()),
            None if leases.iter().any(stands) => {
                (None, if frozen { "frozen" } else { "leads" }, String::new())
            }
            None if frozen && until.is_some() => (until, "ran-out", String::new()),
            None => (None, "silent", String::new()),
        };
        terms.push(TermStatus {
            lease: lease.to_owned(),
            epoch: record.epoch,
            node: record.node.clone(),
            holder: record.detail["holder"].as_str().unwrap_or("").to_owned(),
            began: record.started.0,
            ended,
            state: state.to_owned(),
            reason,
        });
    }
    terms
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(epoch: u64, at: i64, outcome: &str) -> RunRecord {
        let mut record = record(None, "anna", "anna-x", epoch, UnixMillis(at));
        record.outcome = outcome.to_owned();
        record
    }

    #[test]
    fn a_term_without_an_end_lasts_or_fell_silent() {
        let mut frozen = told(3, 30, Change::FROZEN);
        frozen.detail["until"] = 35.into();
        let records = [
            told(4, 40, Change::BEGAN),
            frozen,
            told(2, 20, Change::BEGAN),
            told(1, 15, "stopped"),
            told(1, 10, Change::BEGAN),
        ];
        let row = LeaseStatus {
            name: SHARED_LEASE.to_owned(),
            epoch: 4,
            left_ms: 1,
            ..LeaseStatus::default()
        };
        let found: Vec<_> = terms(&records, &[row])
            .into_iter()
            .map(|term| (term.epoch, term.ended, term.state))
            .collect();
        let expected = [
            (4, None, "leads"),
            (3, Some(35), "ran-out"),
            (2, None, "silent"),
            (1, Some(15), "stopped"),
        ];
        assert_eq!(
            found,
            expected.map(|(epoch, ended, state)| (epoch, ended, state.to_owned()))
        );
    }
}

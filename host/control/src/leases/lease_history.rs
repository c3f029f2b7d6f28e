//! Lease history: which node led when, and why each term ended.
//!
//! Each term writes one record when it begins and one when it ends. They are stored in the
//! run history under a name that no plugin can have. Nothing is written while the leader
//! stays the same.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_log::{Log, OF_LEASE, RunRecord};
use serde::Serialize;

use crate::SHARED_LEASE;
use crate::model::error::chain;
use crate::model::lock;
use crate::model::status::LeaseStatus;

/// Maximum number of queued records. The oldest are dropped first.
const MAX_QUEUED: usize = 100;
/// The field of a record's detail that lists problems, and its maximum length.
const PROBLEMS: &str = "problems";
const MAX_PROBLEMS: usize = 20;
/// Timeout for writing one record.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Stored values of a lease record's `outcome`.
pub mod outcome {
    /// A term has begun.
    pub const BEGAN: &str = "began";
    /// An operator has frozen the lease.
    pub const FROZEN: &str = "frozen";
    /// An operator has ended a freeze.
    pub const UNFROZEN: &str = "unfrozen";
}

/// The record for the start of a term. `lease` is `None` for the shared lease.
pub fn record(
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
        outcome: outcome::BEGAN.to_owned(),
        summary: String::new(),
        detail: serde_json::json!({ "holder": holder }),
    }
}

/// Adds the plugins' problems to the last record of a single pass, which has no heartbeat.
pub fn add_problems(end: &mut RunRecord, problems: &[(String, String)]) {
    let problems = problems.iter().take(MAX_PROBLEMS);
    end.detail[PROBLEMS] = problems
        .map(|(plugin, text)| format!("{plugin}: {text}"))
        .collect();
}

/// The problems that the latest term of the shared lease left, if it was a single pass. `records`
/// are ordered newest first.
pub fn last_pass_warnings(records: &[RunRecord]) -> Vec<String> {
    let last = records.iter().find(|record| {
        record.plugin.strip_prefix(OF_LEASE) == Some(SHARED_LEASE) && !record.node.is_empty()
    });
    let problems = last.and_then(|record| record.detail[PROBLEMS].as_array());
    let texts = problems
        .into_iter()
        .flatten()
        .filter_map(|text| text.as_str());
    texts
        .map(|text| format!("the last pass left work undone: {text}"))
        .collect()
}

/// Queues records so that a term never waits for them to be written.
#[derive(Debug, Default)]
pub struct LeaseHistory(Mutex<VecDeque<RunRecord>>);

impl LeaseHistory {
    fn queue(&self) -> MutexGuard<'_, VecDeque<RunRecord>> {
        lock(&self.0)
    }

    /// Adds a record to those that await writing.
    pub fn enqueue(&self, record: RunRecord) {
        let mut queue = self.queue();
        if queue.len() >= MAX_QUEUED {
            queue.pop_front();
        }
        queue.push_back(record);
    }

    /// Writes the queued records. Stops at the first failure, which the next call retries.
    pub async fn write(&self, log: &Log, clock: &SharedClock) {
        loop {
            let Some(next) = self.queue().pop_front() else {
                return;
            };
            let error = match clock.timeout(WRITE_TIMEOUT, log.records().run(&next)).await {
                Ok(Ok(())) => continue,
                Ok(Err(error)) => chain(&error),
                Err(elapsed) => elapsed.to_string(),
            };
            tracing::debug!(%error, "failed to write lease history");
            self.queue().push_front(next);
            return;
        }
    }
}

/// One term of a lease, or one period for which it was frozen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Term))]
pub struct TermStatus {
    /// Lease name. `shared` is the row that PicoMQ nodes also contend for.
    pub lease: String,
    /// The fencing token.
    pub epoch: u64,
    /// The leader's node name. Empty for a freeze.
    pub node: String,
    /// The holder name in the lease row, or who froze the lease.
    pub holder: String,
    /// Start time, in Unix milliseconds by the clock of the record's writer.
    pub began: i64,
    /// End time. Unset if the term is current or its end was not recorded.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub ended: Option<i64>,
    /// `leads` or `frozen` while current. Afterwards, why it ended: `stopped`,
    /// `stepped-down`, `unfit`, `lost`, `unreachable`, `wrong-role`, `unfrozen` or
    /// `ran-out`. `silent` means that no end was recorded because the node was killed or
    /// disconnected.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::term_state))]
    pub state: String,
    /// Details of why the term ended.
    pub reason: String,
}

/// Reconstructs terms from history records. Both `records` and the result are ordered
/// newest first. PicoMQ nodes do not record their terms.
pub fn terms(records: &[RunRecord], leases: &[LeaseStatus]) -> Vec<TermStatus> {
    let mut ends: HashMap<(&str, u64), &RunRecord> = HashMap::new();
    let mut terms = Vec::new();
    for record in records {
        let Some(lease) = record.plugin.strip_prefix(OF_LEASE) else {
            continue;
        };
        let frozen = record.outcome == outcome::FROZEN;
        if record.outcome != outcome::BEGAN && !frozen {
            ends.insert((lease, record.epoch), record);
            continue;
        }
        let is_current =
            |row: &LeaseStatus| row.name == lease && row.epoch == record.epoch && row.left_ms > 0;
        let until = record.detail["until"].as_i64();
        let (ended, state, reason) = match ends.remove(&(lease, record.epoch)) {
            Some(end) => (Some(end.ended.0), &*end.outcome, end.summary.clone()),
            None if leases.iter().any(is_current) => {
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

    fn entry(epoch: u64, at: i64, outcome: &str) -> RunRecord {
        let mut record = record(None, "anna", "anna-x", epoch, UnixMillis(at));
        record.outcome = outcome.to_owned();
        record
    }

    #[test]
    fn a_term_without_an_end_lasts_or_fell_silent() {
        let mut frozen = entry(3, 30, outcome::FROZEN);
        frozen.detail["until"] = 35.into();
        let records = [
            entry(4, 40, outcome::BEGAN),
            frozen,
            entry(2, 20, outcome::BEGAN),
            entry(1, 15, "stopped"),
            entry(1, 10, outcome::BEGAN),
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

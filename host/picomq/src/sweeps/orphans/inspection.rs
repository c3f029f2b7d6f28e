//! Reads the indexes of a sweep's orphans, a batch at a time.

use std::collections::BTreeMap;

use aedile_control::picomq::uncommitted;
use aedile_control::picomq::uncommitted::{Finding, IndexVerdict};
use aedile_guard::backend::{Backend, BackendError};
use aedile_state::ObjectId;

use crate::Gc;

/// An orphan's id and size.
pub(super) type Candidate = (ObjectId, u64);

/// The verdicts on one sweep's candidates.
#[derive(Debug, Default)]
pub struct Inspection {
    /// How many candidates have been judged.
    done: usize,
    /// Sorted.
    pub(super) expendable: Vec<Candidate>,
    pub(super) uncommitted: BTreeMap<ObjectId, Finding>,
    pub(super) unread: BTreeMap<ObjectId, String>,
}

impl Inspection {
    pub(super) fn is_complete(&self, candidates: &[Candidate]) -> bool {
        self.done == candidates.len()
    }

    /// Drops the findings on objects that turned out not to be orphans.
    pub(super) fn retain(&mut self, is_orphan: impl Fn(&ObjectId) -> bool) {
        self.uncommitted.retain(|id, _| is_orphan(id));
        self.unread.retain(|id, _| is_orphan(id));
    }

    /// Whether a plugin may request the deletion. It fails for an unread object, which lets
    /// the plugin report the cause.
    pub(super) fn is_eligible(&self, candidate: Candidate) -> bool {
        self.expendable.binary_search(&candidate).is_ok() || self.unread.contains_key(&candidate.0)
    }

    /// Logs the objects that are kept, and returns the reason for each.
    pub(super) fn report(&self) -> BTreeMap<ObjectId, String> {
        if let Some((id, finding)) = self.uncommitted.last_key_value() {
            let count = self.uncommitted.len();
            tracing::error!(count, "keeping orphans such as object {id}: {finding}");
        }
        if let Some((id, reason)) = self.unread.first_key_value() {
            let count = self.unread.len();
            tracing::warn!(count, "keeping orphans such as object {id}: {reason}");
        }
        let findings = self.uncommitted.iter();
        let reasons = findings.map(|(&id, finding)| (id, finding.to_string()));
        reasons.chain(self.unread.clone()).collect()
    }

    /// Judges further candidates, which are sorted, with at most `limit` reads. Those that an
    /// earlier sweep found `expendable` need none.
    pub(super) async fn advance(
        &mut self,
        gc: &Gc<impl Backend>,
        candidates: &[Candidate],
        expendable: &[Candidate],
        limit: usize,
    ) -> Result<(), BackendError> {
        let mut batch = Vec::new();
        let mut found = Vec::new();
        let mut next = self.done;
        while let Some(&candidate) = candidates.get(next)
            && batch.len() < limit
        {
            if expendable.binary_search(&candidate).is_ok() {
                found.push(candidate);
            } else {
                batch.push(candidate);
            }
            next += 1;
        }
        let view = gc.guards.backend.latest();
        let listed: Vec<_> = batch.iter().map(|&(id, size)| (id, Some(size))).collect();
        let read = uncommitted::inspect(gc.guards.backend.store(), &view.state, listed);
        for (candidate, (id, verdict)) in batch
            .into_iter()
            .zip(gc.guards.until_term_ends(read).await?)
        {
            match verdict {
                IndexVerdict::Expendable => found.push(candidate),
                IndexVerdict::Uncommitted(finding) => drop(self.uncommitted.insert(id, finding)),
                IndexVerdict::Unread(reason) => drop(self.unread.insert(id, reason)),
                IndexVerdict::Absent => {}
            }
        }
        found.sort_unstable();
        self.expendable.append(&mut found);
        self.done = next;
        Ok(())
    }
}

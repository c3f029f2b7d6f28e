//! Deletes marked objects: checks each against a fresh view, sends the requests, and records the
//! outcomes.
//!
//! Objects are judged twice. The first pass keeps refused ones from using up the delete rate. The
//! store then overlaps the requests, and `recheck` judges each as it leaves.
//!
//! # The delete path
//!
//! 1. `cleaner` reads up to 10,000 marks from its view and requests their deletes in one call.
//! 2. The engine checks the term's authority and the tick's limits.
//! 3. The guard catches up with the log, applies the pure function `guard::judge` and verifies the
//!    store.
//! 4. `storage` overlaps the requests. Whenever its limiter admits some, the guard catches up and
//!    judges their objects again. Each request is bounded by the remaining authority.
//! 5. The call returns each object's result. After three seconds it postpones the rest.
//! 6. `cleaner` asks to remove the marks, and the guard allows confirmed ones. Cleans are batched
//!    because each delays other log writers. A crash repeats the deletes of one call.
//!
//! # Deleting composites
//!
//! `Delete` follows no links. `DeepDelete` removes the parts, then the composite, then the mark.
//! Each step is confirmed first, so after a crash the next leader can still read the links.
//!
//! A part is kept if it is live, reserved or linked by a live composite. A part shared by several
//! destroyed composites is deleted with the last of them. Aedile reads 1000 such marks ahead;
//! beyond that, the first composite may delete the shared part.
//!
//! Links are followed one level deep, as in PicoMQ. A composite counts as unreadable if it is
//! truncated or links to an id that is not lower than its own. Deleting it as a plain object would
//! leak its parts.
//!
//! Composites can appear faster than their links are read. An object must then pass the checks
//! twice: in the newest view, and in the last one whose composites have all been read. A new
//! composite links only objects that were in use in that view or did not exist yet.
//!
//! If a *live* composite is unreadable, its parts are unknown. PicoMQ reserves a composite's id
//! after choosing the parts, and removes them from the catalog when it commits the composite.
//! Aedile therefore defers only marks with a lower id whose objects were not live when it found the
//! damage. Deletion resumes once the composite is restored.
//!
//! # Protection
//!
//! One function, `Protections::of`, applies holds, the undelete window and the trash just before
//! every request that deletes a marked object, a part, an orphan or a version. Its callers say why
//! the object is a candidate, and what they know of its streams.
//!
//! # Sampling the store
//!
//! Store verification lists 256 keys, if permitted, and sends at most 32 HEAD requests, plus 10
//! after a confirmation or after a sweep saw unissued ids. With no live objects, it also looks up
//! the next 1000 marks and 17 others. Directories with over 4096 objects are probed at about 60 ids
//! instead of listed.

mod clean;
mod deep;
pub(crate) mod deferred;
mod limit;
mod recheck;
mod send;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use aedile_control::model::lock;
use aedile_guard::backend::{Backend, BackendError, DeleteCandidate};
use aedile_guard::{Action, Permit};
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::DeleteOutcome;

pub use self::limit::CallLimit;
pub(crate) use self::send::{Sent, Targets, report_progress};
use super::judge::judge;
use crate::{CHUNK, Conflict, DeferReason, Gc, IdMap, IdSet, Verdict};

/// Maximum refusals kept for reports.
const MAX_REFUSALS: usize = 10_000;
/// The retry reason for an object whose request was never sent.
pub const NOT_SENT: &str = "not sent: earlier requests used up the remaining lease time";

/// The result for one object of a delete call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// The outcome of the delete attempt.
    Outcome(DeleteOutcome),
    /// The guards refused, so no request was sent.
    Refused(Refusal),
    /// The call ended before it reached the object.
    Postponed,
}

impl Deletion {
    /// Whether the object is no longer in the store.
    pub fn is_gone(&self) -> bool {
        matches!(
            self,
            Self::Outcome(DeleteOutcome::Deleted | DeleteOutcome::Absent)
        )
    }
}

/// Why the guards refused a delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The object has no mark.
    NotMarked,
    /// Its mark says to keep the data.
    KeepData,
    /// Its mark contradicts the catalog, in this way.
    Conflict(String),
    /// It is parked, for this reason.
    Parked(String),
    /// A hold or the undelete window protects the object.
    Retained(String),
    /// The store may not be this cluster's, for this reason.
    StoreSuspect(String),
}

/// The delete path's state for one term.
#[derive(Debug, Default)]
pub(crate) struct DeleteState {
    /// Whether a deep delete is in progress.
    deep: AtomicBool,
    /// Objects whose deletion the store confirmed in this term.
    deleted: Mutex<IdSet>,
    /// Refusals for reports, other than conflicts and parked objects.
    refused: Mutex<IdMap<String>>,
}

impl<B: Backend> Gc<B> {
    /// Deletes those of `ids` that pass every check. Results are in input order.
    pub async fn delete(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        limit: &CallLimit,
    ) -> Result<Vec<Deletion>, BackendError> {
        self.guards.authority()?;
        // A stale view is enough to partition, since each request is checked against a
        // fresh one.
        let view = self.guards.backend.latest();
        let mut plain = sorted_unique(ids);
        let deep: Vec<ObjectId> = plain
            .extract_if(.., |id| is_deep(&view.state, *id))
            .collect();
        let mut answers = IdMap::default();
        answers.reserve(plain.len());
        let mut end = self.delete_plain(plugin, &plain, limit, &mut answers).await;
        if end.is_ok() && !deep.is_empty() {
            end = self.delete_deep(plugin, &deep, limit, &mut answers).await;
        }
        report_progress(plugin, end, answers.values().any(Deletion::is_gone))?;
        let answer = |id| answers.get(id).cloned().unwrap_or(Deletion::Postponed);
        Ok(ids.iter().map(answer).collect())
    }

    /// Deletes objects without following their links.
    async fn delete_plain(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        limit: &CallLimit,
        answers: &mut IdMap<Deletion>,
    ) -> Result<(), BackendError> {
        if ids.is_empty() {
            return Ok(());
        }
        let view = self.synced_view().await?;
        let candidates = self.filter_deletable(&view.state, ids, answers);
        let mut rest = &candidates[..];
        while !rest.is_empty() {
            let mut next = &rest[..rest.len().min(CHUNK)];
            let absent = if self.guards.trust.is_verified(self.guards.boot()) {
                Some(HashSet::new())
            } else {
                self.verify_store_for(&view.state, next, answers).await?
            };
            if let Some(absent) = absent {
                // If nothing identifies the store, delete only the objects just looked up.
                if self.guards.trust.is_verified(self.guards.boot()) {
                    next = rest;
                }
                self.learn_marked(&view.state, next.iter().copied()).await?;
                let plain = |&id| DeleteCandidate {
                    id,
                    operation: Operation::Delete,
                    part_of: None,
                };
                let selected: Vec<DeleteCandidate> = next.iter().map(plain).collect();
                self.send(plugin, &selected, &absent, Some(limit), answers)
                    .await?;
                if !self.may_continue(limit, answers) {
                    break;
                }
            }
            rest = &rest[next.len()..];
        }
        Ok(())
    }

    /// Whether a call with these results so far may start more work.
    fn may_continue(&self, limit: &CallLimit, answers: &IdMap<Deletion>) -> bool {
        let progressed =
            !self.guards.backend.is_dry_run() && answers.values().any(Deletion::is_gone);
        limit.admits(self.guards.boot(), progressed)
    }

    /// Deletes the objects that pass a final check and records the outcomes. `absent` lists
    /// those that a HEAD request did not find, which a bulk delete does not report.
    async fn send(
        &self,
        plugin: &str,
        selected: &[DeleteCandidate],
        absent: &HashSet<ObjectId>,
        limit: Option<&CallLimit>,
        answers: &mut IdMap<Deletion>,
    ) -> Result<(), BackendError> {
        if selected.is_empty() {
            return Ok(());
        }
        let parts_gone: HashSet<ObjectId> = selected
            .iter()
            .filter(|selected| selected.operation == Operation::DeepDelete)
            .map(|selected| selected.id)
            .collect();
        let judge = |state: &State, ids: &[ObjectId]| {
            let mut approved = self.filter_deletable(state, ids, answers);
            for id in approved.extract_if(.., |id| is_deep(state, *id) && !parts_gone.contains(id))
            {
                let text = "the object's mark changed to DeepDelete; retry on the next tick";
                answers.insert(id, Deletion::Outcome(DeleteOutcome::Retry(text.to_owned())));
            }
            Ok(approved)
        };
        let targets = Targets::Marked(selected, absent);
        let Sent { outcomes, end } = self.send_deletes(plugin, targets, limit, judge).await;
        self.record_outcomes(outcomes, answers);
        end
    }

    /// Records the store's outcomes and adds them to `answers`.
    fn record_outcomes(
        &self,
        outcomes: Vec<(ObjectId, DeleteOutcome)>,
        answers: &mut IdMap<Deletion>,
    ) {
        let mut gone = Vec::with_capacity(outcomes.len());
        for (id, outcome) in outcomes {
            match &outcome {
                DeleteOutcome::Deleted | DeleteOutcome::Absent => gone.push(id),
                DeleteOutcome::NotSent => {}
                failed => drop(self.defer(id, DeferReason::Failed(failure_reason(failed)))),
            }
            answers.insert(id, Deletion::Outcome(outcome));
        }
        if gone.is_empty() {
            return;
        }
        // Record successes last. A success after a failure shows that the store works,
        // which makes the failed object eligible for parking.
        self.deferred
            .deleted(gone.iter().map(|id| id.0), self.guards.boot());
        lock(&self.deletes.deleted).extend(&gone);
        let mut refused = lock(&self.deletes.refused);
        for id in &gone {
            refused.remove(id);
        }
    }

    /// Defers an object. Returns whether it is newly deferred.
    fn defer(&self, id: ObjectId, why: DeferReason) -> bool {
        self.deferred
            .put(id.0, why, self.guards.boot(), &self.guards.entropy)
    }

    /// Returns the objects that can be deleted and records a result for each of the others.
    fn filter_deletable(
        &self,
        state: &State,
        ids: &[ObjectId],
        answers: &mut IdMap<Deletion>,
    ) -> Vec<ObjectId> {
        let parked = self.parked.of(state);
        let retention = self.retention_rules(state);
        let links = self.links.lock();
        let mut candidates = Vec::with_capacity(ids.len());
        for &id in ids {
            if let Some(parked) = parked.get(id) {
                let refusal = Refusal::Parked(parked.reason.clone());
                answers.insert(id, Deletion::Refused(refusal));
                continue;
            }
            let refusal = match judge(state, &links, id) {
                Verdict::Delete => match self.holds.retain_reason(&retention, state, &links, id) {
                    None => {
                        candidates.push(id);
                        continue;
                    }
                    Some(protection) => Refusal::Retained(protection.to_string()),
                },
                Verdict::NotMarked => {
                    self.refuse(id, "the object is not in the destroyed queue");
                    Refusal::NotMarked
                }
                Verdict::KeepData => {
                    self.refuse(id, "the object is marked keep-data");
                    Refusal::KeepData
                }
                Verdict::Conflict(conflict) => {
                    self.conflict(id, conflict);
                    Refusal::Conflict(conflict.to_string())
                }
                Verdict::Held(blocker) => {
                    let text = blocker.text.clone();
                    self.defer(id, DeferReason::Blocked(blocker));
                    Refusal::Parked(text)
                }
                // The store was busy or unreachable, which does not imply damage.
                Verdict::Failed(reason) => {
                    let text = format!("its list of parts could not be read: {reason}");
                    self.defer(id, DeferReason::Failed(text.clone()));
                    let outcome = Deletion::Outcome(DeleteOutcome::Retry(text));
                    answers.insert(id, outcome);
                    continue;
                }
                Verdict::Unreadable(reason) => {
                    let text = format!("the composite's links cannot be read: {reason}");
                    self.defer(id, DeferReason::Unreadable(text.clone()));
                    Refusal::Parked(text)
                }
            };
            answers.insert(id, Deletion::Refused(refusal));
        }
        candidates
    }

    fn conflict(&self, id: ObjectId, conflict: Conflict) {
        if self.defer(id, DeferReason::Conflict(conflict.to_string())) {
            tracing::warn!(object = id.0, %conflict, "a mark contradicts the catalog; nothing is deleted");
        }
    }

    /// Records a refusal for reports. The list is bounded because a plugin can pass any id.
    fn refuse(&self, id: ObjectId, text: &str) {
        let mut refused = lock(&self.deletes.refused);
        if refused.len() < MAX_REFUSALS || refused.contains_key(&id) {
            refused.insert(id, text.to_owned());
        }
    }

    /// Refusals other than conflicts and parked objects, sorted by id.
    pub fn refusals(&self) -> Vec<(ObjectId, String)> {
        let mut list: Vec<_> = lock(&self.deletes.refused)
            .iter()
            .map(|(&id, text)| (id, text.clone()))
            .collect();
        list.sort_unstable_by_key(|&(id, _)| id);
        list
    }

    /// Verifies the store before `candidates` are deleted. Returns the objects seen to be
    /// absent, or `None` if nothing may be deleted. Refusals are added to `answers`.
    async fn verify_store_for(
        &self,
        state: &State,
        candidates: &[ObjectId],
        answers: &mut IdMap<Deletion>,
    ) -> Result<Option<HashSet<ObjectId>>, BackendError> {
        if candidates.is_empty() {
            return Ok(None);
        }
        match self
            .guards
            .permit(Action::DeleteMarked, state, candidates)
            .await?
        {
            Permit::Granted { absent } => Ok(Some(absent)),
            Permit::Refused(reason) => {
                for &id in candidates {
                    self.refuse(id, &reason);
                    answers.insert(id, Deletion::Refused(Refusal::StoreSuspect(reason.clone())));
                }
                Ok(None)
            }
        }
    }
}

fn sorted_unique(ids: &[ObjectId]) -> Vec<ObjectId> {
    let mut unique = ids.to_vec();
    unique.sort_unstable();
    unique.dedup();
    unique
}

fn failure_reason(outcome: &DeleteOutcome) -> String {
    match outcome {
        DeleteOutcome::Retry(text) | DeleteOutcome::Denied(text) => text.clone(),
        _ => "the store is throttling requests".to_owned(),
    }
}

fn is_deep(state: &State, id: ObjectId) -> bool {
    matches!(state.mark(id), Some((_, Operation::DeepDelete)))
}

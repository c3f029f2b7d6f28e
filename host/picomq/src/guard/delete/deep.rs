//! DeepDelete: deletes a composite and the parts that nothing else needs.
//!
//! The order is parts, composite, mark, each confirmed before the next. After a crash, the
//! composite therefore still lists any remaining parts, and an absent composite has none
//! left.
//!
//! A shared part is kept if a live composite links it, or left for another composite marked
//! DeepDelete to remove. Links are not followed recursively: when PicoMQ merges a composite
//! it links the parts directly, and it never reads a link to a composite.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aedile_control::model::lock;
use aedile_guard::backend::{Backend, BackendError, DeleteCandidate};
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::DeleteOutcome;

use super::{CallLimit, Deletion, NOT_SENT, Refusal, Sent, Targets, failure_reason, is_deep};
use crate::guard::judge::{PartVerdict, judge_part};
use crate::guard::links::{LinkState, UnreadableComposite};
use crate::{CHUNK, DeferReason, Gc, IdMap};

/// Maximum composites per batch.
const MAX_COMPOSITES: usize = 256;
/// Maximum parts per batch, unless one composite alone has more.
const MAX_PARTS: usize = 100_000;
/// Parts passed to the store at once, which overlaps their requests.
const PARTS_PER_CALL: usize = 10 * CHUNK;
/// Maximum passes over a batch before it is left for the next tick. Extra passes are needed
/// only if the catalog changes.
const ROUNDS: usize = 5;

/// Exclusive permission to deep-delete. Two concurrent calls could each leave a shared part
/// to the other.
struct Permit<'a>(&'a AtomicBool);

impl<'a> Permit<'a> {
    fn take(flag: &'a AtomicBool) -> Option<Self> {
        // Construct it only on success: dropping an unused permit would clear the flag.
        if flag.swap(true, Ordering::AcqRel) {
            return None;
        }
        Some(Self(flag))
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// A part, with a composite that links it.
type Part = (ObjectId, ObjectId);

/// Composites that are deleted together.
#[derive(Debug, Default)]
struct Batch {
    /// The remaining composites and their parts.
    composites: BTreeMap<ObjectId, Arc<[ObjectId]>>,
    /// Parts whose bytes are gone.
    gone: HashSet<ObjectId>,
    /// Parts that failed to delete, with the outcome to report for their composite.
    failed: HashMap<ObjectId, DeleteOutcome>,
}

impl<B: Backend> Gc<B> {
    /// Deletes the composites `ids` and their parts. The limit applies between batches,
    /// because an interrupted batch would start again from its first part.
    pub(super) async fn delete_deep(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        limit: &CallLimit,
        answers: &mut IdMap<Deletion>,
    ) -> Result<(), BackendError> {
        let Some(_permit) = Permit::take(&self.deletes.deep) else {
            let text = "another deep delete is in progress; retry on the next tick";
            let outcome = Deletion::Outcome(DeleteOutcome::Retry(text.to_owned()));
            answers.extend(ids.iter().map(|&id| (id, outcome.clone())));
            return Ok(());
        };
        let mut rest = ids;
        while !rest.is_empty() && self.may_continue(limit, answers) {
            let view = self.synced_view().await?;
            let (next, _) = rest.split_at(rest.len().min(MAX_COMPOSITES));
            self.links
                .load_marked(&self.guards.backend, &view.state, next)
                .await?;
            let consumed = self.delete_batch(plugin, next, answers).await?;
            rest = rest.get(consumed..).unwrap_or_default();
        }
        Ok(())
    }

    /// Deletes one batch from the front of `ids` and returns how many ids it consumed.
    async fn delete_batch(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        answers: &mut IdMap<Deletion>,
    ) -> Result<usize, BackendError> {
        let (mut batch, consumed) = self.next_batch(ids);
        let view = self.synced_view().await?;
        let candidates = self.filter_deletable(&view.state, &ids[..consumed], answers);
        // Drop refused composites here, so that a refusal counts as only one attempt.
        batch.composites.retain(|id, _| candidates.contains(id));
        if self
            .verify_store_for(&view.state, &candidates, answers)
            .await?
            .is_none()
        {
            return Ok(consumed);
        }
        for _ in 0..ROUNDS {
            let view = self.synced_view().await?;
            let todo = self.plan_batch(&view.state, &mut batch, answers);
            if todo.is_empty() {
                let selected: Vec<DeleteCandidate> = batch
                    .composites
                    .keys()
                    .map(|&id| DeleteCandidate::marked(&view.state, id))
                    .collect();
                self.send(plugin, &selected, &HashSet::new(), None, answers)
                    .await?;
                return Ok(consumed);
            }
            self.delete_parts(plugin, &todo, &mut batch, answers)
                .await?;
        }
        let text = "the catalog kept changing during the deep delete; retry on the next tick";
        for &id in batch.composites.keys() {
            answers.insert(id, Deletion::Outcome(DeleteOutcome::Retry(text.to_owned())));
        }
        Ok(consumed)
    }

    /// Builds a batch from the front of `ids`. Also returns how many ids it consumed.
    fn next_batch(&self, ids: &[ObjectId]) -> (Batch, usize) {
        let links = self.links.lock();
        let mut batch = Batch::default();
        let mut parts = 0;
        for (consumed, id) in ids.iter().enumerate() {
            let linked = match links.known(*id) {
                Some(LinkState::Links(linked)) => linked,
                _ => Arc::default(),
            };
            parts += linked.len();
            if consumed > 0 && parts > MAX_PARTS {
                return (batch, consumed);
            }
            batch.composites.insert(*id, linked);
        }
        (batch, ids.len())
    }

    /// Removes the composites that `state` does not allow deleting, and records their
    /// results.
    fn filter_batch(&self, state: &State, batch: &mut Batch, answers: &mut IdMap<Deletion>) {
        let ids: Vec<ObjectId> = batch.composites.keys().copied().collect();
        let allowed: HashSet<ObjectId> = self
            .filter_deletable(state, &ids, answers)
            .into_iter()
            .collect();
        // A build without the guard accepts any mark.
        let deep = |id: &ObjectId| crate::WITHOUT_GUARD || is_deep(state, *id);
        for id in allowed.iter().filter(|id| !deep(id)) {
            let text = "the object's mark changed; retry on the next tick".to_owned();
            answers.insert(*id, Deletion::Outcome(DeleteOutcome::Retry(text)));
        }
        batch
            .composites
            .retain(|id, _| allowed.contains(id) && deep(id));
    }

    /// Removes the composites that cannot be deleted, including those blocked by a part,
    /// and records their results. Returns the parts still to delete.
    fn plan_batch(
        &self,
        state: &State,
        batch: &mut Batch,
        answers: &mut IdMap<Deletion>,
    ) -> Vec<Part> {
        self.filter_batch(state, batch, answers);
        // Repeat until stable, because a blocked composite protects the parts it shares.
        loop {
            let (todo, blocked) = self.judge_parts(state, batch);
            if blocked.is_empty() {
                return todo;
            }
            for (id, block) in blocked {
                batch.composites.remove(&id);
                let deletion = match block {
                    Block::Held(blocker) => {
                        let text = blocker.text.clone();
                        self.defer(id, DeferReason::Blocked(blocker));
                        Deletion::Refused(Refusal::Parked(text))
                    }
                    Block::Retained(text) => Deletion::Refused(Refusal::Retained(text)),
                    Block::Failed(outcome) => {
                        self.defer(id, DeferReason::Failed(failure_reason(&outcome)));
                        Deletion::Outcome(outcome)
                    }
                };
                answers.insert(id, deletion);
            }
        }
    }

    /// Returns the deletable parts and the composites blocked by a part.
    fn judge_parts(&self, state: &State, batch: &Batch) -> (Vec<Part>, Vec<(ObjectId, Block)>) {
        let retention = self.retention_rules(state);
        let links = self.links.lock();
        let deleted = lock(&self.deletes.deleted);
        let going = |id: ObjectId| batch.composites.contains_key(&id) || deleted.contains(&id);
        let mut todo = BTreeMap::new();
        let mut blocked = Vec::new();
        for (&id, parts) in &batch.composites {
            for &part in parts.iter() {
                if batch.gone.contains(&part) || todo.contains_key(&part) {
                    continue;
                }
                let verdict = judge_part(state, &links, part, going);
                if verdict == PartVerdict::Take
                    && let Some(text) = retention.part_reason(state, &links, part)
                {
                    blocked.push((id, Block::Retained(format!("its part {part}: {text}"))));
                    break;
                }
                match verdict {
                    PartVerdict::Stays => {}
                    PartVerdict::Held(mut blocker) => {
                        blocker.text = format!("its part {part}: {}", blocker.text);
                        blocked.push((id, Block::Held(blocker)));
                        break;
                    }
                    PartVerdict::Take => match batch.failed.get(&part) {
                        None => drop(todo.insert(part, id)),
                        Some(outcome) => {
                            blocked.push((id, Block::Failed(outcome.clone())));
                            break;
                        }
                    },
                }
            }
        }
        (todo.into_iter().collect(), blocked)
    }

    /// Deletes parts, rechecking each request just before it is sent.
    async fn delete_parts(
        &self,
        plugin: &str,
        todo: &[Part],
        batch: &mut Batch,
        answers: &mut IdMap<Deletion>,
    ) -> Result<(), BackendError> {
        for chunk in todo.chunks(PARTS_PER_CALL) {
            let view = self.synced_view().await?;
            self.filter_batch(&view.state, batch, answers);
            let selected = self.deletable_parts(&view.state, batch, chunk);
            if selected.is_empty() {
                continue;
            }
            let composites: HashMap<ObjectId, ObjectId> = chunk.iter().copied().collect();
            let judge = |state: &State, ids: &[ObjectId]| {
                self.filter_batch(state, batch, answers);
                let parts: Vec<Part> = ids
                    .iter()
                    .filter_map(|id| Some((*id, *composites.get(id)?)))
                    .collect();
                let approved = self.deletable_parts(state, batch, &parts);
                Ok(approved.iter().map(|part| part.id).collect())
            };
            let targets = Targets::Marked(&selected, &HashSet::new());
            let Sent { outcomes, end } = self.send_deletes(plugin, targets, None, judge).await;
            for (part, outcome) in outcomes {
                match outcome {
                    DeleteOutcome::Deleted | DeleteOutcome::Absent => {
                        self.record_deleted_part(&view.state, part);
                        batch.gone.insert(part);
                    }
                    DeleteOutcome::NotSent => {
                        let late = DeleteOutcome::Retry(NOT_SENT.to_owned());
                        batch.failed.insert(part, late);
                    }
                    failed => drop(batch.failed.insert(part, of_part(part, failed))),
                }
            }
            end?;
        }
        Ok(())
    }

    /// The parts in `chunk` that `state` allows deleting.
    fn deletable_parts(
        &self,
        state: &State,
        batch: &Batch,
        chunk: &[Part],
    ) -> Vec<DeleteCandidate> {
        let retention = self.retention_rules(state);
        let links = self.links.lock();
        let deleted = lock(&self.deletes.deleted);
        let going = |id: ObjectId| batch.composites.contains_key(&id) || deleted.contains(&id);
        let takes = |part| {
            judge_part(state, &links, part, going) == PartVerdict::Take
                && retention.part_reason(state, &links, part).is_none()
        };
        chunk
            .iter()
            .filter(|(part, of)| batch.composites.contains_key(of) && takes(*part))
            .map(|&(id, of)| DeleteCandidate {
                id,
                operation: Operation::DeepDelete,
                part_of: Some(of),
            })
            .collect()
    }

    /// Records a deleted part, so that its own mark, if any, can be cleaned.
    fn record_deleted_part(&self, state: &State, part: ObjectId) {
        if state.mark(part).is_some() {
            lock(&self.deletes.deleted).insert(part);
            self.deferred.forget([part.0]);
        }
    }
}

/// Why a part blocks the deletion of its composite.
enum Block {
    Held(UnreadableComposite),
    Retained(String),
    Failed(DeleteOutcome),
}

/// Converts a part's failure into the outcome for its composite.
fn of_part(part: ObjectId, outcome: DeleteOutcome) -> DeleteOutcome {
    let with_part = |text: String| format!("its part {part}: {text}");
    match outcome {
        DeleteOutcome::Retry(text) => DeleteOutcome::Retry(with_part(text)),
        DeleteOutcome::Denied(text) => DeleteOutcome::Denied(with_part(text)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_attempt_does_not_release_the_permit() {
        let flag = AtomicBool::new(false);
        let permit = Permit::take(&flag).expect("the flag is clear");
        assert!(Permit::take(&flag).is_none());
        assert!(Permit::take(&flag).is_none());
        drop(permit);
        assert!(Permit::take(&flag).is_some());
    }
}

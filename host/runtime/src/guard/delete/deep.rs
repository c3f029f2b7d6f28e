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

use aedile_state::{ObjectId, Operation, State};
use aedile_storage::DeleteOutcome;

use super::{Deletion, NOT_SENT, Refusal};
use crate::backend::{Backend, BackendError, DeleteCandidate};
use crate::guard::judge::{PartVerdict, judge_part};
use crate::guard::links::{Doubt, Look};
use crate::guard::{CHUNK, DeferReason, Guards};
use crate::model::lock;

/// Maximum composites per batch.
const WAVE: usize = 256;
/// Maximum parts per batch, unless one composite alone has more.
const PARTS: usize = 100_000;
/// Maximum passes over a batch before it is left for the next tick. Extra passes are needed
/// only if the catalog changes.
const ROUNDS: usize = 5;

/// Exclusive permission to deep-delete. Two concurrent calls could each leave a shared part
/// to the other.
struct Turn<'a>(&'a AtomicBool);

impl<'a> Turn<'a> {
    fn take(flag: &'a AtomicBool) -> Option<Self> {
        (!flag.swap(true, Ordering::AcqRel)).then_some(Self(flag))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

/// A part, with a composite that links it.
type Part = (ObjectId, ObjectId);

/// Composites that are deleted together.
#[derive(Debug, Default)]
struct Wave {
    /// The remaining composites and their parts.
    composites: BTreeMap<ObjectId, Arc<[ObjectId]>>,
    /// Parts whose bytes are gone.
    gone: HashSet<ObjectId>,
    /// Parts that failed to delete, with the outcome to report for their composite.
    failed: HashMap<ObjectId, DeleteOutcome>,
}

impl<B: Backend> Guards<B> {
    /// Deletes the composites `ids` and their parts.
    pub(super) async fn delete_deep(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        answers: &mut HashMap<ObjectId, Deletion>,
    ) -> Result<(), BackendError> {
        let Some(_turn) = Turn::take(&self.deletes.deep) else {
            let text = "another deep delete is in progress; retry on the next tick";
            let outcome = Deletion::Outcome(DeleteOutcome::Retry(text.to_owned()));
            answers.extend(ids.iter().map(|&id| (id, outcome.clone())));
            return Ok(());
        };
        let mut rest = ids;
        while !rest.is_empty() {
            let view = self.informed().await?;
            let (next, _) = rest.split_at(rest.len().min(WAVE));
            self.links
                .learn_marked(&self.backend, &view.state, next)
                .await?;
            let took = self.deep_wave(plugin, next, answers).await?;
            rest = rest.get(took..).unwrap_or_default();
        }
        Ok(())
    }

    /// Deletes one batch from the front of `ids` and returns how many ids it consumed.
    async fn deep_wave(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        answers: &mut HashMap<ObjectId, Deletion>,
    ) -> Result<usize, BackendError> {
        let (mut wave, took) = self.gather(ids);
        let view = self.informed().await?;
        let candidates = self.sift(&view.state, &ids[..took], answers);
        // Drop refused composites here, so that a refusal counts as only one attempt.
        wave.composites.retain(|id, _| candidates.contains(id));
        if self
            .trusted(&view.state, &candidates, answers)
            .await?
            .is_none()
        {
            return Ok(took);
        }
        for _ in 0..ROUNDS {
            let view = self.informed().await?;
            let todo = self.settle_wave(&view.state, &mut wave, answers);
            if todo.is_empty() {
                let doomed: Vec<DeleteCandidate> = wave
                    .composites
                    .keys()
                    .map(|&id| DeleteCandidate::marked(&view.state, id))
                    .collect();
                self.send(plugin, &doomed, &HashSet::new(), answers).await?;
                return Ok(took);
            }
            self.delete_parts(plugin, &todo, &mut wave, answers).await?;
        }
        let text = "the catalog kept changing during the deep delete; retry on the next tick";
        for &id in wave.composites.keys() {
            answers.insert(id, Deletion::Outcome(DeleteOutcome::Retry(text.to_owned())));
        }
        Ok(took)
    }

    /// Builds a batch from the front of `ids`. Also returns how many ids it consumed.
    fn gather(&self, ids: &[ObjectId]) -> (Wave, usize) {
        let links = self.links.lock();
        let mut wave = Wave::default();
        let mut parts = 0;
        for (took, id) in ids.iter().enumerate() {
            let linked = match links.known(*id) {
                Some(Look::Links(linked)) => linked,
                _ => Arc::default(),
            };
            parts += linked.len();
            if took > 0 && parts > PARTS {
                return (wave, took);
            }
            wave.composites.insert(*id, linked);
        }
        (wave, ids.len())
    }

    /// Removes the composites that `state` does not allow deleting, and records their
    /// results.
    fn sift_wave(&self, state: &State, wave: &mut Wave, answers: &mut HashMap<ObjectId, Deletion>) {
        let ids: Vec<ObjectId> = wave.composites.keys().copied().collect();
        let allowed: HashSet<ObjectId> = self.sift(state, &ids, answers).into_iter().collect();
        // A build without the guard accepts any mark.
        let deep = |id: &ObjectId| {
            crate::guard::WITHOUT_GUARD
                || matches!(state.mark(*id), Some((_, Operation::DeepDelete)))
        };
        for id in allowed.iter().filter(|id| !deep(id)) {
            let text = "the object's mark changed; retry on the next tick".to_owned();
            answers.insert(*id, Deletion::Outcome(DeleteOutcome::Retry(text)));
        }
        wave.composites
            .retain(|id, _| allowed.contains(id) && deep(id));
    }

    /// Removes the composites that cannot be deleted, including those blocked by a part,
    /// and records their results. Returns the parts still to delete.
    fn settle_wave(
        &self,
        state: &State,
        wave: &mut Wave,
        answers: &mut HashMap<ObjectId, Deletion>,
    ) -> Vec<Part> {
        self.sift_wave(state, wave, answers);
        // Repeat until stable, because a blocked composite protects the parts it shares.
        loop {
            let (todo, blocked) = self.judge_parts(state, wave);
            if blocked.is_empty() {
                return todo;
            }
            for (id, block) in blocked {
                wave.composites.remove(&id);
                let deletion = match block {
                    Block::Held(doubt) => {
                        let text = doubt.text.clone();
                        self.set_aside(id, DeferReason::Held(doubt));
                        Deletion::Refused(Refusal::Parked(text))
                    }
                    Block::Stays(text) => Deletion::Refused(Refusal::Stays(text)),
                    Block::Failed(outcome) => {
                        self.set_aside(id, DeferReason::Failed(said(&outcome)));
                        Deletion::Outcome(outcome)
                    }
                };
                answers.insert(id, deletion);
            }
        }
    }

    /// Returns the deletable parts and the composites blocked by a part.
    fn judge_parts(&self, state: &State, wave: &Wave) -> (Vec<Part>, Vec<(ObjectId, Block)>) {
        let stays = self.stays(state);
        let links = self.links.lock();
        let deleted = lock(&self.deletes.deleted);
        let going = |id: ObjectId| wave.composites.contains_key(&id) || deleted.contains(&id);
        let mut todo = BTreeMap::new();
        let mut blocked = Vec::new();
        for (&id, parts) in &wave.composites {
            for &part in parts.iter() {
                if wave.gone.contains(&part) || todo.contains_key(&part) {
                    continue;
                }
                let verdict = judge_part(state, &links, part, going);
                if verdict == PartVerdict::Take
                    && let Some(text) = stays.part_stays(state, &links, part)
                {
                    blocked.push((id, Block::Stays(format!("its part {part}: {text}"))));
                    break;
                }
                match verdict {
                    PartVerdict::Stays => {}
                    PartVerdict::Held(mut doubt) => {
                        doubt.text = format!("its part {part}: {}", doubt.text);
                        blocked.push((id, Block::Held(doubt)));
                        break;
                    }
                    PartVerdict::Take => match wave.failed.get(&part) {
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

    /// Deletes parts in chunks, rechecking each chunk just before it is sent.
    async fn delete_parts(
        &self,
        plugin: &str,
        todo: &[Part],
        wave: &mut Wave,
        answers: &mut HashMap<ObjectId, Deletion>,
    ) -> Result<(), BackendError> {
        for chunk in todo.chunks(CHUNK) {
            let view = self.informed().await?;
            self.sift_wave(&view.state, wave, answers);
            let doomed = self.doomed_parts(&view.state, wave, chunk);
            if doomed.is_empty() {
                continue;
            }
            self.authority()?;
            for (part, outcome) in self.backend.delete(plugin, &doomed).await {
                match outcome {
                    DeleteOutcome::Deleted | DeleteOutcome::Absent => {
                        self.part_gone(&view.state, part, &outcome);
                        wave.gone.insert(part);
                    }
                    DeleteOutcome::NotSent => {
                        self.authority()?;
                        let late = DeleteOutcome::Retry(NOT_SENT.to_owned());
                        wave.failed.insert(part, late);
                    }
                    failed => drop(wave.failed.insert(part, of_part(part, failed))),
                }
            }
        }
        Ok(())
    }

    /// The parts in `chunk` that `state` allows deleting.
    fn doomed_parts(&self, state: &State, wave: &Wave, chunk: &[Part]) -> Vec<DeleteCandidate> {
        let stays = self.stays(state);
        let links = self.links.lock();
        let deleted = lock(&self.deletes.deleted);
        let going = |id: ObjectId| wave.composites.contains_key(&id) || deleted.contains(&id);
        let takes = |part| {
            judge_part(state, &links, part, going) == PartVerdict::Take
                && stays.part_stays(state, &links, part).is_none()
        };
        chunk
            .iter()
            .filter(|(part, of)| wave.composites.contains_key(of) && takes(*part))
            .map(|&(id, of)| DeleteCandidate {
                id,
                operation: Operation::DeepDelete,
                part_of: Some(of),
            })
            .collect()
    }

    /// Records a deleted part, so that its own mark, if any, can be cleaned.
    fn part_gone(&self, state: &State, part: ObjectId, outcome: &DeleteOutcome) {
        if *outcome == DeleteOutcome::Deleted {
            self.counters.deleted.fetch_add(1, Ordering::Relaxed);
            self.counters.parts.fetch_add(1, Ordering::Relaxed);
        }
        if state.mark(part).is_some() {
            lock(&self.deletes.deleted).insert(part);
            self.aside.forget(part.0);
        }
    }
}

/// Why a part blocks the deletion of its composite.
enum Block {
    Held(Doubt),
    Stays(String),
    Failed(DeleteOutcome),
}

/// Converts a part's failure into the outcome for its composite.
fn of_part(part: ObjectId, outcome: DeleteOutcome) -> DeleteOutcome {
    let told = |text: String| format!("its part {part}: {text}");
    match outcome {
        DeleteOutcome::Retry(text) => DeleteOutcome::Retry(told(text)),
        DeleteOutcome::Denied(text) => DeleteOutcome::Denied(told(text)),
        other => other,
    }
}

fn said(outcome: &DeleteOutcome) -> String {
    match outcome {
        DeleteOutcome::Retry(text) | DeleteOutcome::Denied(text) => text.clone(),
        _ => "the store is throttling requests".to_owned(),
    }
}

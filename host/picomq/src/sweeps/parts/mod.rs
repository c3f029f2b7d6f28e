//! Deletes the parts that PicoMQ leaks when a trim or a delete destroys their composite.
//!
//! This needs no listing and no grace period, because there is positive evidence for each part: the
//! composite linked it, and its own index shows that nothing in it can be read. The links are kept in
//! a stored record. A part of a composite that no leader has read is left to the orphan sweep.

mod judge;
mod queue;
mod streams;
mod writer;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::lock;
use aedile_guard::backend::{Backend, BackendError, DeleteCandidate};
use aedile_guard::{Action, READ_CONCURRENCY};
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::{DeleteOutcome, ObjectIndex};

use self::judge::{Blocks, Judge, LeakVerdict};
use self::queue::{Part, Queue};
use self::streams::{drop_trash, learn_stream};
use self::writer::Writer;
use crate::guard::delete::{Sent, Targets, report_progress};
use crate::{CHUNK, Deletion, Gc, Protection};

/// The composites that one step reads, so that a new leader's first ticks stay short.
const READS_PER_STEP: usize = 2048;
/// How far a step looks into the destroyed queue. Aedile's own cleaner reports the rest.
const MARKS_PER_STEP: usize = 10_000;
/// The delay before a part's requests are repeated.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// How the report of blocked parts begins, in a pass and in a node's notes on the store.
const PARTS_BLOCKED: &str = "leaked parts cannot be deleted";

/// What one step did.
#[derive(Debug, Default)]
pub struct ReclaimStep {
    /// The result for each part that was tried, by object id.
    pub deletions: Vec<(u64, Deletion)>,
    /// The parts that were deleted.
    pub deleted: u64,
    /// Their total size.
    pub bytes: u64,
    /// The parts whose deletion failed.
    pub failed: u64,
    /// The parts that are kept for now.
    pub waiting: u64,
    /// Whether another step has work.
    pub more: bool,
    /// What holds up the work, if anything.
    pub problem: Option<String>,
}

impl ReclaimStep {
    fn fail(&mut self, part: ObjectId, reason: impl std::fmt::Display) {
        self.failed += 1;
        self.problem
            .get_or_insert_with(|| format!("object {part}: {reason}"));
    }
}

/// A part whose index has been read.
struct Inspected {
    part: Part,
    size: u64,
    blocks: Blocks,
}

/// The leaked parts of one term.
#[derive(Debug, Default)]
pub struct LeakedParts {
    queue: Mutex<Queue>,
    writer: Writer,
    /// When and why the last parts that were due could not be deleted.
    blocked: Mutex<Option<(BootInstant, String)>>,
}

impl LeakedParts {
    /// Why parts that are due cannot be deleted, if the last attempt found a reason.
    pub fn blocked(&self) -> Option<String> {
        let blocked = lock(&self.blocked);
        let (_, reason) = blocked.as_ref()?;
        Some(format!("{PARTS_BLOCKED}: {reason}"))
    }

    /// What an operator should know about the parts and their record.
    pub fn notes(&self) -> Vec<String> {
        self.blocked()
            .into_iter()
            .chain(self.writer.notes())
            .collect()
    }

    /// Brings the record up to date, and deletes some parts that are due.
    pub async fn step(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
    ) -> Result<ReclaimStep, BackendError> {
        let mut step = ReclaimStep::default();
        let backend = &gc.guards.backend;
        gc.links.load_record(backend).await?;
        let view = backend.latest();
        let mut missing = gc.links.lock().missing(&view.state, gc.guards.boot());
        if missing.len() > READS_PER_STEP {
            missing.truncate(READS_PER_STEP);
            gc.links.load(backend, &view.state, &missing).await?;
            step.more = true;
            return Ok(step);
        }
        let view = gc.synced_view().await?;
        let state = &view.state;
        let marks = state.marks_after(None).map(|(_, id, _)| id);
        gc.learn_marked(state, marks.take(MARKS_PER_STEP)).await?;
        gc.links.marked.record(state, &mut gc.links.lock());
        let any_destroyed = lock(&self.queue).record(state, &mut gc.links.lock());
        if any_destroyed {
            let now = backend.now().await?.0;
            lock(&self.queue).settle(state, &mut gc.links.lock(), now);
            self.reclaim(gc, plugin, state, now, &mut step).await?;
            lock(&self.queue).settle(state, &mut gc.links.lock(), now);
        }
        self.writer.save(gc).await?;
        self.writer.report_rebuild(gc).await;
        step.waiting = lock(&self.queue).waiting();
        // Parts that were not even retried have since been held.
        let is_over = |at| step.waiting == 0 || gc.guards.boot().since(at) > 2 * RETRY_DELAY;
        lock(&self.blocked).take_if(|(at, _)| is_over(*at));
        Ok(step)
    }

    /// Deletes the next parts that are due at database time `now`.
    async fn reclaim(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        state: &State,
        now: i64,
        step: &mut ReclaimStep,
    ) -> Result<(), BackendError> {
        let mut due = self.due(gc, state, now, step);
        if Action::DeleteUnmarked.check_dialect(state).is_err() {
            drop_trash(gc, state, now, &mut due).await?;
        }
        if !due.is_empty() {
            // A crash while they are deleted must not lose the rest.
            self.writer.save(gc).await?;
            match self.check_cluster(gc, state).await? {
                Ok(()) => {
                    let parts = self.inspect(gc, &due, now, step).await?;
                    self.delete(gc, plugin, &parts, now, step).await?;
                    let mut queue = lock(&self.queue);
                    for &part in &due {
                        queue.postpone(part, gc.guards.boot() + RETRY_DELAY);
                    }
                }
                Err(reason) => (step.problem, step.more) = (Some(reason), false),
            }
        }
        if !due.is_empty() || step.problem.is_some() {
            let blocked = step
                .problem
                .clone()
                .map(|reason| (gc.guards.boot(), reason));
            let before = std::mem::replace(&mut *lock(&self.blocked), blocked);
            if let (None, Some(reason)) = (before, &step.problem) {
                tracing::warn!("{PARTS_BLOCKED}: {reason}");
            }
        }
        Ok(())
    }

    /// The next parts that nothing protects.
    fn due(
        &self,
        gc: &Gc<impl Backend>,
        state: &State,
        now: i64,
        step: &mut ReclaimStep,
    ) -> Vec<Part> {
        let holds = gc.holds(state);
        let mut queue = lock(&self.queue);
        let links = gc.links.lock();
        let judge = Judge::new(state, &links, &holds, (now, gc.delays()));
        let (mut due, more) = queue.due(gc.guards.boot(), |id| judge.may_be_due(id), CHUNK);
        step.more = more;
        due.retain(|&part| {
            let verdict = judge.before_reading(part);
            match &verdict {
                LeakVerdict::Forget => queue.remove(part),
                // Unlike other holds, this one keeps parts that the operator did not name.
                LeakVerdict::Wait(hold @ Protection::MaybeHeld(_)) => {
                    let reason = || format!("object {}: {hold}, which is missing", part.id);
                    step.problem.get_or_insert_with(reason);
                }
                LeakVerdict::Delete | LeakVerdict::Wait(_) => {}
            }
            verdict == LeakVerdict::Delete
        });
        due
    }

    /// The inner error says why no part may be deleted now.
    async fn check_cluster(
        &self,
        gc: &Gc<impl Backend>,
        state: &State,
    ) -> Result<Result<(), String>, BackendError> {
        match gc.guards.require(Action::DeleteUnmarked, state).await {
            Ok(()) => Ok(Ok(())),
            Err(BackendError::Unavailable(reason)) => Ok(Err(reason)),
            Err(lost) => Err(lost),
        }
    }

    /// Reads the parts' sizes and indexes, and returns those that can be deleted.
    async fn inspect(
        &self,
        gc: &Gc<impl Backend>,
        due: &[Part],
        now: i64,
        step: &mut ReclaimStep,
    ) -> Result<BTreeMap<ObjectId, Inspected>, BackendError> {
        let store = gc.guards.backend.store();
        let due: BTreeMap<u64, Part> = due.iter().map(|&part| (part.id.0, part)).collect();
        let ids: Vec<u64> = due.keys().copied().collect();
        let mut sized = Vec::new();
        let heads = store.head_many(&ids, READ_CONCURRENCY);
        for (id, found) in gc.guards.until_term_ends(heads).await? {
            match found {
                Ok(Some(stored)) if !gc.guards.backend.gone(ObjectId(id)) => {
                    sized.push((id, Some(stored.size)));
                }
                Ok(_) => lock(&self.queue).remove(due[&id]),
                Err(error) => step.fail(ObjectId(id), error),
            }
        }
        let indexes = store.indexes(&sized, READ_CONCURRENCY);
        let indexes = gc.guards.until_term_ends(indexes).await?;

        let view = gc.guards.backend.latest();
        let holds = gc.holds(&view.state);
        let mut queue = lock(&self.queue);
        let mut links = gc.links.lock();
        let mut parts = BTreeMap::new();
        for ((id, index), (_, size)) in indexes.into_iter().zip(sized) {
            let part = due[&id];
            let size = size.unwrap_or(0);
            let blocks = match index {
                Ok(ObjectIndex::LastBlocks(blocks)) => blocks,
                Ok(_) => Blocks::new(),
                Err(error) => {
                    step.fail(part.id, error);
                    continue;
                }
            };
            learn_stream(&mut links, part.composite, &blocks);
            let judge = Judge::new(&view.state, &links, &holds, (now, gc.delays()));
            match judge.with_index(part, &blocks) {
                LeakVerdict::Delete => {
                    drop(parts.insert(part.id, Inspected { part, size, blocks }))
                }
                LeakVerdict::Wait(_) => {}
                LeakVerdict::Forget => queue.remove(part),
            }
        }
        Ok(parts)
    }

    async fn delete(
        &self,
        gc: &Gc<impl Backend>,
        plugin: &str,
        parts: &BTreeMap<ObjectId, Inspected>,
        now: i64,
        step: &mut ReclaimStep,
    ) -> Result<(), BackendError> {
        if parts.is_empty() {
            return Ok(());
        }
        let candidate = |Inspected { part, .. }: &Inspected| DeleteCandidate {
            id: part.id,
            operation: Operation::Delete,
            part_of: Some(part.composite),
        };
        let candidates: Vec<_> = parts.values().map(candidate).collect();
        let sizes = parts.iter().map(|(&id, found)| (id, found.size)).collect();
        let judge = |state: &State, ids: &[ObjectId]| {
            let holds = gc.holds(state);
            let links = gc.links.lock();
            let judge = Judge::new(state, &links, &holds, (now, gc.delays()));
            let is_deletable = |id: &ObjectId| {
                let verdict = parts
                    .get(id)
                    .map(|found| judge.with_index(found.part, &found.blocks));
                verdict == Some(LeakVerdict::Delete)
            };
            Ok(ids.iter().copied().filter(is_deletable).collect())
        };
        let targets = Targets::LeakedParts(&candidates, &sizes);
        let Sent { outcomes, end } = gc.send_deletes(plugin, targets, None, judge).await;
        for (id, outcome) in outcomes {
            let Some(&Inspected { part, size, .. }) = parts.get(&id) else {
                continue;
            };
            match &outcome {
                DeleteOutcome::Deleted => {
                    (step.deleted, step.bytes) = (step.deleted + 1, step.bytes + size);
                    lock(&self.queue).remove(part);
                }
                DeleteOutcome::Absent => lock(&self.queue).remove(part),
                DeleteOutcome::NotSent => {}
                DeleteOutcome::Throttled => step.fail(id, "the store is throttling requests"),
                DeleteOutcome::Retry(reason) | DeleteOutcome::Denied(reason) => {
                    step.fail(id, reason)
                }
            }
            step.deletions.push((id.0, Deletion::Outcome(outcome)));
        }
        report_progress(plugin, end, step.deleted > 0)
    }
}

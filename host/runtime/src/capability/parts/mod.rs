//! Deletes the parts that PicoMQ leaks when a trim or a delete destroys their composite.
//!
//! This needs no listing and no grace period, because there is positive evidence for each part: the
//! composite linked it, and its own index shows that nothing in it can be read. The links are kept in
//! a stored record. A part of a composite that no leader has read is left to the orphan sweep.

mod calls;
mod evidence;
mod judge;
mod persist;
pub(crate) mod record;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_state::{ObjectId, Operation, State, StreamId};
use aedile_storage::{Block, Composite, DeleteOutcome, ObjectIndex};

use self::evidence::Evidence;
use self::judge::{Delays, Verdict};
use crate::backend::{Backend, BackendError, DeleteCandidate};
use crate::control::compat::require_confirmed;
use crate::guard::delete::Recheck;
use crate::guard::{CHUNK, Deletion, Guards, LinkState, Protections, READ_CONCURRENCY};
use crate::model::lock;
use crate::model::reclaimed::Reclaimed;

/// The composites that one step reads, so that a new leader's first ticks stay short.
const READS_PER_STEP: usize = 2048;
/// How far a step looks into the destroyed queue. Aedile's own cleaner reports the rest.
const MARKS_PER_STEP: usize = 10_000;
/// The delay before a part's requests are repeated.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// How the report of blocked parts begins, in a pass and in a node's notes on the store.
pub const PARTS_BLOCKED: &str = "leaked parts cannot be deleted";

/// What one step did.
#[derive(Debug, Default)]
pub(crate) struct Step {
    pub(crate) deletions: Vec<(u64, Deletion)>,
    pub(crate) deleted: u64,
    pub(crate) bytes: u64,
    pub(crate) failed: u64,
    pub(crate) waiting: u64,
    pub(crate) more: bool,
    pub(crate) problem: Option<String>,
}

impl Step {
    fn fail(&mut self, part: ObjectId, reason: impl std::fmt::Display) {
        self.failed += 1;
        self.problem
            .get_or_insert_with(|| format!("object {part}: {reason}"));
    }
}

/// A part whose index has been read.
struct Inspected {
    composite: ObjectId,
    size: u64,
    blocks: BTreeMap<u64, Block>,
}

/// The leaked parts of one term.
#[derive(Debug, Default)]
pub(crate) struct LeakedParts {
    evidence: Mutex<Evidence>,
    stored: Mutex<persist::Stored>,
    /// When and why the last parts that were due could not be deleted.
    blocked: Mutex<Option<(BootInstant, String)>>,
}

impl LeakedParts {
    /// Why parts that are due cannot be deleted, if the last attempt found a reason.
    pub(crate) fn blocked(&self) -> Option<String> {
        let blocked = lock(&self.blocked);
        let (_, reason) = blocked.as_ref()?;
        Some(format!("{PARTS_BLOCKED}: {reason}"))
    }

    /// Those of the objects that are in the trash or the undelete window. The links of the live
    /// composites in `state` must have been read.
    pub(crate) async fn retained(
        &self,
        guards: &Guards<impl Backend>,
        state: &State,
        ids: &[ObjectId],
    ) -> Result<Vec<ObjectId>, BackendError> {
        let Some(delays) = self.follow(guards, state).await? else {
            return Ok(Vec::new());
        };
        let evidence = lock(&self.evidence);
        let waits = |id: &ObjectId| {
            let origin = evidence.origin(*id);
            origin.is_some_and(|entry| !delays.have_passed(state, entry))
        };
        Ok(ids.iter().copied().filter(waits).collect())
    }

    /// Brings the record up to date with `state`. `None` if no recorded composite is destroyed.
    async fn follow(
        &self,
        guards: &Guards<impl Backend>,
        state: &State,
    ) -> Result<Option<Delays>, BackendError> {
        self.load(guards, &guards.backend.latest().state).await?;
        let any_destroyed = lock(&self.evidence).learn_live(state, &guards.links.lock());
        let mut delays = None;
        if any_destroyed {
            let now = guards.backend.now().await?.0;
            lock(&self.evidence).settle(state, &guards.links.lock(), now);
            let window = guards.window.length();
            let trash = guards.services.trash(window);
            delays = Some(Delays { now, window, trash });
        }
        self.save(guards).await?;
        Ok(delays)
    }

    /// Learns the links of the composites among these marked objects, before they are deleted. One
    /// that cannot be read is left to the orphan sweep, and does not delay its own deletion.
    pub(crate) async fn learn_marked(
        &self,
        guards: &Guards<impl Backend>,
        state: &State,
        ids: impl Iterator<Item = ObjectId>,
    ) -> Result<(), BackendError> {
        let unknown = lock(&self.evidence).unknown(state, ids);
        let mut unread = Vec::new();
        for id in unknown {
            let cached = guards.links.lock().known(id);
            match cached {
                Some(LinkState::Links(parts)) => lock(&self.evidence).learn(state, id, parts),
                _ => unread.push(id.0),
            }
        }
        unread.truncate(READS_PER_STEP);
        if unread.is_empty() {
            return Ok(());
        }
        let read = guards.backend.store().links_many(&unread, READ_CONCURRENCY);
        for (id, found) in guards.read_store(read).await? {
            let parts = match found {
                Ok(Composite::Links(parts)) => parts,
                Ok(_) => Vec::new(),
                Err(_) => continue,
            };
            lock(&self.evidence).learn(
                state,
                ObjectId(id),
                parts.into_iter().map(ObjectId).collect(),
            );
        }
        Ok(())
    }

    /// Follows the composites, and deletes some parts that are due.
    pub(crate) async fn step(
        &self,
        guards: &Guards<impl Backend>,
        plugin: &str,
    ) -> Result<Step, BackendError> {
        let mut step = Step::default();
        self.preload(guards).await;
        let view = guards.backend.latest();
        let mut missing = guards.links.lock().missing(&view.state, guards.boot());
        if missing.len() > READS_PER_STEP {
            missing.truncate(READS_PER_STEP);
            guards
                .links
                .load(&guards.backend, &view.state, &missing)
                .await?;
            step.more = true;
            return Ok(step);
        }
        let view = guards.synced_view().await?;
        let state = &view.state;
        self.learn_marked(
            guards,
            state,
            state
                .marks_after(None)
                .map(|(_, id, _)| id)
                .take(MARKS_PER_STEP),
        )
        .await?;
        let Some(delays) = self.follow(guards, state).await? else {
            *lock(&self.blocked) = None;
            return Ok(step);
        };
        let due = self.due(guards, state, delays, &mut step);
        if !due.is_empty() {
            match self.check_cluster(guards, state).await? {
                Ok(()) => {
                    let parts = self.inspect(guards, due, delays, &mut step).await?;
                    self.delete(guards, plugin, &parts, &mut step).await?;
                    lock(&self.evidence).settle(state, &guards.links.lock(), delays.now);
                    self.save(guards).await?;
                }
                Err(reason) => (step.problem, step.more) = (Some(reason), false),
            }
            *lock(&self.blocked) = step.problem.clone().map(|reason| (guards.boot(), reason));
        }
        // Parts that were not even retried have since been held.
        lock(&self.blocked).take_if(|(at, _)| guards.boot().since(*at) > 2 * RETRY_DELAY);
        step.waiting = lock(&self.evidence).waiting();
        Ok(step)
    }

    /// The next parts that nothing protects, with their composites.
    fn due(
        &self,
        guards: &Guards<impl Backend>,
        state: &State,
        delays: Delays,
        step: &mut Step,
    ) -> Vec<(ObjectId, ObjectId)> {
        let holds = guards.holds(state);
        let (mut evidence, links) = (lock(&self.evidence), guards.links.lock());
        let is_due = |entry: &record::Entry| {
            let is_held = entry
                .stream
                .is_some_and(|it| holds.streams.contains_key(&it));
            !is_held && delays.have_passed(state, entry)
        };
        let (mut due, more) = evidence.due(guards.boot(), is_due, CHUNK);
        step.more = more;
        let protections = Protections::new(state, &links, &holds);
        due.retain(|&(part, composite)| {
            let verdict = judge::by_references(state, &protections, part, composite);
            if verdict == Verdict::Forget {
                evidence.forget(part);
            }
            verdict == Verdict::Delete
        });
        due
    }

    /// The inner error says why no part may be deleted now.
    async fn check_cluster(
        &self,
        guards: &Guards<impl Backend>,
        state: &State,
    ) -> Result<Result<(), String>, BackendError> {
        if let Err(reason) = require_confirmed(state) {
            return Ok(Err(reason));
        }
        match guards.trust.verify_for_sweep(&guards.backend, state).await {
            Ok(()) => Ok(Ok(())),
            Err(BackendError::Unavailable(reason)) => Ok(Err(reason)),
            Err(lost) => Err(lost),
        }
    }

    /// Reads the parts' sizes and indexes, and returns those that have no readable record.
    async fn inspect(
        &self,
        guards: &Guards<impl Backend>,
        due: Vec<(ObjectId, ObjectId)>,
        delays: Delays,
        step: &mut Step,
    ) -> Result<BTreeMap<ObjectId, Inspected>, BackendError> {
        let store = guards.backend.store();
        let composites: BTreeMap<_, _> = due
            .iter()
            .map(|&(part, composite)| (part.0, composite))
            .collect();
        let ids: Vec<u64> = composites.keys().copied().collect();
        for (part, _) in due {
            lock(&self.evidence).postpone(part, guards.boot() + RETRY_DELAY);
        }
        let mut sized = Vec::new();
        for (id, found) in guards
            .read_store(store.head_many(&ids, READ_CONCURRENCY))
            .await?
        {
            match found {
                Ok(Some(stored)) if !guards.backend.gone(ObjectId(id)) => {
                    sized.push((id, Some(stored.size)))
                }
                Ok(_) => lock(&self.evidence).forget(ObjectId(id)),
                Err(error) => step.fail(ObjectId(id), error),
            }
        }
        let indexes = guards
            .read_store(store.indexes(&sized, READ_CONCURRENCY))
            .await?;
        let (view, mut parts) = (guards.backend.latest(), BTreeMap::new());
        for ((id, index), (_, size)) in indexes.into_iter().zip(sized) {
            let (part, composite, size) = (ObjectId(id), composites[&id], size.unwrap_or(0));
            match index {
                Ok(ObjectIndex::LastBlocks(blocks)) => {
                    let mut evidence = lock(&self.evidence);
                    if let Some(&stream) = blocks.keys().next() {
                        evidence.set_stream(composite, StreamId(stream));
                    }
                    // Only now may it turn out to be in the trash.
                    let origin = evidence.origin(part);
                    if !origin.is_some_and(|entry| delays.have_passed(&view.state, entry)) {
                        continue;
                    }
                    match judge::by_index(&view.state, &blocks) {
                        Verdict::Delete => drop(parts.insert(
                            part,
                            Inspected {
                                composite,
                                size,
                                blocks,
                            },
                        )),
                        Verdict::Wait => {}
                        Verdict::Forget => evidence.forget(part),
                    }
                }
                Ok(_) => lock(&self.evidence).forget(part),
                Err(error) => step.fail(part, error),
            }
        }
        Ok(parts)
    }

    async fn delete(
        &self,
        guards: &Guards<impl Backend>,
        plugin: &str,
        parts: &BTreeMap<ObjectId, Inspected>,
        step: &mut Step,
    ) -> Result<(), BackendError> {
        if parts.is_empty() {
            return Ok(());
        }
        guards.authority()?;
        let candidate = |(&id, part): (&ObjectId, &Inspected)| DeleteCandidate {
            id,
            operation: Operation::Delete,
            part_of: Some(part.composite),
        };
        let candidates: Vec<_> = parts.iter().map(candidate).collect();
        let mut check = Recheck::new(guards, None, |state: &State, ids: &[ObjectId]| {
            require_confirmed(state).map_err(BackendError::Unavailable)?;
            let holds = guards.holds(state);
            let links = guards.links.lock();
            let protections = Protections::new(state, &links, &holds);
            let is_deletable = |id: &ObjectId| {
                parts.get(id).is_some_and(|part| {
                    judge::by_references(state, &protections, *id, part.composite)
                        == Verdict::Delete
                        && judge::by_index(state, &part.blocks) == Verdict::Delete
                })
            };
            Ok(ids.iter().copied().filter(is_deletable).collect())
        });
        let outcomes = guards.backend.delete(plugin, &candidates, &mut check).await;
        let checked = check.finish();
        let mut reclaimed = Reclaimed::default();
        for (id, outcome) in outcomes {
            match &outcome {
                DeleteOutcome::Deleted => {
                    let size = parts.get(&id).map_or(0, |part| part.size);
                    reclaimed += Reclaimed::object(Some(size));
                    (step.deleted, step.bytes) = (step.deleted + 1, step.bytes + size);
                    lock(&self.evidence).forget(id);
                }
                DeleteOutcome::Absent => lock(&self.evidence).forget(id),
                DeleteOutcome::NotSent => {}
                DeleteOutcome::Throttled => step.fail(id, "the store is throttling requests"),
                DeleteOutcome::Retry(reason) | DeleteOutcome::Denied(reason) => {
                    step.fail(id, reason)
                }
            }
            step.deletions.push((id.0, Deletion::Outcome(outcome)));
        }
        for counter in [&guards.counters.deleted, &guards.counters.parts] {
            counter.fetch_add(step.deleted, Ordering::Relaxed);
        }
        // A plan adds up its deletes itself.
        if !guards.backend.is_dry_run() {
            guards
                .account_unmarked(plugin, guards.freed_by(reclaimed).await)
                .await;
        }
        checked.or_else(|error| if step.deleted > 0 { Ok(()) } else { Err(error) })
    }
}

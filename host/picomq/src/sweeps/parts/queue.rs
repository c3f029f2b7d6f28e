//! Keeps the record of composites up to date, and queues the parts of the destroyed ones.
//!
//! The queue follows from the record, so a new leader rebuilds it.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_state::{ObjectId, State};

use crate::LinkIndex;
use crate::guard::composites::CompositeEntry;

/// A part, with the last composite that linked it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Part {
    pub(super) composite: ObjectId,
    pub(super) id: ObjectId,
}

/// What is left of a destroyed composite.
#[derive(Debug)]
struct Leak {
    /// Sorted. Usually shared with the link index.
    parts: Arc<[ObjectId]>,
    /// For each of `parts`.
    is_queued: Vec<bool>,
    not_before: BootInstant,
}

impl Leak {
    fn new(links: &LinkIndex, composite: ObjectId, mut parts: Arc<[ObjectId]>) -> Self {
        if !parts.is_sorted_by(|a, b| a < b) {
            parts = BTreeSet::from_iter(parts.iter().copied())
                .into_iter()
                .collect();
        }
        Self {
            is_queued: parts
                .iter()
                .map(|&id| is_leaked(links, Part { composite, id }))
                .collect(),
            parts,
            not_before: BootInstant::default(),
        }
    }

    /// The parts that are still queued, from a position on.
    fn queued(&self, from: usize) -> impl Iterator<Item = ObjectId> {
        let positions = from..self.parts.len();
        positions
            .filter(|&at| self.is_queued[at])
            .map(|at| self.parts[at])
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    leaks: BTreeMap<ObjectId, Leak>,
    /// The last part that the current round has reached.
    cursor: Option<Part>,
}

/// Whether no newer composite has taken a part over. A link to a newer object is damage.
pub(super) fn is_leaked(links: &LinkIndex, part: Part) -> bool {
    let origin = links.origin(part.id);
    part.id < part.composite && origin.is_some_and(|(composite, _)| composite == part.composite)
}

impl Queue {
    /// Records the live composites of `state`. Returns whether any recorded one is not live.
    pub(super) fn record(&mut self, state: &State, links: &mut LinkIndex) -> bool {
        for id in state.composites() {
            // A restore can bring back one that is recorded as destroyed.
            let is_current = |entry: CompositeEntry| entry.destroyed.is_none();
            if !links.composites.get(id).is_some_and(is_current) && links.is_composite(id) {
                let object = state.object(id);
                let stream =
                    object.and_then(|object| object.ranges.first().map(|range| range.stream));
                let destroyed = None;
                links
                    .composites
                    .set(id, Some(CompositeEntry { stream, destroyed }));
            }
        }
        let is_destroyed = |id| !state.is_live(id) && links.composites.get(id).is_some();
        self.leaks.retain(|&id, _| is_destroyed(id));
        links.composites.iter().any(|(id, _)| !state.is_live(id))
    }

    /// Dates and queues the destroyed composites, and removes the entries that are no longer
    /// needed. `now` must have been read after `state`.
    pub(super) fn settle(&mut self, state: &State, links: &mut LinkIndex, now: i64) {
        let is_destroyed = |&(id, _): &(ObjectId, CompositeEntry)| {
            id < state.next_object_id()
                && !state.is_live(id)
                && !state.is_reserved(id)
                && !state.has_disputed_mark(id)
        };
        let destroyed: Vec<_> = links.composites.iter().filter(is_destroyed).collect();
        for (composite, mut entry) in destroyed {
            if let btree_map::Entry::Vacant(leak) = self.leaks.entry(composite) {
                let parts = links.parts(composite).unwrap_or_default();
                // An unreadable successor may still use the parts, so their wait has not begun.
                if parts
                    .iter()
                    .any(|&id| links.holds_back(state, id).is_some())
                {
                    continue;
                }
                leak.insert(Leak::new(links, composite, parts));
            }
            entry.destroyed.get_or_insert(now);
            let is_needed = self.leaks[&composite].is_queued.contains(&true)
                || state.mark(composite).is_some()
                || hold::held(state, Target::Object(composite)).is_some();
            links.composites.set(composite, is_needed.then_some(entry));
            if !is_needed {
                self.leaks.remove(&composite);
            }
        }
    }

    /// The next parts of the composites that are due, and whether the round has more.
    pub(super) fn due(
        &mut self,
        now: BootInstant,
        is_due: impl Fn(ObjectId) -> bool,
        limit: usize,
    ) -> (Vec<Part>, bool) {
        let cursor = self.cursor;
        let current = cursor.map(|part| part.composite);
        let leaks = self.leaks.range(current.unwrap_or(ObjectId(0))..);
        let due: Vec<Part> = leaks
            .filter(|&(&composite, leak)| now >= leak.not_before || Some(composite) == current)
            .filter(|&(&composite, _)| is_due(composite))
            .flat_map(|(&composite, leak)| {
                let done =
                    (leak.parts).partition_point(|&id| Some(Part { composite, id }) <= cursor);
                leak.queued(done).map(move |id| Part { composite, id })
            })
            .take(limit)
            .collect();
        let is_full = due.len() == limit;
        self.cursor = if is_full { due.last().copied() } else { None };
        (due, self.cursor.is_some())
    }

    /// Delays the next round of a part's composite, if the part is still queued.
    pub(super) fn postpone(&mut self, part: Part, until: BootInstant) {
        if let Some(leak) = self.leaks.get_mut(&part.composite)
            && leak
                .parts
                .binary_search(&part.id)
                .is_ok_and(|at| leak.is_queued[at])
        {
            leak.not_before = until;
        }
    }

    pub(super) fn remove(&mut self, part: Part) {
        if let Some(leak) = self.leaks.get_mut(&part.composite)
            && let Ok(at) = leak.parts.binary_search(&part.id)
        {
            leak.is_queued[at] = false;
        }
    }

    pub(super) fn waiting(&self) -> u64 {
        self.leaks
            .values()
            .map(|leak| leak.queued(0).count() as u64)
            .sum()
    }
}

//! A term's copy of the record of composites, and the leaked parts that follow from it.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Bound;
use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_state::{MarkSize, ObjectId, State, StreamId};

use super::record::{Entries, Entry};
use crate::control::hold::{self, Target};
use crate::guard::{LinkIndex, LinkState};

/// The composites kept until a plugin first asks, which it never does if it is disabled.
const MAX_UNCLAIMED: usize = 10_000;

/// A part of a destroyed composite.
#[derive(Clone, Copy, Debug)]
struct Leak {
    /// The last destroyed composite that linked it.
    composite: ObjectId,
    not_before: BootInstant,
}

#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) entries: Entries,
    /// The composites whose entries differ from the stored record.
    pub(super) unsaved: BTreeSet<ObjectId>,
    leaks: BTreeMap<ObjectId, Leak>,
    /// The destroyed composites whose parts have become leaks.
    settled: HashSet<ObjectId>,
    /// The last part that the current round has reached.
    cursor: Option<ObjectId>,
    claimed: bool,
}

impl Evidence {
    /// Adds the stored entries that this term does not have.
    pub(super) fn merge(&mut self, stored: Entries) {
        for (id, entry) in stored {
            let own = self.entries.entry(id).or_insert_with(|| entry.clone());
            own.stream = own.stream.or(entry.stream);
            own.destroyed = own.destroyed.or(entry.destroyed);
        }
    }

    /// Those of the marked objects that are composites whose links are still to be learned. A mark
    /// from a snapshot does not say whether its object is one.
    pub(super) fn unknown(
        &self,
        state: &State,
        ids: impl Iterator<Item = ObjectId>,
    ) -> Vec<ObjectId> {
        if !self.claimed && self.unsaved.len() >= MAX_UNCLAIMED {
            return Vec::new();
        }
        ids.filter(|&id| matches!(state.mark_size(id), MarkSize::Linked(_)))
            .filter(|id| !self.entries.contains_key(id))
            .collect()
    }

    pub(super) fn learn(&mut self, state: &State, composite: ObjectId, parts: Arc<[ObjectId]>) {
        let object = state.object(composite);
        let entry = Entry {
            parts,
            stream: object.and_then(|it| it.ranges.iter().next().map(|range| range.stream)),
            destroyed: None,
        };
        self.entries.entry(composite).or_insert(entry);
        self.unsaved.insert(composite);
    }

    /// Learns the live composites of `state`. Returns whether any recorded one is not live.
    pub(super) fn learn_live(&mut self, state: &State, links: &LinkIndex) -> bool {
        self.claimed = true;
        for id in state.composites() {
            match self.entries.get_mut(&id) {
                // A restore has brought it back.
                Some(entry) if entry.destroyed.is_some() => {
                    entry.destroyed = None;
                    self.settled.remove(&id);
                    self.unsaved.insert(id);
                }
                Some(_) => {}
                None => {
                    if let Some(LinkState::Links(parts)) = links.known(id) {
                        self.learn(state, id, parts);
                    }
                }
            }
        }
        self.entries.keys().any(|&id| !state.is_live(id))
    }

    /// Turns the parts of destroyed composites into leaks, and drops the entries that are no longer
    /// needed. `now` must have been read after `state`.
    pub(super) fn settle(&mut self, state: &State, links: &LinkIndex, now: i64) {
        let is_destroyed = |id: &ObjectId| {
            *id < state.next_object_id()
                && !state.is_live(*id)
                && !state.is_reserved(*id)
                && !state.has_disputed_mark(*id)
        };
        let destroyed: Vec<ObjectId> = self.entries.keys().copied().filter(is_destroyed).collect();
        for &composite in &destroyed {
            let Some(entry) = self.entries.get_mut(&composite) else {
                continue;
            };
            // An unreadable successor may still use the parts, so their wait has not begun.
            let mut parts = entry.parts.iter();
            if parts.any(|&part| links.holds_back(state, part).is_some()) {
                continue;
            }
            if entry.destroyed.is_none() {
                entry.destroyed = Some(now);
                self.unsaved.insert(composite);
            }
            if !self.settled.insert(composite) {
                continue;
            }
            // A link to anything but an older object is damage.
            for &part in entry.parts.iter().filter(|&&part| part < composite) {
                let leak = self.leaks.entry(part).or_insert(Leak {
                    composite,
                    not_before: BootInstant::default(),
                });
                // A merge gives the parts to a newer composite, which is destroyed later.
                leak.composite = leak.composite.max(composite);
            }
        }
        self.leaks
            .retain(|&part, _| links.linked_by(state, part).is_none());
        // An entry stays while any of its parts waits, so that an older one never dates them.
        for id in destroyed {
            let waits = |entry: &Entry| entry.parts.iter().any(|it| self.leaks.contains_key(it));
            let is_needed = state.mark(id).is_some()
                || hold::held(state, Target::Object(id)).is_some()
                || self.entries.get(&id).is_some_and(waits);
            if !is_needed && self.settled.remove(&id) {
                self.entries.remove(&id);
                self.unsaved.insert(id);
            }
        }
    }

    /// The entry of the last composite that linked a leaked part.
    pub(super) fn origin(&self, part: ObjectId) -> Option<&Entry> {
        self.entries.get(&self.leaks.get(&part)?.composite)
    }

    /// Notes the stream that a composite's part belongs to.
    pub(super) fn set_stream(&mut self, composite: ObjectId, stream: StreamId) {
        if let Some(entry) = self.entries.get_mut(&composite)
            && entry.stream.is_none()
        {
            entry.stream = Some(stream);
            self.unsaved.insert(composite);
        }
    }

    /// The next parts to judge with their composites, and whether the round has more.
    pub(super) fn due(
        &mut self,
        now: BootInstant,
        is_due: impl Fn(&Entry) -> bool,
        limit: usize,
    ) -> (Vec<(ObjectId, ObjectId)>, bool) {
        let after = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let due: Vec<_> = self
            .leaks
            .range((after, Bound::Unbounded))
            .filter(|(_, leak)| now >= leak.not_before)
            .filter(|(_, leak)| self.entries.get(&leak.composite).is_some_and(&is_due))
            .map(|(&part, leak)| (part, leak.composite))
            .take(limit)
            .collect();
        self.cursor = due
            .last()
            .filter(|_| due.len() == limit)
            .map(|(part, _)| *part);
        (due, self.cursor.is_some())
    }

    pub(super) fn postpone(&mut self, part: ObjectId, until: BootInstant) {
        if let Some(leak) = self.leaks.get_mut(&part) {
            leak.not_before = until;
        }
    }

    pub(super) fn forget(&mut self, part: ObjectId) {
        self.leaks.remove(&part);
    }

    pub(super) fn waiting(&self) -> u64 {
        self.leaks.len() as u64
    }
}

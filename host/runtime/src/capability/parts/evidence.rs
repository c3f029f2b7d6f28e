//! Remembers the links of composites, so that their parts are known once they are destroyed.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_state::{MarkSize, ObjectId, State};

use crate::guard::{LinkIndex, LinkState};

/// The leaked parts kept in memory. Further ones are left to the orphan sweep.
const MAX_LEAKS: usize = 1_000_000;
/// The composites kept until a plugin first asks, which it never does if it is disabled.
const MAX_UNCLAIMED: usize = 10_000;

/// A part of a destroyed composite.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leak {
    /// The last destroyed composite that linked it.
    pub(super) composite: ObjectId,
    /// The sequence number of that composite's mark, or [`u64::MAX`] if it was never seen.
    mark: u64,
    /// When the composite was first seen to be destroyed.
    noticed: BootInstant,
    not_before: BootInstant,
}

impl Leak {
    /// Whether the composite has left the undelete window. The window advances only while marks
    /// wait, and PicoMQ's cleaner may have removed this one, so the time since counts too.
    fn is_due(&self, now: BootInstant, (cutoff, window): (u64, Duration)) -> bool {
        now >= self.not_before && (self.mark < cutoff || now.since(self.noticed) >= window)
    }
}

#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// Composites that have not been seen destroyed, with their links and their marks.
    composites: HashMap<ObjectId, (Arc<[ObjectId]>, u64)>,
    leaks: BTreeMap<ObjectId, Leak>,
    /// The last part that the current round has reached.
    cursor: Option<ObjectId>,
    /// Marked composites whose parts have become leaks.
    settled: HashSet<ObjectId>,
    claimed: bool,
}

impl Evidence {
    /// Those of the marked objects that are composites whose links are still to be learned. A mark
    /// from a snapshot does not say whether its object is one.
    pub(super) fn unknown(
        &self,
        state: &State,
        ids: impl Iterator<Item = ObjectId>,
    ) -> Vec<ObjectId> {
        if !self.claimed && self.composites.len() >= MAX_UNCLAIMED {
            return Vec::new();
        }
        ids.filter(|&id| matches!(state.mark_size(id), MarkSize::Linked(_)))
            .filter(|id| !self.composites.contains_key(id) && !self.settled.contains(id))
            .collect()
    }

    pub(super) fn learn(&mut self, state: &State, composite: ObjectId, links: Arc<[ObjectId]>) {
        let mark = state
            .youngest_mark(composite)
            .map_or(u64::MAX, |(seq, _)| seq);
        self.composites.insert(composite, (links, mark));
    }

    /// Learns the live composites of `state`, and turns the parts of destroyed ones into leaks.
    pub(super) fn update(&mut self, state: &State, links: &LinkIndex, now: BootInstant) {
        self.claimed = true;
        for id in state.composites() {
            if !self.composites.contains_key(&id)
                && let Some(LinkState::Links(parts)) = links.known(id)
            {
                self.learn(state, id, parts);
            }
        }
        self.settled.retain(|&id| state.mark(id).is_some());
        let destroyed = self
            .composites
            .extract_if(|&id, _| !state.is_live(id) && !state.has_disputed_mark(id));
        for (composite, (parts, mark)) in destroyed {
            self.settled.insert(composite);
            let mark = state.youngest_mark(composite).map_or(mark, |(seq, _)| seq);
            // A link to anything but an older object is damage.
            for &part in parts.iter().filter(|&&part| part < composite) {
                let earlier = self.leaks.remove(&part);
                if links.linked_by(state, part).is_none() && self.leaks.len() < MAX_LEAKS {
                    let mark = earlier.map_or(mark, |earlier| earlier.mark.max(mark));
                    let composite =
                        earlier.map_or(composite, |earlier| earlier.composite.max(composite));
                    self.leaks.insert(
                        part,
                        Leak {
                            composite,
                            mark,
                            noticed: now,
                            not_before: now,
                        },
                    );
                }
            }
        }
    }

    /// The next parts to judge, and whether the round has more. `window` is the cutoff and the
    /// length of the undelete window.
    pub(super) fn due(
        &mut self,
        now: BootInstant,
        window: (u64, Duration),
        limit: usize,
    ) -> (Vec<(ObjectId, Leak)>, bool) {
        let after = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let due = self
            .leaks
            .range((after, Bound::Unbounded))
            .filter(|(_, leak)| leak.is_due(now, window));
        let due: Vec<_> = due.take(limit).map(|(&part, &leak)| (part, leak)).collect();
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

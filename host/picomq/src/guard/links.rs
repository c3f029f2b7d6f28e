//! An index of the links between composites and their parts.
//!
//! A composite holds no data itself. It links to other objects, its *parts*, which major
//! compaction removes from the catalog. The composite's bytes are thus the only record that
//! a part is still in use. Objects are immutable, so each composite is read only once, and
//! later terms take its links from the [record](super::composites).
//!
//! # Unreadable live composites
//! PicoMQ's compaction lists a stream's committed objects, *then* reserves the composite's
//! id, and publishes the composite and removes its sources in one command. If a source is a
//! composite, its parts are linked directly. Two rules follow:
//! 1. *A part is older than its composite.* Ids are allocated in order, so an object with a
//!    higher id is not a part.
//! 2. *A part is never live together with its composite.* Parts leave the catalog no later
//!    than the composite's commit, and links never change.
//!
//! An unreadable composite therefore blocks only older objects that were not live when it
//! was first found unreadable. See [`LinkIndex::holds_back`].

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::Composite;

use super::backlinks::Backlinks;
use super::composites::Record;

/// Delay before rereading an unreadable composite, which the operator may have restored.
const REREAD_DELAY: Duration = Duration::from_secs(30);
/// The index is pruned when it reaches twice its last pruned size plus this many entries.
const SLACK: usize = 4096;

/// The result of reading an object's links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The object's parts; empty for a plain data object.
    Links(Arc<[ObjectId]>),
    /// The object is not in the store.
    Absent,
    /// The object is a damaged composite.
    Unreadable(String),
    /// The storage request failed. A retry may succeed.
    Failed(String),
}

#[derive(Clone, Debug)]
struct Unread {
    known: LinkState,
    /// The state in which the read first failed.
    first_failed_in: State,
    /// The earliest time for another read.
    retry_at: BootInstant,
}

/// An unreadable live composite that may link an object, blocking its deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableComposite {
    /// The composite.
    pub composite: ObjectId,
    /// The message for operators.
    pub text: String,
}

/// The known links between composites and their parts.
#[derive(Debug, Default)]
pub struct LinkIndex {
    /// The parts of each object that was read; empty for plain objects.
    read: HashMap<ObjectId, Arc<[ObjectId]>>,
    by_part: Backlinks,
    /// The recorded composites, whose links are never pruned.
    pub(crate) composites: Record,
    /// Objects that could not be read.
    unread: BTreeMap<ObjectId, Unread>,
    /// The size at which the index is next pruned.
    prune_at: usize,
}

impl LinkIndex {
    /// Records the result of reading an object. `state` is the view that prompted the read.
    pub fn record(&mut self, state: &State, id: ObjectId, found: Composite, now: BootInstant) {
        let known = match found {
            Composite::Links(links) => {
                return self.add(id, links.into_iter().map(ObjectId).collect());
            }
            // The catalog lists it as a composite, so it is damaged or truncated.
            Composite::Plain if state.is_live(id) => LinkState::Unreadable(
                "it is a composite in the catalog but not in the store".to_owned(),
            ),
            Composite::Plain => return self.add(id, Arc::default()),
            Composite::Absent => LinkState::Absent,
            Composite::Unreadable(reason) => LinkState::Unreadable(reason),
        };
        self.unread(state, id, known, now);
    }

    /// Records that the request for an object's links failed.
    pub fn failed(&mut self, state: &State, id: ObjectId, reason: String, now: BootInstant) {
        self.unread(state, id, LinkState::Failed(reason), now);
    }

    fn unread(&mut self, state: &State, id: ObjectId, known: LinkState, now: BootInstant) {
        let retry_at = now + REREAD_DELAY;
        self.unread
            .entry(id)
            .and_modify(|unread| (unread.known, unread.retry_at) = (known.clone(), retry_at))
            .or_insert_with(|| Unread {
                known,
                first_failed_in: state.clone(),
                retry_at,
            });
    }

    /// Records an object's parts.
    pub(crate) fn add(&mut self, id: ObjectId, links: Arc<[ObjectId]>) {
        self.unread.remove(&id);
        if !self.read.contains_key(&id) {
            for &part in &*links {
                self.by_part.insert(part, id);
            }
            self.read.insert(id, links);
        }
    }

    /// The object's parts, if it has been read.
    pub(crate) fn parts(&self, id: ObjectId) -> Option<Arc<[ObjectId]>> {
        self.read.get(&id).cloned()
    }

    /// The object's link state, or `None` if no read was attempted.
    pub fn known(&self, id: ObjectId) -> Option<LinkState> {
        let read = self
            .read
            .get(&id)
            .map(|links| LinkState::Links(links.clone()));
        read.or_else(|| self.unread.get(&id).map(|unread| unread.known.clone()))
    }

    /// The live composites that must be read before judging deletes against `state`.
    /// Includes unreadable ones that are due for a retry.
    pub fn missing(&self, state: &State, now: BootInstant) -> Vec<ObjectId> {
        state
            .composites()
            .filter(|id| !self.read.contains_key(id))
            .filter(|id| {
                self.unread
                    .get(id)
                    .is_none_or(|unread| unread.retry_at <= now)
            })
            .collect()
    }

    /// Whether a read of every live composite in `state` has been attempted.
    pub(crate) fn covers(&self, state: &State) -> bool {
        let is_known = |id| self.read.contains_key(&id) || self.unread.contains_key(&id);
        state.composites().all(is_known)
    }

    /// Whether the object has never been read, or its request failed and a retry is due.
    pub(super) fn needs_read(&self, id: ObjectId, now: BootInstant) -> bool {
        match self.unread.get(&id) {
            Some(unread) => matches!(unread.known, LinkState::Failed(_)) && unread.retry_at <= now,
            None => !self.read.contains_key(&id),
        }
    }

    /// The objects outside the catalog that cannot be read and may link `part`.
    /// [`Self::holds_back`] covers live composites.
    pub(super) fn may_link<'a>(
        &'a self,
        state: &'a State,
        part: ObjectId,
    ) -> impl Iterator<Item = ObjectId> + 'a {
        self.unread
            .range(ObjectId(part.0.saturating_add(1))..)
            .filter(|(id, unread)| unread.known != LinkState::Absent && !state.is_live(**id))
            .map(|(&id, _)| id)
    }

    /// The unreadable live or held objects that are due for a retry.
    pub(crate) fn due(&self, state: &State, now: BootInstant) -> Vec<ObjectId> {
        self.unread
            .iter()
            .filter(|(_, unread)| unread.retry_at <= now)
            .filter(|&(&id, unread)| {
                state.is_live(id) || (unread.known != LinkState::Absent && is_held(state, id))
            })
            .map(|(&id, _)| id)
            .collect()
    }

    /// Drops objects that are not live, marked, held or recorded, if the index has grown enough.
    /// Must not be called while an older view is still used for decisions.
    pub(crate) fn prune(&mut self, state: &State) {
        if self.read.len() < self.prune_at {
            return;
        }
        self.unread.retain(|&id, _| protects_parts(state, id));
        let is_needed = |id| protects_parts(state, id) || self.composites.get(id).is_some();
        for (id, parts) in self.read.extract_if(|&id, _| !is_needed(id)) {
            for &part in &*parts {
                self.by_part.remove(part, id);
            }
        }
        self.prune_at = 2 * self.read.len() + SLACK;
    }

    /// The known composites that link an object, oldest first.
    pub(super) fn linking(&self, part: ObjectId) -> impl DoubleEndedIterator<Item = ObjectId> + '_ {
        self.by_part.of(part)
    }

    /// A live composite that links the object.
    pub fn linked_by(&self, state: &State, id: ObjectId) -> Option<ObjectId> {
        self.linking(id).find(|&composite| state.is_live(composite))
    }

    /// A composite that still needs the part: either live, or marked DeepDelete and not
    /// selected by `going`, in which case it deletes the part later.
    pub fn left_to(
        &self,
        state: &State,
        part: ObjectId,
        going: impl Fn(ObjectId) -> bool,
    ) -> Option<ObjectId> {
        self.linking(part).find(|&composite| {
            state.is_live(composite)
                || (matches!(state.mark(composite), Some((_, Operation::DeepDelete)))
                    && !going(composite))
        })
    }

    /// A live, marked or held composite that links the object, or an unreadable held object
    /// that may.
    pub(crate) fn held_by(&self, state: &State, id: ObjectId) -> Option<ObjectId> {
        self.linking(id)
            .find(|&composite| protects_parts(state, composite))
            .or_else(|| self.may_link(state, id).find(|&id| is_held(state, id)))
    }

    /// Whether the object is known to link others.
    pub(crate) fn is_composite(&self, id: ObjectId) -> bool {
        self.read.get(&id).is_some_and(|links| !links.is_empty())
    }

    /// An unreadable live composite that may link the object, if any. A part is always
    /// older than its composite and never live at the same time, which rules out other
    /// objects.
    pub fn holds_back(&self, state: &State, id: ObjectId) -> Option<UnreadableComposite> {
        let younger = ObjectId(id.0.saturating_add(1));
        self.unread
            .range(younger..)
            .find(|(composite, unread)| {
                state.is_live(**composite) && !unread.first_failed_in.is_live(id)
            })
            .map(|(&composite, unread)| UnreadableComposite {
                composite,
                text: format!(
                    "it may be a part of the live composite {composite}, which cannot be read ({})",
                    reason(&unread.known)
                ),
            })
    }

    /// Whether a composite is live and still cannot be read.
    pub(crate) fn is_unreadable(&self, state: &State, composite: ObjectId) -> bool {
        self.unread.contains_key(&composite) && state.is_live(composite)
    }

    /// Live composites that cannot be read, and why.
    pub fn unreadable<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (ObjectId, String)> + 'a {
        self.unread
            .iter()
            .filter(|(id, _)| state.is_live(**id))
            .map(|(&id, unread)| (id, reason(&unread.known)))
    }

    /// A warning for operators about unreadable live composites, if there are any.
    pub fn doubt(&self, state: &State) -> Option<String> {
        let mut unreadable = self.unreadable(state);
        let (id, reason) = unreadable.next()?;
        let others = match unreadable.count() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some(format!(
            "the links of live composite {id} cannot be read: {reason}{others}; older objects \
             that were already destroyed are kept because they may be its parts; restore the \
             object `{}` to resume deleting them",
            aedile_storage::object_key(id.0)
        ))
    }
}

fn is_held(state: &State, id: ObjectId) -> bool {
    hold::held(state, Target::Object(id)).is_some()
}

fn protects_parts(state: &State, composite: ObjectId) -> bool {
    state.is_live(composite) || state.mark(composite).is_some() || is_held(state, composite)
}

fn reason(known: &LinkState) -> String {
    match known {
        LinkState::Links(_) => String::new(),
        LinkState::Absent => "its bytes are not in the store".to_owned(),
        LinkState::Unreadable(reason) | LinkState::Failed(reason) => reason.clone(),
    }
}

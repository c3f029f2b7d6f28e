//! Classifies stored objects by one view of the catalog.

use std::collections::HashSet;

use aedile_clock::SharedClock;
use aedile_control::hold::Holds;
use aedile_control::model::trash::{Recorded, Unreferenced};
use aedile_control::parked::Parked;
use aedile_guard::READ_CONCURRENCY;
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::{KeyKind, Store, key_kind};

use super::Category;
use crate::guard::holds::{read_streams, unread_held_objects};
use crate::{LinkIndex, LinkState, NotOrphan, Protection, Protections, known};

/// Composites read per batch.
const BATCH: usize = 512;

/// What the catalog says about a data object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    Live,
    /// Live in one possible dialect and destroyed in another.
    Disputed,
    /// A part of this live composite.
    Part(ObjectId),
    /// An unreadable live composite may link it.
    PossiblePart,
    /// The cleaner will delete it.
    Destroyed,
    /// It was both created and dropped during the listing.
    Transient,
    Held,
    Parked,
    Reserved,
    /// Its reservation is overdue.
    Abandoned,
    /// An orphan, now or as soon as the cleaner has removed the marks that refer to it.
    Orphan,
    /// It is or may be a part of a destroyed composite, and is kept until this database time.
    Trash {
        until: i64,
    },
    /// An orphan or an overdue upload that the sweep keeps because of its index.
    Spared,
    Unissued,
}

impl Class {
    pub(crate) fn category(self) -> Category {
        match self {
            Self::Live | Self::Disputed => Category::Live,
            Self::Part(_) | Self::PossiblePart => Category::CompositeParts,
            Self::Destroyed | Self::Transient => Category::AwaitingDeletion,
            Self::Held => Category::Held,
            Self::Parked => Category::Parked,
            Self::Reserved | Self::Abandoned => Category::Reserved,
            Self::Orphan | Self::Trash { .. } | Self::Spared => Category::Orphaned,
            Self::Unissued => Category::Foreign,
        }
    }

    pub(crate) fn is_garbage(self) -> bool {
        matches!(
            self,
            Self::Destroyed | Self::Parked | Self::Abandoned | Self::Orphan
        )
    }
}

/// A listed data object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Object {
    pub(crate) id: ObjectId,
    pub(crate) size: u64,
    pub(crate) class: Class,
}

/// The category of a key that does not name a data object.
pub(crate) fn key_category(key: &str) -> Category {
    match key_kind(key) {
        KeyKind::Wal | KeyKind::Index | KeyKind::Probe => Category::WalAndIndex,
        KeyKind::Module => Category::Aedile,
        // These objects fence each node's write-ahead log.
        _ if key.starts_with("reservation/_kafka_") => Category::WalAndIndex,
        _ => Category::Foreign,
    }
}

/// A view, with everything else that classification needs.
pub(crate) struct Classifier {
    pub(crate) state: State,
    pub(crate) links: LinkIndex,
    pub(crate) holds: Holds,
    pub(crate) store: Store,
    /// The database time, in Unix milliseconds.
    pub(crate) now: i64,
    parked: HashSet<u64>,
}

impl Classifier {
    /// Completes `links` with the composites that are live, held or marked DeepDelete. Other
    /// marks leave their parts behind as orphans, so they need no request.
    pub(crate) async fn load(
        state: State,
        mut links: LinkIndex,
        now: i64,
        store: &Store,
        clock: &SharedClock,
    ) -> Self {
        let boot = clock.boot();
        let holds = Holds::of(&state);
        let mut unread = links.missing(&state, boot);
        unread.extend(unread_held_objects(&holds, &state, &links, boot));
        unread.extend(deep_marks(&state).filter(|&id| links.needs_read(id, boot)));
        for batch in unread.chunks(BATCH) {
            let ids: Vec<u64> = batch.iter().map(|id| id.0).collect();
            for (id, found) in store.links_many(&ids, READ_CONCURRENCY).await {
                match found {
                    Ok(found) => links.record(&state, ObjectId(id), found, boot),
                    Err(error) => links.failed(&state, ObjectId(id), error.to_string(), boot),
                }
            }
        }
        Self {
            holds,
            parked: Parked::read(&state)
                .objects()
                .map(|object| object.id)
                .collect(),
            store: store.clone(),
            state,
            links,
            now,
        }
    }

    pub(crate) fn into_links(self) -> LinkIndex {
        self.links
    }

    /// Classifies an object, except for [stream holds](Self::apply_stream_holds).
    pub(crate) fn classify(&self, id: ObjectId) -> Class {
        let Self { state, links, .. } = self;
        let held = || self.protections().object_hold(id).is_some();
        match known(state, links, id) {
            Some(NotOrphan::Unissued) => return Class::Unissued,
            Some(NotOrphan::Live) => return Class::Live,
            Some(NotOrphan::Reserved) if state.reservation(id) > Some(self.now) => {
                return Class::Reserved;
            }
            Some(NotOrphan::Reserved) if !held() => return Class::Abandoned,
            _ => {}
        }
        if let Some(composite) = links.linked_by(state, id) {
            Class::Part(composite)
        } else if state.has_disputed_mark(id) {
            Class::Disputed
        } else if links.holds_back(state, id).is_some() {
            Class::PossiblePart
        } else if held() {
            Class::Held
        } else {
            self.by_mark(id)
                .or_else(|| self.by_mark(links.left_to(state, id, |_| false)?))
                .or_else(|| self.by_record(id))
                .unwrap_or(Class::Orphan)
        }
    }

    fn protections(&self) -> Protections<'_> {
        Protections::new(&self.state, &self.links, &self.holds)
    }

    /// The class of an unreferenced object that is kept because it is a part, or may be one. The
    /// settings are those of the last leader.
    fn by_record(&self, id: ObjectId) -> Option<Class> {
        if !self.holds.objects.is_empty()
            && let Some(Protection::MaybeHeld(_)) = self.protections().reference(id)
        {
            return Some(Class::Held);
        }
        let record = &self.links.composites;
        let delays = record.manifest().delays()?;
        let left = match self.links.recorded(id, delays, self.now) {
            // Only a sweep knows the age of such an orphan.
            Recorded::Absent => return None,
            recorded => Unreferenced::at(self.now, delays).time_left(&self.state, recorded),
        };
        let left = i64::try_from(left.as_millis()).ok()?;
        let until = self.now.saturating_add(left);
        (left > 0).then_some(Class::Trash { until })
    }

    /// The class of everything that the mark of `id` deletes, if it deletes anything.
    fn by_mark(&self, id: ObjectId) -> Option<Class> {
        let (_, operation) = self.state.mark(id)?;
        if operation == Operation::KeepData {
            None
        } else if self.is_held(id, operation) {
            Some(Class::Held)
        } else if self.parked.contains(&id.0) {
            Some(Class::Parked)
        } else {
            Some(Class::Destroyed)
        }
    }

    /// Whether a hold on an object would block this operation.
    pub(crate) fn is_held(&self, id: ObjectId, operation: Operation) -> bool {
        self.protections().mark_hold(id, operation).is_some()
    }

    /// Reclassifies the garbage that a stream hold protects. While a stream is held, this
    /// reads each such object's index.
    pub(crate) async fn apply_stream_holds(&self, objects: &mut [Object]) {
        if self.holds.streams.is_empty() {
            return;
        }
        let is_garbage = |class: Class| class.is_garbage() || matches!(class, Class::Trash { .. });
        let garbage = objects.iter().filter(|object| is_garbage(object.class));
        let ids: Vec<ObjectId> = garbage.map(|object| object.id).collect();
        let streams = read_streams(&self.store, &self.holds, &ids).await;
        let is_held = |id| {
            streams
                .get(&id)
                .is_some_and(|facts| facts.hold(&self.holds).is_some())
        };
        for object in objects.iter_mut().filter(|object| is_held(object.id)) {
            object.class = Class::Held;
        }
    }

    /// Describes a destroyed composite whose parts are unknown, if there is one.
    pub(crate) fn unreadable_mark(&self) -> Option<String> {
        deep_marks(&self.state).find_map(|id| match self.links.known(id)? {
            LinkState::Unreadable(reason) | LinkState::Failed(reason) => Some(format!(
                "the links of destroyed object {id} cannot be read, so any parts of it are \
                 counted as orphaned: {reason}"
            )),
            _ => None,
        })
    }
}

fn deep_marks(state: &State) -> impl Iterator<Item = ObjectId> + '_ {
    state
        .marks_after(None)
        .filter(|&(_, id, operation)| operation == Operation::DeepDelete && !state.is_live(id))
        .map(|(_, id, _)| id)
}

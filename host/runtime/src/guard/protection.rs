//! Decides whether the catalog or a hold protects bytes that have no mark of their own: leaked
//! parts, orphans and noncurrent versions. What is unknown is kept.

use std::fmt;

use aedile_state::{ObjectId, State};

use super::{LinkIndex, LinkState, NotOrphan, known};
use crate::control::hold::Holds;

/// Why an object's bytes must be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Referenced(NotOrphan),
    /// This live composite cannot be read, and may link the object.
    MaybeLinked(ObjectId),
    /// The links of this held object are unknown, and may include the object.
    MaybeHeld(ObjectId),
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Referenced(reason) => reason.fmt(f),
            Self::MaybeLinked(by) => write!(f, "the unreadable live composite {by} may link it"),
            Self::MaybeHeld(by) => write!(f, "it may be a part of the held object {by}"),
        }
    }
}

/// The protections of one view.
pub(crate) struct Protections<'a> {
    state: &'a State,
    links: &'a LinkIndex,
    /// The newest held object whose links are unknown. PicoMQ's cleaner ignores holds, so it may
    /// be a deleted composite, and any older object may be its part.
    unknown_hold: Option<ObjectId>,
}

impl<'a> Protections<'a> {
    /// `links` must cover the live composites of `state`.
    pub(crate) fn new(state: &'a State, links: &'a LinkIndex, holds: &Holds) -> Self {
        let is_unknown = |held: &ObjectId| {
            !state.is_live(*held)
                && !state.is_reserved(*held)
                && !matches!(links.known(*held), Some(LinkState::Links(_)))
        };
        Self {
            state,
            links,
            unknown_hold: holds.objects.keys().copied().rfind(is_unknown),
        }
    }

    /// Why the object must be kept. Holds on streams need its index, and are checked separately.
    pub(crate) fn of(&self, id: ObjectId) -> Option<Protection> {
        if let Some(reason) = known(self.state, self.links, id) {
            return Some(Protection::Referenced(reason));
        }
        if let Some(unreadable) = self.links.holds_back(self.state, id) {
            return Some(Protection::MaybeLinked(unreadable.composite));
        }
        let held = self.unknown_hold.filter(|held| id < *held);
        held.map(Protection::MaybeHeld)
    }
}

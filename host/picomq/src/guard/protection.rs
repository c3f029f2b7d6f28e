//! Decides whether stored bytes are protected. Every path that deletes an object or one of its
//! versions asks [`Protections::of`] just before the request. What is unknown is kept.

use std::cell::OnceCell;
use std::fmt;

use aedile_control::hold::Holds;
use aedile_control::model::trash::Unreferenced;
use aedile_state::{ObjectId, Operation, State, StreamId};

use crate::{LinkIndex, LinkState, NotOrphan, known};

/// Why an object's bytes must be kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Referenced(NotOrphan),
    /// This live composite cannot be read, and may link the object.
    MaybeLinked(ObjectId),
    /// The links of this held object are unknown, and may include the object.
    MaybeHeld(ObjectId),
    /// A hold covers it, for this reason.
    Held(String),
    /// Its mark is within the undelete window.
    MarkWithinWindow,
    /// It has not been unreferenced for long enough to leave the trash or the undelete window.
    Trash,
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Referenced(reason) => reason.fmt(f),
            Self::MaybeLinked(by) => write!(f, "the unreadable live composite {by} may link it"),
            Self::MaybeHeld(by) => write!(f, "it may be a part of the held object {by}"),
            Self::Held(reason) => f.write_str(reason),
            Self::MarkWithinWindow => {
                f.write_str("the mark is within the undelete window (--min-age)")
            }
            Self::Trash => f.write_str("it is in the trash or within the undelete window"),
        }
    }
}

/// Why an object is a candidate for deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Basis {
    /// It is marked, and [`judge`](super::judge()) has checked the mark against the catalog. Marks
    /// below `cutoff` have left the undelete window.
    Mark { cutoff: u64 },
    /// The same for a composite marked DeepDelete that links it.
    DeepPart { cutoff: u64 },
    /// Nothing refers to it.
    Unreferenced(Unreferenced),
}

/// The streams that have records in an object.
#[derive(Clone, Debug)]
pub(crate) enum Streams {
    Known(Vec<StreamId>),
    /// They are unknown, for this reason.
    Unknown(String),
}

impl Streams {
    pub(crate) const NONE: Self = Self::Known(Vec::new());

    /// The hold that covers or may cover these streams.
    pub(crate) fn hold(&self, holds: &Holds) -> Option<Protection> {
        let reason = match self {
            Self::Known(streams) => streams.iter().find_map(|stream| {
                let reason = holds.streams.get(stream)?;
                Some(format!("it contains data from stream {stream}: {reason}"))
            })?,
            Self::Unknown(why) => {
                let reason = holds.streams.values().next()?;
                format!("its streams are unknown ({why}), and {reason}")
            }
        };
        Some(Protection::Held(reason))
    }
}

/// The protections of one view.
pub(crate) struct Protections<'a> {
    state: &'a State,
    links: &'a LinkIndex,
    holds: &'a Holds,
    unknown_hold: OnceCell<Option<ObjectId>>,
}

impl<'a> Protections<'a> {
    /// `links` must cover the live and the held composites of `state`.
    pub(crate) fn new(state: &'a State, links: &'a LinkIndex, holds: &'a Holds) -> Self {
        Self {
            state,
            links,
            holds,
            unknown_hold: OnceCell::new(),
        }
    }

    /// Why the object must be kept. `streams` is called only while a stream is held.
    pub(crate) fn of(
        &self,
        id: ObjectId,
        basis: Basis,
        streams: impl FnOnce() -> Streams,
    ) -> Option<Protection> {
        let stream_hold = || {
            if self.holds.streams.is_empty() {
                None
            } else {
                streams().hold(self.holds)
            }
        };
        match basis {
            Basis::Mark { cutoff } if cutoff == u64::MAX && self.holds.is_empty() => None,
            Basis::Mark { cutoff } => match self.state.youngest_mark(id)? {
                (place, _) if place >= cutoff => Some(Protection::MarkWithinWindow),
                (_, Operation::KeepData) => None,
                (_, operation) => {
                    let held = self.mark_hold(id, operation).map(Protection::Held);
                    held.or_else(stream_hold)
                }
            },
            Basis::DeepPart { cutoff } => {
                let is_within_window =
                    |(place, operation)| place >= cutoff && operation != Operation::KeepData;
                let is_within_window = self.state.youngest_mark(id).is_some_and(is_within_window);
                let held = self.object_hold(id).map(Protection::Held);
                held.or_else(stream_hold)
                    .or(is_within_window.then_some(Protection::MarkWithinWindow))
            }
            Basis::Unreferenced(object) => {
                let recorded = self.links.recorded(id, object.delays, object.now);
                let is_within_window = || !object.time_left(self.state, recorded).is_zero();
                self.reference(id)
                    .or_else(stream_hold)
                    .or_else(|| is_within_window().then_some(Protection::Trash))
            }
        }
    }

    /// What refers to an object, or may.
    pub(super) fn reference(&self, id: ObjectId) -> Option<Protection> {
        if let Some(reason) = known(self.state, self.links, id) {
            return Some(Protection::Referenced(reason));
        }
        if let Some(unreadable) = self.links.holds_back(self.state, id) {
            return Some(Protection::MaybeLinked(unreadable.composite));
        }
        // PicoMQ's cleaner ignores holds, so a missing held object may have been a composite.
        let is_unknown = |held: &ObjectId| {
            !self.state.is_live(*held)
                && !self.state.is_reserved(*held)
                && !matches!(self.links.known(*held), Some(LinkState::Links(_)))
        };
        let newest = || self.holds.objects.keys().copied().rfind(is_unknown);
        let held = self.unknown_hold.get_or_init(newest);
        held.filter(|held| id < *held).map(Protection::MaybeHeld)
    }

    /// The reason for a hold on the object, on a composite that links it, or on an unreadable
    /// object that may link it.
    pub(super) fn object_hold(&self, id: ObjectId) -> Option<String> {
        if self.holds.objects.is_empty() {
            return None;
        }
        let reason = |id| self.holds.objects.get(&id);
        let mut known = std::iter::once(id).chain(self.links.linking(id));
        known.find_map(reason).cloned().or_else(|| {
            let reason = self.links.may_link(self.state, id).find_map(reason)?;
            Some(format!(
                "a held object that cannot be read may link it: {reason}"
            ))
        })
    }

    /// The reason for a hold on any object that a mark with this operation deletes.
    pub(super) fn mark_hold(&self, id: ObjectId, operation: Operation) -> Option<String> {
        let own = self.object_hold(id);
        if own.is_none()
            && operation == Operation::DeepDelete
            && !self.holds.objects.is_empty()
            && let Some(LinkState::Links(parts)) = self.links.known(id)
        {
            return parts.iter().find_map(|&part| {
                let reason = self.object_hold(part)?;
                Some(format!("its part {part}: {reason}"))
            });
        }
        own
    }
}

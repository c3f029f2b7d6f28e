//! Decides whether an object can be deleted and whether its mark can be cleaned.
//!
//! These are pure functions of a view and the link index, shared by live and dry runs.

use std::fmt;

use aedile_clock::{Mutant, mutant};
use aedile_state::{ObjectId, Operation, State};

use super::links::{LinkState, UnreadableComposite};
use crate::LinkIndex;

/// Whether this build approves every delete, to test the demo's verdict. That takes
/// both the feature `without-guard` and `AEDILE_FAULT_INJECTION=1`.
pub const WITHOUT_GUARD: bool = cfg!(feature = "without-guard") && aedile_clock::FAULT_INJECTION;

/// Why a mark contradicts the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// The object is in the catalog: its bytes are live data.
    Live,
    /// The object is reserved: an upload under its id may be under way.
    Reserved,
    /// A live composite reads the object's bytes.
    Linked(ObjectId),
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Live => f.write_str("the object is live in the catalog"),
            Self::Reserved => f.write_str("the object is reserved: an upload may be under way"),
            Self::Linked(by) => write!(f, "the live composite {by} links the object"),
        }
    }
}

/// Whether an object can be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The object is marked and unused. For DeepDelete, delete its parts first (see
    /// [`judge_part`]).
    Delete,
    /// The object is not in the destroyed queue.
    NotMarked,
    /// The object is marked KeepData.
    KeepData,
    /// The mark contradicts the catalog.
    Conflict(Conflict),
    /// The object may be part of an unreadable live composite. This is not an operator
    /// hold.
    Held(UnreadableComposite),
    /// The object is marked DeepDelete, but its links are invalid or have not been read.
    Unreadable(String),
    /// The object is marked DeepDelete, but the request for its links failed.
    Failed(String),
}

/// Decides whether object `id` can be deleted.
///
/// `state` must have caught up with the log's tail. `links` must cover every live composite
/// in it ([`LinkIndex::missing`] is empty), or in an earlier state that allows the delete too,
/// and `id` itself if it is marked DeepDelete.
///
/// [`Verdict::Delete`] requires every check to pass, so their order affects only the
/// reported reason. Holds, the undelete window and store verification are checked
/// separately.
pub fn judge(state: &State, links: &LinkIndex, id: ObjectId) -> Verdict {
    if WITHOUT_GUARD || mutant(Mutant::DeletesLive) {
        return Verdict::Delete;
    }
    let Some((_, operation)) = state.mark(id) else {
        return Verdict::NotMarked;
    };
    if operation == Operation::KeepData {
        return Verdict::KeepData;
    }
    if let Some(conflict) = in_use(state, links, id) {
        return Verdict::Conflict(conflict);
    }
    if let Some(blocker) = links.holds_back(state, id) {
        return Verdict::Held(blocker);
    }
    if operation == Operation::DeepDelete {
        return judge_links(links, id);
    }
    Verdict::Delete
}

/// How the object is still in use, if it is.
fn in_use(state: &State, links: &LinkIndex, id: ObjectId) -> Option<Conflict> {
    if state.is_live(id) {
        return Some(Conflict::Live);
    }
    if state.is_reserved(id) {
        return Some(Conflict::Reserved);
    }
    links.linked_by(state, id).map(Conflict::Linked)
}

/// Checks that the parts of a DeepDelete are known and plausible.
fn judge_links(links: &LinkIndex, id: ObjectId) -> Verdict {
    match links.known(id) {
        // A part is older than its composite; a link to anything else is damage.
        Some(LinkState::Links(parts)) => match parts.iter().find(|&&part| part >= id) {
            Some(part) => Verdict::Unreadable(format!(
                "it links object {part}, which is not older than the composite itself"
            )),
            None => Verdict::Delete,
        },
        // Parts are deleted before their composite, so none remain.
        Some(LinkState::Absent) => Verdict::Delete,
        Some(LinkState::Unreadable(reason)) => Verdict::Unreadable(reason),
        Some(LinkState::Failed(reason)) => Verdict::Failed(reason),
        None => Verdict::Unreadable("its links have not been read yet".to_owned()),
    }
}

/// Whether a part can be deleted with its composite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartVerdict {
    /// Delete the part.
    Take,
    /// Keep the part, without blocking the composite. The part is live, reserved,
    /// unallocated or needed by another composite.
    Stays,
    /// An unreadable live composite may link the part, so the deep delete must wait.
    Held(UnreadableComposite),
}

/// Decides whether a part can be deleted. `going` selects the composites that are being
/// deleted or already have been. [`judge`] must have approved them, and its preconditions
/// apply.
pub fn judge_part(
    state: &State,
    links: &LinkIndex,
    part: ObjectId,
    going: impl Fn(ObjectId) -> bool,
) -> PartVerdict {
    if mutant(Mutant::LeavesParts)
        || state.is_live(part)
        || state.is_reserved(part)
        || part >= state.next_object_id()
        || links.left_to(state, part, going).is_some()
    {
        return PartVerdict::Stays;
    }
    match links.holds_back(state, part) {
        Some(blocker) => PartVerdict::Held(blocker),
        None => PartVerdict::Take,
    }
}

/// Whether a mark may leave the destroyed queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CleanVerdict {
    /// The mark can be removed.
    Clean(Operation),
    /// There is no mark.
    NotMarked,
    /// The mark must stay, for this reason.
    Refused(String),
}

/// Decide whether the mark of `id` may leave the queue. `deleted` says whether
/// the store confirmed in this term that the object's bytes are gone.
pub(crate) fn judge_clean(state: &State, deleted: bool, id: ObjectId) -> CleanVerdict {
    let Some((_, operation)) = state.mark(id) else {
        return CleanVerdict::NotMarked;
    };
    // Cleaning a KeepData mark touches no data, so it is always safe.
    if operation == Operation::KeepData {
        return CleanVerdict::Clean(operation);
    }
    if !deleted && !mutant(Mutant::CleansFirst) {
        return CleanVerdict::Refused(format!(
            "object {id} must be deleted in this term before its mark can be cleaned"
        ));
    }
    if state.is_live(id) {
        return CleanVerdict::Refused(format!("object {id}: {}", Conflict::Live));
    }
    CleanVerdict::Clean(operation)
}

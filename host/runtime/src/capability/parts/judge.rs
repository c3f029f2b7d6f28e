//! Decides whether a part of a destroyed composite can be deleted.
//!
//! A compaction in flight can still link such a part. That is harmless only because none of its
//! records can be read, so its own index is checked and not just the composite's fate.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_state::{ObjectId, State, StreamId};
use aedile_storage::Block;

use super::record::Entry;
use crate::control::hold::{self, Target};
use crate::guard::Protections;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Delete,
    /// Something that may pass protects it.
    Wait,
    /// It is in use, or is left to the orphan sweep.
    Forget,
}

/// How long the parts of a destroyed composite are kept, as of one database time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delays {
    pub(super) now: i64,
    /// Applies to every part.
    pub(super) window: Duration,
    /// Applies to the parts of a deleted stream.
    pub(super) trash: Duration,
}

impl Delays {
    pub(super) fn have_passed(&self, state: &State, entry: &Entry) -> bool {
        let Some(destroyed) = entry.destroyed else {
            return false;
        };
        let age = u64::try_from(self.now.saturating_sub(destroyed)).unwrap_or(0);
        let age = Duration::from_millis(age);
        let is_deleted = entry.stream.is_some_and(|id| state.stream(id).is_none());
        age >= self.window && (!is_deleted || age >= self.trash)
    }
}

/// Judges a part by what refers to it.
pub(super) fn by_references(
    state: &State,
    protections: &Protections<'_>,
    part: ObjectId,
    composite: ObjectId,
) -> Verdict {
    if state.is_live(part) || state.is_live(composite) {
        return Verdict::Forget;
    }
    // The composite's bytes may be gone, so its hold and its mark are checked by id.
    let is_protected = protections.of(part).is_some()
        || state.mark(composite).is_some()
        || hold::held(state, Target::Object(composite)).is_some();
    if is_protected {
        Verdict::Wait
    } else {
        Verdict::Delete
    }
}

/// Judges a part by the last block of each stream in its index.
pub(super) fn by_index(state: &State, blocks: &BTreeMap<u64, Block>) -> Verdict {
    let is_unreadable = |(&id, block): (&u64, &Block)| match state.stream(StreamId(id)) {
        Some(stream) => block.end_offset <= stream.start_offset,
        None => StreamId(id) < state.next_stream_id(),
    };
    if blocks.is_empty() || !blocks.iter().all(is_unreadable) {
        Verdict::Forget
    } else if blocks
        .keys()
        .any(|&id| hold::held(state, Target::Stream(StreamId(id))).is_some())
    {
        Verdict::Wait
    } else {
        Verdict::Delete
    }
}

//! Decides whether a part of a destroyed composite can be deleted.
//!
//! A compaction in flight can still link such a part. That is harmless only because none of its
//! records can be read, so its own index is checked and not just the composite's fate.

use std::collections::BTreeMap;

use aedile_control::hold::Holds;
use aedile_control::model::trash::{Delays, IndexEvidence, Recorded, Unreferenced};
use aedile_state::{ObjectId, State, StreamId, is_deleted};
use aedile_storage::Block;

use super::queue::{Part, is_leaked};
use crate::{Basis, LinkIndex, Protection, Protections, Streams};

/// The last block of each stream in a part's index.
pub(super) type Blocks = BTreeMap<u64, Block>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LeakVerdict {
    Delete,
    /// A protection applies, which may pass.
    Wait(Protection),
    /// It is in use, or is left to a newer composite or the orphan sweep.
    Forget,
}

/// The rules of one view, at one database time.
pub(super) struct Judge<'a> {
    state: &'a State,
    links: &'a LinkIndex,
    holds: &'a Holds,
    protections: Protections<'a>,
    now: i64,
    delays: Delays,
}

impl<'a> Judge<'a> {
    pub(super) fn new(
        state: &'a State,
        links: &'a LinkIndex,
        holds: &'a Holds,
        (now, delays): (i64, Delays),
    ) -> Self {
        Self {
            state,
            links,
            holds,
            protections: Protections::new(state, links, holds),
            now,
            delays,
        }
    }

    /// Whether any part of a composite can be due. It spares judging each part in the trash.
    pub(super) fn may_be_due(&self, composite: ObjectId) -> bool {
        let object = self.object(IndexEvidence::Pending);
        self.links.composites.get(composite).is_some_and(|entry| {
            let streams = Streams::Known(Vec::from_iter(entry.stream));
            object
                .time_left(self.state, Recorded::PartOf(entry))
                .is_zero()
                && streams.hold(self.holds).is_none()
        })
    }

    /// Whether a part is worth reading.
    pub(super) fn before_reading(&self, part: Part) -> LeakVerdict {
        let entry = self.links.composites.get(part.composite);
        let stream = entry.and_then(|entry| entry.stream);
        self.judge(part, IndexEvidence::Pending, Vec::from_iter(stream))
    }

    fn object(&self, index: IndexEvidence) -> Unreferenced {
        Unreferenced {
            index,
            ..Unreferenced::at(self.now, self.delays)
        }
    }

    /// Whether a part with this index can be deleted.
    pub(super) fn with_index(&self, part: Part, blocks: &Blocks) -> LeakVerdict {
        let is_unreadable = |(&id, block): (&u64, &Block)| match self.state.stream(StreamId(id)) {
            Some(stream) => block.end_offset <= stream.start_offset,
            None => is_deleted(self.state, StreamId(id)),
        };
        if blocks.is_empty() || !blocks.iter().all(is_unreadable) {
            return LeakVerdict::Forget;
        }
        let streams = blocks.keys().copied().map(StreamId).collect();
        self.judge(part, IndexEvidence::Nothing, streams)
    }

    fn judge(&self, part: Part, index: IndexEvidence, streams: Vec<StreamId>) -> LeakVerdict {
        let is_live = self.state.is_live(part.id) || self.state.is_live(part.composite);
        if is_live || !is_leaked(self.links, part) {
            return LeakVerdict::Forget;
        }
        let basis = Basis::Unreferenced(self.object(index));
        let protection = self
            .protections
            .of(part.id, basis, || Streams::Known(streams));
        protection.map_or(LeakVerdict::Delete, LeakVerdict::Wait)
    }
}

//! Decides whether a part of a destroyed composite can be deleted.
//!
//! A compaction in flight can still link such a part. That is harmless only because none of its
//! records can be read, so its own index is checked and not just the composite's fate.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_state::{ObjectId, State, StreamId};
use aedile_storage::Block;

use super::queue::{Part, is_leaked};
use crate::control::hold::Holds;
use crate::guard::composites::Delays;
use crate::guard::{Basis, LinkIndex, Protection, Protections, Streams};

/// The last block of each stream in a part's index.
pub(super) type Blocks = BTreeMap<u64, Block>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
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
        let (delays, streams) = self.assumed(composite);
        let entry = self.links.composites.get(composite);
        entry.is_some_and(|entry| entry.age(self.now) >= entry.delay(self.state, delays))
            && Streams::Known(streams).hold(self.holds).is_none()
    }

    /// Whether a part is worth reading.
    pub(super) fn before_reading(&self, part: Part) -> Verdict {
        let (delays, streams) = self.assumed(part.composite);
        self.judge(part, delays, streams)
    }

    /// The delays and streams of parts that have not been read. Only an index can show an unknown
    /// stream, and with it whether the trash applies.
    fn assumed(&self, composite: ObjectId) -> (Delays, Vec<StreamId>) {
        let entry = self.links.composites.get(composite);
        let mut delays = self.delays;
        let stream = entry.and_then(|entry| entry.stream);
        if stream.is_none() {
            delays.trash = delays.window;
        }
        (delays, Vec::from_iter(stream))
    }

    /// Whether a part with this index can be deleted.
    pub(super) fn with_index(&self, part: Part, blocks: &Blocks) -> Verdict {
        let is_unreadable = |(&id, block): (&u64, &Block)| match self.state.stream(StreamId(id)) {
            Some(stream) => block.end_offset <= stream.start_offset,
            None => StreamId(id) < self.state.next_stream_id(),
        };
        if blocks.is_empty() || !blocks.iter().all(is_unreadable) {
            return Verdict::Forget;
        }
        let streams = blocks.keys().copied().map(StreamId).collect();
        self.judge(part, self.delays, streams)
    }

    fn judge(&self, part: Part, delays: Delays, streams: Vec<StreamId>) -> Verdict {
        let is_live = self.state.is_live(part.id) || self.state.is_live(part.composite);
        if is_live || !is_leaked(self.links, part) {
            return Verdict::Forget;
        }
        let age = Duration::ZERO;
        let now = self.now;
        let basis = Basis::Unreferenced { age, now, delays };
        let protection = self
            .protections
            .of(part.id, basis, || Streams::Known(streams));
        protection.map_or(Verdict::Delete, Verdict::Wait)
    }
}

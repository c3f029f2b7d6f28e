//! The oracle's state and its query methods.

use std::collections::{BTreeMap, BTreeSet};

use crate::answer::StreamState;
use crate::table::Table;
use crate::{Dialect, Operation, Outcome, Undecodable, decode_entries};

/// The reference state machine. The default state is empty, and in the dialect `base`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Machine {
    pub(crate) dialect: Dialect,
    pub(crate) next: Next,
    pub(crate) streams: Table<u64, Stream>,
    pub(crate) nodes: Table<i32, Node>,
    /// Streams assigned to a node but never opened, as (node, stream).
    pub(crate) placed: Table<(i32, u64), ()>,
    /// Maps a stream in transfer to its (source, target) nodes.
    pub(crate) transfers: Table<u64, (i32, i32)>,
    /// Maps a reserved object id to its deadline.
    pub(crate) reserved: Table<u64, i64>,
    /// Maps a stream-set object's id to the committing node and the object.
    pub(crate) stream_sets: Table<u64, (i32, Object)>,
    pub(crate) stream_objects: Table<u64, Object>,
    /// Maps an object id to its position in the destroyed queue and its operation.
    pub(crate) marks: Table<u64, (u64, Operation)>,
    pub(crate) kv: Table<String, Vec<u8>>,
    /// Maps (stream, epoch) to the offset at which that epoch began.
    pub(crate) epochs: Table<(u64, i64), u64>,
}

/// The next ids and sequence numbers to allocate.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Next {
    pub(crate) stream: u64,
    pub(crate) object: u64,
    pub(crate) mark: u64,
    pub(crate) producer: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Stream {
    pub(crate) epoch: i64,
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) state: StreamState,
    pub(crate) node: i32,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Node {
    pub(crate) epoch: i64,
    pub(crate) address: String,
    pub(crate) slots: u32,
    pub(crate) protocols: BTreeMap<String, String>,
    pub(crate) wal: String,
    pub(crate) heartbeats: u64,
    pub(crate) fenced: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Object {
    /// 0 for a stream-set object, 1 for a stream object.
    pub(crate) kind: u8,
    pub(crate) size: u64,
    pub(crate) attributes: u32,
    pub(crate) committed_ms: i64,
    pub(crate) data_ms: i64,
    /// The (stream, start, end) ranges. A stream object has exactly one.
    pub(crate) ranges: Vec<(u64, u64, u64)>,
    /// Only in `retention`: the size of each range of a stream-set object.
    pub(crate) range_sizes: Vec<u64>,
    /// Only in `retention`.
    pub(crate) last_write_ms: i64,
}

impl Object {
    /// A stream object's sort key: (stream, start offset).
    pub(crate) fn key(&self) -> (u64, u64) {
        (self.ranges[0].0, self.ranges[0].1)
    }
}

impl Machine {
    /// An empty state.
    pub fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            ..Self::default()
        }
    }

    /// The dialect whose rules apply.
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Applies the commands of a log row, one by one. A row that cannot be
    /// read changes nothing.
    pub fn apply_row(&mut self, payload: &[u8]) -> Result<Vec<Outcome>, Undecodable> {
        let entries = decode_entries(self.dialect, payload)?;
        Ok(entries.iter().map(|entry| self.apply(entry)).collect())
    }

    /// Commits the current command's changes if `it_stands`, or rolls them back otherwise.
    pub(crate) fn settle(&mut self, it_stands: bool) {
        self.streams.settle(it_stands);
        self.nodes.settle(it_stands);
        self.placed.settle(it_stands);
        self.transfers.settle(it_stands);
        self.reserved.settle(it_stands);
        self.stream_sets.settle(it_stands);
        self.stream_objects.settle(it_stands);
        self.marks.settle(it_stands);
        self.kv.settle(it_stands);
        self.epochs.settle(it_stands);
    }

    /// Whether the catalog has the object.
    pub fn is_live(&self, object: u64) -> bool {
        self.stream_sets.contains_key(&object) || self.stream_objects.contains_key(&object)
    }

    /// Returns the object's operation in the destroyed queue, or `None` if it is not
    /// marked.
    pub fn mark(&self, object: u64) -> Option<Operation> {
        self.marks.get(&object).map(|&(_, operation)| operation)
    }

    /// Whether the object's id is reserved for an upload.
    pub fn is_reserved(&self, object: u64) -> bool {
        self.reserved.contains_key(&object)
    }

    /// The start and end offsets of a stream, if it exists.
    pub fn offsets(&self, stream: u64) -> Option<std::ops::Range<u64>> {
        self.streams.get(&stream).map(|row| row.start..row.end)
    }

    /// The objects of the catalog that belong to one stream.
    pub fn stream_objects(&self) -> Vec<u64> {
        self.stream_objects.keys().copied().collect()
    }

    /// All objects of the catalog.
    pub fn live_objects(&self) -> BTreeSet<u64> {
        let (sets, streams) = (self.stream_sets.keys(), self.stream_objects.keys());
        sets.chain(streams).copied().collect()
    }

    /// The destroyed queue, oldest mark first.
    pub fn destroyed(&self) -> Vec<(u64, Operation)> {
        let queue = self.queue().into_iter();
        queue.map(|(_, object, op)| (object, op)).collect()
    }

    pub(crate) fn queue(&self) -> Vec<(u64, u64, Operation)> {
        let marks = self.marks.iter();
        let mut queue: Vec<_> = marks.map(|(&id, &(seq, op))| (seq, id, op)).collect();
        queue.sort_by_key(|&(seq, ..)| seq);
        queue
    }

    /// The reserved ids with their deadlines in Unix milliseconds.
    pub fn reservations(&self) -> &BTreeMap<u64, i64> {
        &self.reserved
    }

    /// The replicated key-value entries.
    pub fn kv(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.kv
    }
}

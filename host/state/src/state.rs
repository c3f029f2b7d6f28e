//! The state, built from persistent maps: clones take constant time and share unchanged
//! data.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::detect::Detection;
use crate::map::SortedMap;
use crate::records::{Node, NodeDetails, ObjectKind, Range, StreamState};
use crate::sizes::{Local, MarkSize, MarkedBytes};
use crate::{Dialect, NodeId, ObjectId, Operation, StreamId};

/// The epoch of a stream that no node has opened yet.
pub(crate) const NEVER_OPENED: i64 = -1;

/// A stream's row without its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamRow {
    pub(crate) epoch: i64,
    pub(crate) start_offset: u64,
    pub(crate) end_offset: u64,
    pub(crate) state: StreamState,
    pub(crate) node: NodeId,
}

/// A node's row without its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeRow {
    pub(crate) node: Node,
    pub(crate) details: NodeDetails,
}

/// The key of a stream object, ordered by stream, offset and id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StreamObjectKey {
    pub(crate) stream: StreamId,
    pub(crate) start_offset: u64,
    pub(crate) object: ObjectId,
}

/// A stream object without its key fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamObject {
    pub(crate) end_offset: u64,
    pub(crate) size: u64,
    pub(crate) committed_ms: i64,
    pub(crate) data_ms: i64,
    /// 0 in dialects without retention.
    pub(crate) last_write_ms: i64,
    pub(crate) attributes: u32,
    /// Preserved from the snapshot; `apply` only ever writes `Stream`.
    pub(crate) kind: ObjectKind,
}

/// A stream-set object without its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamSetObject {
    pub(crate) ranges: Arc<[Range]>,
    pub(crate) size: u64,
    pub(crate) committed_ms: i64,
    pub(crate) data_ms: i64,
    /// Only in dialects with retention; the others pay one pointer for it.
    pub(crate) retention: Option<Arc<RetentionFields>>,
    pub(crate) node: NodeId,
    pub(crate) attributes: u32,
    /// Preserved from the snapshot; `apply` only ever writes `StreamSet`.
    pub(crate) kind: ObjectKind,
}

/// What dialects with retention add to a stream-set object.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RetentionFields {
    pub(crate) range_sizes: Box<[u64]>,
    pub(crate) last_write_ms: i64,
}

/// A set of (stream, node) pairs with a count per node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamsByNode {
    pairs: SortedMap<(StreamId, NodeId), ()>,
    counts: SortedMap<NodeId, u64>,
}

impl StreamsByNode {
    pub(crate) fn insert(&mut self, node: NodeId, stream: StreamId) -> bool {
        let new = self.pairs.insert((stream, node), ()).is_none();
        if new {
            self.counts.insert(node, self.count(node) + 1);
        }
        new
    }

    pub(crate) fn remove(&mut self, node: NodeId, stream: StreamId) -> bool {
        let known = self.pairs.remove(&(stream, node)).is_some();
        if known {
            match self.count(node) {
                0 | 1 => self.counts.remove(&node),
                count => self.counts.insert(node, count - 1),
            };
        }
        known
    }

    /// Removes the stream from every node that has it.
    pub(crate) fn remove_stream(&mut self, stream: StreamId) {
        let all = (stream, NodeId(i32::MIN))..=(stream, NodeId(i32::MAX));
        let pairs: Vec<_> = self.pairs.range(all).map(|(&pair, ())| pair).collect();
        for (_, node) in pairs {
            self.remove(node, stream);
        }
    }

    pub(crate) fn count(&self, node: NodeId) -> u64 {
        self.counts.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn len(&self) -> usize {
        self.pairs.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, StreamId)> + '_ {
        self.pairs.keys().map(|&(stream, node)| (node, stream))
    }
}

/// Built from pairs in order in linear time.
impl FromIterator<(StreamId, NodeId)> for StreamsByNode {
    fn from_iter<I: IntoIterator<Item = (StreamId, NodeId)>>(pairs: I) -> Self {
        let pairs: SortedMap<_, _> = pairs.into_iter().map(|pair| (pair, ())).collect();
        let mut counts = BTreeMap::new();
        for (_, node) in pairs.keys() {
            *counts.entry(*node).or_insert(0) += 1;
        }
        Self {
            pairs,
            counts: counts.into_iter().collect(),
        }
    }
}

/// The metadata of a cluster after some number of log rows.
///
/// Equality covers everything that can affect a later result: the snapshot's content and
/// the placement index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Selects the rules and the snapshot layout.
    pub(crate) dialect: Dialect,
    pub(crate) detection: Detection,
    pub(crate) next_producer_id: u64,
    /// The offset at which each stream epoch began; only in dialects with senders.
    pub(crate) epochs: SortedMap<(StreamId, i64), u64>,
    pub(crate) next_stream_id: u64,
    pub(crate) next_object_id: u64,
    pub(crate) next_destroyed_seq: u64,
    pub(crate) streams: SortedMap<StreamId, StreamRow>,
    pub(crate) nodes: SortedMap<NodeId, NodeRow>,
    /// Derived: streams that a node has open.
    pub(crate) opened: StreamsByNode,
    /// Derived: streams placed on a node and never opened. A placement on a
    /// node registered as −1 is recorded here but not in the snapshot. In dialects
    /// with senders: every closed stream that has a node.
    pub(crate) placed: StreamsByNode,
    pub(crate) transfers: SortedMap<StreamId, (NodeId, NodeId)>,
    pub(crate) prepared: SortedMap<ObjectId, i64>,
    /// Derived: the reservations by deadline.
    pub(crate) prepared_by_deadline: SortedMap<(i64, ObjectId), ()>,
    pub(crate) stream_sets: SortedMap<ObjectId, StreamSetObject>,
    pub(crate) stream_objects: SortedMap<StreamObjectKey, StreamObject>,
    /// Derived: stream objects by id.
    pub(crate) stream_object_ids: SortedMap<ObjectId, (StreamId, u64)>,
    /// Derived: live objects whose attributes say composite.
    pub(crate) composites: SortedMap<ObjectId, ()>,
    /// Derived: bytes of all live objects.
    pub(crate) live_bytes: u128,
    pub(crate) marks: SortedMap<u64, (ObjectId, Operation)>,
    /// Derived: the sequence number and size of each marked object.
    pub(crate) marked: SortedMap<ObjectId, (u64, Local<MarkSize>)>,
    /// Derived: the total size of the marked objects.
    pub(crate) marked_bytes: Local<MarkedBytes>,
    pub(crate) kv: SortedMap<Arc<str>, Arc<[u8]>>,
    /// Derived: the size of `kv` in a snapshot.
    pub(crate) kv_bytes: u64,
}

impl State {
    /// The state of an empty log. It follows the rules of `base` until
    /// [`apply_row`](Self::apply_row) detects another dialect.
    pub fn new() -> Self {
        Self::default()
    }

    /// The state of an empty log that is known to be in this dialect.
    pub fn in_dialect(dialect: Dialect) -> Self {
        Self::detecting(Some(dialect), true)
    }

    /// The dialect whose rules and snapshot layout this state follows.
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }
}

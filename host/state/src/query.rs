//! State queries. Lookups take logarithmic time and iterators are lazy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::records::{
    Node, NodeDetails, ObjectKind, ObjectRef, Range, Ranges, Stream, is_composite,
};
use crate::state::{State, StreamObject, StreamObjectKey, StreamRow, StreamSetObject};
use crate::{NodeId, ObjectId, Operation, StreamId};

/// The sizes of the state's collections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Streams.
    pub streams: usize,
    /// Streams that some node has open.
    pub opened_streams: usize,
    /// Registered nodes.
    pub nodes: usize,
    /// Reservations.
    pub reservations: usize,
    /// Live stream-set objects.
    pub stream_set_objects: usize,
    /// Live stream objects.
    pub stream_objects: usize,
    /// Live objects of both kinds that are composites.
    pub composites: usize,
    /// Bytes of all live objects, as the catalog states them.
    pub live_bytes: u128,
    /// Marks in the destroyed queue.
    pub marks: usize,
    /// Keys.
    pub keys: usize,
    /// Pending transfers.
    pub transfers: usize,
}

impl Counts {
    /// Live objects of both kinds.
    pub const fn live_objects(&self) -> usize {
        self.stream_set_objects + self.stream_objects
    }
}

fn after<T>(last: Option<T>) -> Bound<T> {
    last.map_or(Unbounded, Excluded)
}

impl StreamRow {
    pub(crate) fn with_id(self, id: StreamId) -> Stream {
        Stream {
            id,
            epoch: self.epoch,
            start_offset: self.start_offset,
            end_offset: self.end_offset,
            state: self.state,
            node: self.node,
        }
    }
}

fn stream_object(key: &StreamObjectKey, object: &StreamObject) -> ObjectRef {
    ObjectRef {
        id: key.object,
        kind: ObjectKind::Stream,
        node: None,
        size: object.size,
        attributes: object.attributes,
        committed_ms: object.committed_ms,
        data_ms: object.data_ms,
        ranges: Ranges::One(Range {
            stream: key.stream,
            start_offset: key.start_offset,
            end_offset: object.end_offset,
        }),
    }
}

fn stream_set_object(id: ObjectId, object: &StreamSetObject) -> ObjectRef {
    ObjectRef {
        id,
        kind: ObjectKind::StreamSet,
        node: Some(object.node),
        size: object.size,
        attributes: object.attributes,
        committed_ms: object.committed_ms,
        data_ms: object.data_ms,
        ranges: Ranges::Many(object.ranges.clone()),
    }
}

impl State {
    /// Returns the sizes of the state's collections.
    pub fn counts(&self) -> Counts {
        Counts {
            streams: self.streams.len(),
            opened_streams: self.opened.len(),
            nodes: self.nodes.len(),
            reservations: self.prepared.len(),
            stream_set_objects: self.stream_sets.len(),
            stream_objects: self.stream_objects.len(),
            composites: self.composites.len(),
            live_bytes: self.live_bytes,
            marks: self.marks.len() - self.disputed_marks(),
            keys: self.kv.len(),
            transfers: self.transfers.len(),
        }
    }

    /// The id that the next created stream gets.
    pub fn next_stream_id(&self) -> StreamId {
        StreamId(self.next_stream_id)
    }

    /// The id of the next reservation. No id from this one on has been allocated.
    pub fn next_object_id(&self) -> ObjectId {
        ObjectId(self.next_object_id)
    }

    /// The sequence number of the next mark in the destroyed queue.
    pub fn next_mark_seq(&self) -> u64 {
        self.next_destroyed_seq
    }

    /// A stream's row.
    pub fn stream(&self, id: StreamId) -> Option<Stream> {
        self.streams.get(&id).map(|row| row.with_id(id))
    }

    /// Streams in the order of their ids, after the one given.
    pub fn streams_after(&self, last: Option<StreamId>) -> impl Iterator<Item = Stream> + '_ {
        self.streams
            .range((after(last), Unbounded))
            .map(|(&id, row)| row.with_id(id))
    }

    /// A node's row.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id).map(|row| &row.node)
    }

    /// What later dialects record of a node.
    pub fn node_details(&self, id: NodeId) -> Option<&NodeDetails> {
        self.nodes.get(&id).map(|row| &row.details)
    }

    /// A node's row, unless the node is fenced.
    pub fn live_node(&self, id: NodeId) -> Option<&Node> {
        self.nodes
            .get(&id)
            .filter(|row| !row.details.fenced)
            .map(|row| &row.node)
    }

    /// The nodes that are not fenced, in the order of their ids.
    pub fn live_nodes(&self) -> impl Iterator<Item = (NodeId, &Node)> + '_ {
        self.nodes
            .iter()
            .filter(|(_, row)| !row.details.fenced)
            .map(|(&id, row)| (id, &row.node))
    }

    /// The next producer id to allocate.
    pub fn next_producer_id(&self) -> u64 {
        self.next_producer_id
    }

    /// A stream's epochs in order, each with the offset at which it began.
    /// Empty in dialects without senders.
    pub fn stream_epochs(&self, stream: StreamId) -> impl Iterator<Item = (i64, u64)> + '_ {
        self.epochs
            .range((stream, i64::MIN)..=(stream, i64::MAX))
            .map(|(&(_, epoch), &offset)| (epoch, offset))
    }

    /// Nodes in the (signed) order of their ids, after the one given.
    pub fn nodes_after(&self, last: Option<NodeId>) -> impl Iterator<Item = (NodeId, &Node)> + '_ {
        self.nodes
            .range((after(last), Unbounded))
            .map(|(&id, row)| (id, &row.node))
    }

    /// Streams that nodes have open, in the order of the streams' ids.
    pub fn opened_streams(&self) -> impl Iterator<Item = (NodeId, StreamId)> + '_ {
        self.opened.iter()
    }

    /// Streams placed on a node and never opened, in the order of their ids.
    /// In dialects with senders: every closed stream that has a node.
    pub fn placed_streams(&self) -> impl Iterator<Item = (NodeId, StreamId)> + '_ {
        self.placed.iter()
    }

    /// Pending transfers as (stream, from, to), in the order of the streams.
    pub fn transfers(&self) -> impl Iterator<Item = (StreamId, NodeId, NodeId)> + '_ {
        self.transfers
            .iter()
            .map(|(&stream, &(from, to))| (stream, from, to))
    }

    /// A live object of either kind.
    pub fn object(&self, id: ObjectId) -> Option<ObjectRef> {
        if let Some(object) = self.stream_sets.get(&id) {
            return Some(stream_set_object(id, object));
        }
        self.stream_object_row(id)
            .map(|(key, row)| stream_object(&key, row))
    }

    /// When a live object's newest data was written, in Unix milliseconds.
    /// `None` in dialects without retention.
    pub fn last_write_ms(&self, id: ObjectId) -> Option<i64> {
        let written = match self.stream_sets.get(&id) {
            Some(row) => row.retention.as_ref()?.last_write_ms,
            None => self.stream_object_row(id)?.1.last_write_ms,
        };
        self.dialect.has_retention().then_some(written)
    }

    /// The bytes of each range of a stream-set object. `None` in dialects without retention.
    pub fn range_sizes(&self, id: ObjectId) -> Option<&[u64]> {
        Some(&self.stream_sets.get(&id)?.retention.as_ref()?.range_sizes)
    }

    pub(crate) fn stream_object_row(
        &self,
        object: ObjectId,
    ) -> Option<(StreamObjectKey, &StreamObject)> {
        let &(stream, start_offset) = self.stream_object_ids.get(&object)?;
        let key = StreamObjectKey {
            stream,
            start_offset,
            object,
        };
        self.stream_objects.get(&key).map(|row| (key, row))
    }

    /// Whether the catalog holds the object.
    pub fn is_live(&self, id: ObjectId) -> bool {
        self.stream_sets.contains_key(&id) || self.stream_object_ids.contains_key(&id)
    }

    /// Whether an upload may still be under way for the id.
    pub fn is_reserved(&self, id: ObjectId) -> bool {
        self.prepared.contains_key(&id)
    }

    /// A reservation's deadline in Unix milliseconds.
    pub fn reservation(&self, id: ObjectId) -> Option<i64> {
        self.prepared.get(&id).copied()
    }

    /// Reservations as (id, deadline in Unix milliseconds) in the order of
    /// their ids, after the one given.
    pub fn reservations_after(
        &self,
        last: Option<ObjectId>,
    ) -> impl Iterator<Item = (ObjectId, i64)> + '_ {
        self.prepared
            .range((after(last), Unbounded))
            .map(|(&id, &deadline)| (id, deadline))
    }

    /// Expired reservations as (deadline, id), earliest first. An expire command at
    /// `now_ms` removes exactly these.
    pub fn lapsed(&self, now_ms: i64) -> impl Iterator<Item = (i64, ObjectId)> + '_ {
        self.prepared_by_deadline
            .range(..=(now_ms, ObjectId(u64::MAX)))
            .map(|(&lapsed, ())| lapsed)
    }

    /// Live objects of both kinds in the order of their ids, after the one
    /// given.
    pub fn objects_after(&self, last: Option<ObjectId>) -> impl Iterator<Item = ObjectRef> + '_ {
        self.live_after(last).filter_map(|id| self.object(id))
    }

    /// Ids of live objects of both kinds in order, after the one given. Far
    /// cheaper than [`objects_after`](Self::objects_after).
    pub fn live_after(&self, last: Option<ObjectId>) -> impl Iterator<Item = ObjectId> + '_ {
        let mut sets = self
            .stream_sets
            .range((after(last), Unbounded))
            .map(|(&id, _)| id)
            .peekable();
        let mut streams = self
            .stream_object_ids
            .range((after(last), Unbounded))
            .map(|(&id, _)| id)
            .peekable();
        std::iter::from_fn(move || match (sets.peek(), streams.peek()) {
            (Some(a), Some(b)) if a < b => sets.next(),
            (Some(a), Some(b)) if a == b => {
                streams.next();
                sets.next()
            }
            (_, Some(_)) => streams.next(),
            (_, None) => sets.next(),
        })
    }

    /// The stream's own objects in the order of (start offset, id), after the
    /// position given.
    pub fn stream_objects_after(
        &self,
        stream: StreamId,
        last: Option<(u64, ObjectId)>,
    ) -> impl Iterator<Item = ObjectRef> + '_ {
        let key = |start_offset, object| StreamObjectKey {
            stream,
            start_offset,
            object,
        };
        let from = match last {
            Some((start_offset, object)) => Excluded(key(start_offset, object)),
            None => Included(key(0, ObjectId(0))),
        };
        let to = Included(key(u64::MAX, ObjectId(u64::MAX)));
        self.stream_objects
            .range((from, to))
            .map(|(key, object)| stream_object(key, object))
    }

    /// Maps each of `streams` that has a range in a stream-set object to one such object.
    /// Scans all stream-set objects once.
    pub fn in_stream_sets(&self, streams: &BTreeSet<StreamId>) -> BTreeMap<StreamId, ObjectId> {
        let mut found = BTreeMap::new();
        for (&id, object) in &self.stream_sets {
            for range in object.ranges.iter() {
                if streams.contains(&range.stream) {
                    found.entry(range.stream).or_insert(id);
                }
            }
        }
        found
    }

    /// An object's sequence number and operation in the destroyed queue. [Disputed
    /// marks](Self::disputed_marks) are omitted.
    pub fn mark(&self, id: ObjectId) -> Option<(u64, Operation)> {
        self.stored_mark(id)
            .filter(|&(_, operation)| !self.is_disputed(id, operation))
    }

    pub(crate) fn stored_mark(&self, id: ObjectId) -> Option<(u64, Operation)> {
        let &(seq, _) = self.marked.get(&id)?;
        let &(object, operation) = self.marks.get(&seq)?;
        (object == id).then_some((seq, operation))
    }

    /// The destroyed queue in order, after the given sequence number. [Disputed
    /// marks](Self::disputed_marks) are omitted.
    pub fn marks_after(
        &self,
        last: Option<u64>,
    ) -> impl Iterator<Item = (u64, ObjectId, Operation)> + '_ {
        self.marks
            .range((after(last), Unbounded))
            .map(|(&seq, &(object, operation))| (seq, object, operation))
            .filter(|&(_, object, operation)| !self.is_disputed(object, operation))
    }

    /// The ids of live composites, in order.
    pub fn composites(&self) -> impl Iterator<Item = ObjectId> + '_ {
        self.composites.keys().copied()
    }

    /// A key's value.
    pub fn kv_get(&self, key: &str) -> Option<&[u8]> {
        self.kv.get(key).map(|value| &**value)
    }

    /// Keys that begin with `prefix` and their values, in byte order, after
    /// the key given.
    pub fn kv_scan<'a>(
        &'a self,
        prefix: &'a str,
        last: Option<&'a str>,
    ) -> impl Iterator<Item = (&'a str, &'a [u8])> + 'a {
        let from = match last {
            Some(last) if last >= prefix => Excluded(last),
            _ => Included(prefix),
        };
        self.kv
            .range::<str, _>((from, Unbounded))
            .map(|(key, value)| (&**key, &**value))
            .take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Whether a stored size of `bytes` contradicts the catalog entry of a live object.
    /// `false` if the sizes are not comparable: a composite's catalog size is that of its
    /// linked data.
    pub fn has_other_size(&self, id: ObjectId, bytes: u64) -> bool {
        self.object(id).is_some_and(|object| {
            object.size > 0 && object.size != bytes && !is_composite(object.attributes)
        })
    }

    /// Up to `k` live objects spread over the catalog's ids, in order; all of
    /// them if there are no more than `k`.
    pub fn sample_live(&self, k: usize) -> Vec<ObjectId> {
        let first = self.live_after(None).next();
        let last = self
            .stream_sets
            .last_key()
            .max(self.stream_object_ids.last_key());
        let (Some(first), Some(last)) = (first, last) else {
            return Vec::new();
        };
        let span = u128::from(last.0 - first.0);
        let mut picked = std::collections::BTreeSet::new();
        for i in 0..k {
            let step = span * i as u128 / (k.max(2) - 1) as u128;
            let target = first.0 + step as u64;
            let before = target.checked_sub(1).map(ObjectId);
            picked.extend(self.live_after(before).next());
        }
        // If ids are clustered, several targets resolve to the same object.
        let mut rest = self.live_after(None);
        while picked.len() < k {
            match rest.next() {
                Some(id) => picked.insert(id),
                None => break,
            };
        }
        picked.into_iter().collect()
    }
}

/// The keys that begin with `prefix`, from the last to the first.
pub fn keys_descending(state: &State, prefix: String) -> impl Iterator<Item = &str> {
    let last = state
        .kv
        .last_key_where(|key| **key < *prefix || key.starts_with(&prefix));
    std::iter::successors(last, |later| state.kv.last_key_where(|key| key < *later))
        .map(|key| &**key)
        .take_while(move |key| key.starts_with(&prefix))
}

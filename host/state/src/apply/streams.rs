//! The stream lifecycle: create, place, open, trim, close, delete.

use super::{changed, changed_if, unchanged, unexpected};
use crate::records::StreamState;
use crate::state::{State, StreamObjectKey, StreamRow};
use crate::{NEVER_OPENED, NodeId, ObjectId, Operation, Outcome, Rejection, StreamId, Value};

/// Streams that one command may create.
const MAX_CREATE: u32 = 4096;

/// The row of a stream that was just created.
const CREATED: StreamRow = StreamRow {
    epoch: NEVER_OPENED,
    start_offset: 0,
    end_offset: 0,
    state: StreamState::Closed,
    node: NodeId::NONE,
};

impl State {
    pub(super) fn create_stream(&mut self) -> Outcome {
        let id = self.next_stream_id;
        self.next_stream_id = id.wrapping_add(1);
        self.streams.insert(StreamId(id), CREATED);
        Ok(changed(Value::Id(id)))
    }

    pub(super) fn create_streams(&mut self, count: u32) -> Outcome {
        match count {
            0 => return unexpected("the number of streams to create must be positive"),
            1..=MAX_CREATE => {}
            _ => return unexpected("more than 4096 streams to create"),
        }
        let first = self.next_stream_id;
        self.next_stream_id = first.wrapping_add(u64::from(count));
        // As in PicoMQ, an id range that wraps around is empty.
        for id in first..self.next_stream_id {
            self.streams.insert(StreamId(id), CREATED);
        }
        Ok(changed(Value::Id(first)))
    }

    /// The node with the lowest share of its slots in use; the lowest id among
    /// equals. With a target, only that node is a candidate.
    fn best_node(&self, target: Option<NodeId>) -> Option<NodeId> {
        self.live_nodes()
            .filter(|(id, node)| node.slots >= 1 && target.is_none_or(|target| target == *id))
            .map(|(id, node)| {
                let used = self.opened.count(id) + self.placed.count(id);
                (used * 1000 / u64::from(node.slots), id)
            })
            .min()
            .map(|(_, id)| id)
    }

    pub(super) fn place_stream(&mut self, stream: StreamId) -> Outcome {
        let row = self.existing_stream(stream)?;
        if row.node != NodeId::NONE {
            return Ok(unchanged(node_answer(row.node)));
        }
        if row.state != StreamState::Closed || row.epoch != NEVER_OPENED {
            return unexpected("only a stream that was never opened can be placed");
        }
        let Some(node) = self.best_node(None) else {
            return Err(Rejection::NodeEpochMismatch { node: NodeId::NONE });
        };
        if node != NodeId::NONE {
            self.streams.insert(stream, StreamRow { node, ..row });
        }
        // Placement on a node registered as −1 leaves the row unchanged but still counts.
        let changed = self.placed.insert(node, stream);
        Ok(changed_if(
            changed || node != NodeId::NONE,
            node_answer(node),
        ))
    }

    /// Placement in dialects with senders, which also moves a dead node's closed streams.
    pub(super) fn place_on_live_node(
        &mut self,
        stream: StreamId,
        target: Option<NodeId>,
    ) -> Outcome {
        let row = self.existing_stream(stream)?;
        if row.state == StreamState::Opened || self.live_node(row.node).is_some() {
            return Ok(unchanged(node_answer(row.node)));
        }
        let node = self.best_node(target).ok_or(Rejection::NoLiveNode)?;
        self.assign_closed(stream, row, node);
        Ok(changed(node_answer(node)))
    }

    /// Stores the stream as closed and owned by `node`.
    pub(super) fn assign_closed(&mut self, stream: StreamId, row: StreamRow, node: NodeId) {
        let state = StreamState::Closed;
        self.streams
            .insert(stream, StreamRow { node, state, ..row });
        if self.dialect.has_senders() {
            self.placed.remove(row.node, stream);
            if node != NodeId::NONE {
                self.placed.insert(node, stream);
            }
        }
    }

    /// In dialects with senders, only its owner changes a stream while that owner is live.
    fn check_owner(
        &self,
        sender: NodeId,
        stream: StreamId,
        row: StreamRow,
    ) -> Result<(), Rejection> {
        if self.dialect.has_senders() && row.node != sender && self.live_node(row.node).is_some() {
            let epoch = row.epoch;
            return Err(Rejection::StreamFenced { stream, epoch });
        }
        Ok(())
    }

    pub(super) fn open_stream(&mut self, node: NodeId, stream: StreamId, epoch: i64) -> Outcome {
        let row = self.existing_stream(stream)?;
        if row.epoch > epoch {
            return Err(Rejection::StreamFenced { stream, epoch });
        }
        if row.epoch == epoch {
            if row.state == StreamState::Opened && row.node == node {
                return Ok(unchanged(stream_answer(stream, row)));
            }
            return Err(Rejection::StreamFenced { stream, epoch });
        }
        if row.state == StreamState::Opened {
            return Err(Rejection::StreamNotClosed { stream });
        }
        let opened = StreamRow {
            epoch,
            state: StreamState::Opened,
            node,
            ..row
        };
        self.streams.insert(stream, opened);
        self.placed.remove(row.node, stream);
        self.opened.insert(node, stream);
        if self.dialect.has_senders() {
            self.epochs.insert((stream, epoch), row.end_offset);
        }
        Ok(changed(stream_answer(stream, opened)))
    }

    pub(super) fn trim_stream(
        &mut self,
        sender: NodeId,
        stream: StreamId,
        epoch: i64,
        start: u64,
    ) -> Outcome {
        let row = self.existing_stream(stream)?;
        if !self.dialect.has_retention() {
            check_open(row)?;
        }
        check_epoch(stream, row, epoch)?;
        self.check_owner(sender, stream, row)?;
        if start < row.start_offset {
            return unexpected("the new start offset is below the stream's start offset");
        }
        if start > row.end_offset {
            return unexpected("the new start offset is above the stream's end offset");
        }
        let mut changed = start != row.start_offset;
        if changed {
            let start_offset = start;
            self.streams.insert(
                stream,
                StreamRow {
                    start_offset,
                    ..row
                },
            );
        }
        // The last epoch that begins at or below the new start still covers it.
        let begun = self
            .stream_epochs(stream)
            .take_while(|&(_, offset)| offset <= start)
            .count();
        changed |= self.remove_epochs(stream, begun.saturating_sub(1));
        if self.dialect.has_retention() {
            changed |= self.destroy_objects(stream, start);
        }
        Ok(changed_if(changed, Value::Unit))
    }

    pub(super) fn close_stream(&mut self, sender: NodeId, stream: StreamId, epoch: i64) -> Outcome {
        let row = self.existing_stream(stream)?;
        if row.state == StreamState::Closed && row.epoch == epoch {
            return Ok(unchanged(Value::Unit));
        }
        self.check_owner(sender, stream, row)?;
        check_open(row)?;
        check_epoch(stream, row, epoch)?;
        self.assign_closed(stream, row, row.node);
        self.opened.remove(row.node, stream);
        Ok(changed(Value::Unit))
    }

    pub(super) fn delete_stream(
        &mut self,
        sender: NodeId,
        stream: StreamId,
        epoch: i64,
    ) -> Outcome {
        let Some(&row) = self.streams.get(&stream) else {
            return Ok(unchanged(Value::Unit));
        };
        self.check_owner(sender, stream, row)?;
        if row.state != StreamState::Closed {
            return Err(Rejection::StreamNotClosed { stream });
        }
        check_epoch(stream, row, epoch)?;
        self.streams.remove(&stream);
        self.placed.remove_stream(stream);
        self.transfers.remove(&stream);
        self.remove_epochs(stream, usize::MAX);
        self.destroy_objects(stream, u64::MAX);
        Ok(changed(Value::Unit))
    }

    /// Removes up to `count` of the stream's oldest epochs. Returns whether there were any.
    fn remove_epochs(&mut self, stream: StreamId, count: usize) -> bool {
        let oldest: Vec<_> = self.stream_epochs(stream).take(count).collect();
        for &(epoch, _) in &oldest {
            self.epochs.remove(&(stream, epoch));
        }
        !oldest.is_empty()
    }

    /// Unindexes and marks the stream's objects that end at or below `offset`.
    /// Returns whether there were any.
    fn destroy_objects(&mut self, stream: StreamId, offset: u64) -> bool {
        let keys: Vec<StreamObjectKey> = self
            .stream_objects
            .range(StreamObjectKey::all_of(stream))
            .filter(|(_, object)| object.end_offset <= offset)
            .map(|(&key, _)| key)
            .collect();
        for &key in &keys {
            let size = self.remove_stream_object(key);
            self.mark_destroyed(key.object, Operation::Delete, size);
        }
        !keys.is_empty()
    }
}

fn check_open(row: StreamRow) -> Result<(), Rejection> {
    if row.state != StreamState::Opened {
        return unexpected("the stream is not open");
    }
    Ok(())
}

fn check_epoch(stream: StreamId, row: StreamRow, epoch: i64) -> Result<(), Rejection> {
    if row.epoch != epoch {
        return Err(Rejection::ExpiredEpoch { stream, epoch });
    }
    Ok(())
}

fn node_answer(node: NodeId) -> Value {
    Value::Id(i64::from(node.0) as u64)
}

fn stream_answer(stream: StreamId, row: StreamRow) -> Value {
    let mut answer = row.with_id(stream);
    answer.epoch = answer.epoch.max(0);
    Value::Stream(answer)
}

impl StreamObjectKey {
    /// The keys of all objects of a stream.
    pub(crate) fn all_of(stream: StreamId) -> std::ops::RangeInclusive<Self> {
        Self {
            stream,
            start_offset: 0,
            object: ObjectId(0),
        }..=Self {
            stream,
            start_offset: u64::MAX,
            object: ObjectId(u64::MAX),
        }
    }
}

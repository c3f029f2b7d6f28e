//! Direct edits of the catalog, for a restore. No log command corresponds to them.

use std::sync::Arc;

use crate::state::{RetentionFields, StreamObject, StreamObjectKey, StreamRow, StreamSetObject};
use crate::{NodeId, ObjectId, ObjectKind, ObjectRef, Registration, Sender, State, Stream};

/// A state under repair. Its placement indexes go stale, so it ends as a snapshot.
#[derive(Debug)]
pub struct Repair(State);

impl Repair {
    /// Starts from a state whose dialect is unambiguous.
    pub fn new(state: &State) -> Self {
        Self(state.under(state.dialect))
    }

    /// The state so far.
    pub fn state(&self) -> &State {
        &self.0
    }

    /// Raises the next stream, object and producer ids to at least these.
    pub fn skip_ids(&mut self, stream: u64, object: u64, producer: u64) {
        let state = &mut self.0;
        state.next_stream_id = state.next_stream_id.max(stream);
        state.next_object_id = state.next_object_id.max(object);
        if state.dialect.has_protocols() {
            state.next_producer_id = state.next_producer_id.max(producer);
        }
    }

    /// Registers a node that is unknown, or raises its epoch.
    pub fn ensure_node(&mut self, node: NodeId, epoch: i64) {
        match self.0.nodes.get_mut(&node) {
            Some(row) => row.node.epoch = row.node.epoch.max(epoch),
            None => drop(
                self.0
                    .register_node(&Registration::new(Sender { node, epoch }, "", 1)),
            ),
        }
    }

    /// Adds or replaces a stream's row. A new epoch begins at the stream's end.
    pub fn set_stream(&mut self, stream: Stream) {
        let Stream {
            id,
            epoch,
            start_offset,
            end_offset,
            state,
            node,
        } = stream;
        let row = StreamRow {
            epoch,
            start_offset,
            end_offset,
            state,
            node,
        };
        let before = self.0.streams.insert(id, row);
        if before.is_some_and(|before| before.node != node || before.epoch != epoch) {
            self.0.transfers.remove(&id);
        }
        let is_new = before.is_none_or(|before| before.epoch < epoch) && epoch >= 0;
        if is_new && self.0.dialect.has_senders() {
            let begins = before.map_or(start_offset, |_| end_offset);
            self.0.epochs.insert((id, epoch), begins);
        }
    }

    /// Removes a live object without marking it.
    pub fn remove_object(&mut self, id: ObjectId) {
        match self.0.stream_object_row(id) {
            Some((key, _)) => self.0.remove_stream_object(key),
            None => self.0.remove_stream_set(id),
        };
    }

    /// Adds an object that is not live, and ends its reservation. `sizes` has the bytes of each
    /// range.
    pub fn add_object(&mut self, object: &ObjectRef, sizes: &[u64]) {
        let state = &mut self.0;
        state.end_reservation(object.id);
        state.clean_destroyed(&[object.id]);
        let &ObjectRef {
            size,
            committed_ms,
            data_ms,
            attributes,
            kind,
            ..
        } = object;
        let last_write_ms = state.inherited_write(std::iter::empty(), data_ms);
        match (kind, object.ranges.as_slice()) {
            (ObjectKind::Stream, [range]) => {
                let key = StreamObjectKey {
                    stream: range.stream,
                    start_offset: range.start_offset,
                    object: object.id,
                };
                let row = StreamObject {
                    end_offset: range.end_offset,
                    size,
                    committed_ms,
                    data_ms,
                    last_write_ms,
                    attributes,
                    kind,
                };
                state.insert_stream_object(key, row);
            }
            (_, ranges) => {
                let retention = || {
                    Arc::new(RetentionFields {
                        range_sizes: sizes.into(),
                        last_write_ms,
                    })
                };
                let row = StreamSetObject {
                    ranges: ranges.into(),
                    size,
                    committed_ms,
                    data_ms,
                    retention: state.dialect.has_retention().then(retention),
                    node: object.node.unwrap_or(NodeId::NONE),
                    attributes,
                    kind: ObjectKind::StreamSet,
                };
                state.insert_stream_set(object.id, row);
            }
        }
    }

    /// Ends a reservation without marking its object.
    pub fn end_reservation(&mut self, id: ObjectId) {
        self.0.end_reservation(id);
    }

    /// Removes marks from the destroyed queue.
    pub fn remove_marks(&mut self, ids: &[ObjectId]) {
        self.0.clean_destroyed(ids);
    }

    /// Sets a key, or removes it.
    pub fn set_key(&mut self, key: &str, value: Option<&[u8]>) {
        match value {
            Some(value) => self.0.put_kv(key, value),
            None => self.0.delete_kv(key),
        };
    }
}

//! Inserts and removes catalog objects, keeping the derived indexes up to date.

use crate::records::is_composite;
use crate::state::{State, StreamObject, StreamObjectKey, StreamSetObject};
use crate::{MarkSize, ObjectId};

impl State {
    /// Inserts a stream object, replacing any with the same key.
    pub(super) fn insert_stream_object(&mut self, key: StreamObjectKey, object: StreamObject) {
        self.stream_object_ids
            .insert(key.object, (key.stream, key.start_offset));
        if let Some(before) = self.stream_objects.insert(key, object) {
            self.account_out(key.object, before.size, before.attributes);
        }
        self.account_in(key.object, object.size, object.attributes);
    }

    pub(super) fn remove_stream_object(&mut self, key: StreamObjectKey) -> MarkSize {
        let removed = self.stream_objects.remove(&key);
        self.stream_object_ids.remove(&key.object);
        removed.map_or(MarkSize::Unknown, |removed| {
            self.account_out(key.object, removed.size, removed.attributes);
            MarkSize::new(removed.size, removed.attributes)
        })
    }

    /// Inserts a stream-set object, replacing any with the same id.
    pub(super) fn insert_stream_set(&mut self, id: ObjectId, object: StreamSetObject) {
        let size = object.size;
        let attributes = object.attributes;
        if let Some(before) = self.stream_sets.insert(id, object) {
            self.account_out(id, before.size, before.attributes);
        }
        self.account_in(id, size, attributes);
    }

    pub(super) fn remove_stream_set(&mut self, id: ObjectId) -> MarkSize {
        let removed = self.stream_sets.remove(&id);
        removed.map_or(MarkSize::Unknown, |removed| {
            self.account_out(id, removed.size, removed.attributes);
            MarkSize::new(removed.size, removed.attributes)
        })
    }

    fn account_in(&mut self, id: ObjectId, size: u64, attributes: u32) {
        self.live_bytes += u128::from(size);
        if is_composite(attributes) {
            self.composites.insert(id, ());
        }
    }

    /// Call after removing the object from its map: the remaining entries determine whether
    /// the id still belongs to a composite.
    fn account_out(&mut self, id: ObjectId, size: u64, attributes: u32) {
        self.live_bytes -= u128::from(size);
        if is_composite(attributes)
            && !self
                .object(id)
                .is_some_and(|object| is_composite(object.attributes))
        {
            self.composites.remove(&id);
        }
    }
}

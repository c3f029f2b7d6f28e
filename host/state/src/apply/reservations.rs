//! Object ids reserved for uploads.

use super::{changed, changed_if, unexpected};
use crate::state::State;
use crate::{Applied, ObjectId, Outcome, Value};

impl State {
    pub(super) fn prepare_objects(&mut self, count: u32, deadline_ms: i64) -> Outcome {
        if count == 0 {
            return unexpected("the number of objects to prepare must be positive");
        }
        let first = self.next_object_id;
        self.next_object_id = first.wrapping_add(u64::from(count));
        // As in PicoMQ, an id range that wraps around is empty.
        for id in first..self.next_object_id {
            self.prepared.insert(ObjectId(id), deadline_ms);
            self.prepared_by_deadline
                .insert((deadline_ms, ObjectId(id)), ());
        }
        Ok(changed(Value::Id(first)))
    }

    pub(super) fn expire_prepared(&mut self, now_ms: i64) -> Applied {
        let lapsed: Vec<_> = self.lapsed(now_ms).collect();
        for key in &lapsed {
            self.prepared_by_deadline.remove(key);
            self.prepared.remove(&key.1);
        }
        changed_if(!lapsed.is_empty(), Value::Count(lapsed.len() as u64))
    }

    /// Removes the reservation of a committed upload, if any. Returns whether it existed.
    pub(super) fn end_reservation(&mut self, object: ObjectId) -> bool {
        match self.prepared.remove(&object) {
            Some(deadline) => {
                self.prepared_by_deadline.remove(&(deadline, object));
                true
            }
            None => false,
        }
    }
}

//! The destroyed queue.

use crate::sizes::{Local, MarkSize};
use crate::state::State;
use crate::{Applied, Changes, ObjectId, Operation, Value};

impl State {
    /// Marks an object and returns its previous operation. An object that is already marked
    /// keeps its position and gets the new operation.
    pub(super) fn mark_destroyed(
        &mut self,
        object: ObjectId,
        operation: Operation,
        size: MarkSize,
    ) -> Option<Operation> {
        if let Some(&(seq, Local(known))) = self.marked.get(&object) {
            let size = if size == MarkSize::Unknown {
                known
            } else {
                size
            };
            self.marked.insert(object, (seq, Local(size)));
            self.marked_bytes.0.add(operation, size);
            let (_, before) = self.marks.insert(seq, (object, operation))?;
            self.marked_bytes.0.remove(before, known);
            return Some(before);
        }
        let seq = self.next_destroyed_seq;
        self.next_destroyed_seq = seq.wrapping_add(1);
        self.marks.insert(seq, (object, operation));
        self.marked.insert(object, (seq, Local(size)));
        self.marked_bytes.0.add(operation, size);
        None
    }

    pub(super) fn clean_destroyed(&mut self, objects: &[ObjectId]) -> Applied {
        let cleaned: Box<[bool]> = objects.iter().map(|&object| self.unmark(object)).collect();
        let count = cleaned.iter().filter(|&&cleaned| cleaned).count();
        let changes = match count {
            0 => Changes::None,
            _ if count == cleaned.len() => Changes::All,
            _ => Changes::Items(cleaned),
        };
        Applied {
            value: Value::Unit,
            changes,
        }
    }

    fn unmark(&mut self, object: ObjectId) -> bool {
        match self.marked.remove(&object) {
            Some((seq, Local(size))) => {
                if let Some((_, operation)) = self.marks.remove(&seq) {
                    self.marked_bytes.0.remove(operation, size);
                }
                true
            }
            None => false,
        }
    }
}

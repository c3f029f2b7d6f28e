//! Compaction: replaces objects of one stream with a larger object, or with none.

use std::collections::BTreeMap;

use super::commit::check_within;
use super::{changed_if, unexpected};
use crate::command::CompactRequest;
use crate::records::ObjectKind;
use crate::state::{State, StreamObject, StreamObjectKey};
use crate::{MarkSize, NOOP, ObjectId, Operation, Outcome, Rejection, Value};

impl State {
    pub(super) fn compact(&mut self, now_ms: i64, request: &CompactRequest) -> Outcome {
        self.check_compact(request)?;
        let &CompactRequest { object, stream, .. } = request;

        let mut changed = self.end_reservation(object);
        // A new object listed among its own sources would be removed immediately.
        if object != NOOP && !request.sources.contains(&object) {
            let key = StreamObjectKey {
                stream,
                start_offset: request.start_offset,
                object,
            };
            let sources = request
                .sources
                .iter()
                .filter_map(|&id| self.stream_object_row(id));
            let last_write_ms =
                self.inherited_write(sources.map(|(_, row)| row.last_write_ms), now_ms);
            self.insert_stream_object(key, new_object(now_ms, last_write_ms, request));
            changed = true;
        }
        let mut sizes = vec![MarkSize::Unknown; request.sources.len()];
        for (source, size) in request.sources.iter().zip(&mut sizes) {
            if let Some(&(of, start_offset)) = self.stream_object_ids.get(source)
                && of == stream
            {
                *size = self.remove_stream_object(StreamObjectKey {
                    stream,
                    start_offset,
                    object: *source,
                });
                changed = true;
            }
        }
        changed |= self.mark_sources(&request.sources, &request.operations, &sizes);
        Ok(changed_if(changed, Value::Unit))
    }

    fn check_compact(&self, request: &CompactRequest) -> Result<(), Rejection> {
        let &CompactRequest { object, stream, .. } = request;
        if object != NOOP && self.is_object_of(object, stream) {
            return Err(Rejection::Redundant);
        }
        let row = self.existing_stream(stream)?;
        let epoch = request.stream_epoch as i64;
        if row.epoch != epoch {
            return Err(Rejection::ExpiredEpoch { stream, epoch });
        }
        check_within(row, request.start_offset, request.end_offset)?;
        if object != NOOP && self.is_live(object) {
            return unexpected("the new object is already in the catalog");
        }
        let sources = request.sources.len();
        let operations = request.operations.len();
        if sources != 0 && operations != 0 && operations != sources {
            return unexpected("the numbers of sources and operations differ");
        }
        Ok(())
    }

    /// Marks every source, even one that is live elsewhere. Returns whether the queue
    /// changed: a source listed twice can end up with its original operation.
    fn mark_sources(
        &mut self,
        sources: &[ObjectId],
        operations: &[Operation],
        sizes: &[MarkSize],
    ) -> bool {
        let operations = operations
            .iter()
            .copied()
            .chain(std::iter::repeat(Operation::Delete));
        let queued = self.next_destroyed_seq;
        let mut before = BTreeMap::new();
        for ((&source, operation), &size) in sources.iter().zip(operations).zip(sizes) {
            if let Some(known) = self.mark_destroyed(source, operation, size)
                && known != operation
            {
                before.entry(source).or_insert(known);
            }
        }
        queued != self.next_destroyed_seq
            || before.iter().any(|(&source, &known)| {
                self.stored_mark(source)
                    .is_none_or(|(_, operation)| operation != known)
            })
    }
}

fn new_object(now_ms: i64, last_write_ms: i64, request: &CompactRequest) -> StreamObject {
    StreamObject {
        end_offset: request.end_offset,
        size: request.object_size,
        committed_ms: now_ms,
        data_ms: now_ms,
        last_write_ms,
        attributes: request.attributes,
        kind: ObjectKind::Stream,
    }
}

//! Upload commits. The objects and ranges of one request can depend on each other, so
//! checks run against an overlay of the request's changes so far.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{changed_if, unexpected};
use crate::command::{CommitRequest, CommitStreamObject};
use crate::records::{ObjectKind, Range};
use crate::state::{
    RetentionFields, State, StreamObject, StreamObjectKey, StreamRow, StreamSetObject,
};
use crate::{Dialect, NOOP, NodeId, ObjectId, Operation, Outcome, Rejection, StreamId, Value};

impl State {
    pub(super) fn commit(&mut self, node: NodeId, now_ms: i64, request: &CommitRequest) -> Outcome {
        self.check_not_committed(request)?;
        let data_ms = self.oldest_data(now_ms, &request.compacted)?;
        let ends = self.check_commit(request)?;
        let sources = request
            .compacted
            .iter()
            .filter_map(|id| self.stream_sets.get(id)?.retention.as_ref());
        let last_write_ms =
            self.inherited_write(sources.map(|source| source.last_write_ms), now_ms);
        let times = Times {
            committed_ms: now_ms,
            data_ms,
            last_write_ms,
        };

        for &object in &request.compacted {
            let size = self.remove_stream_set(object);
            self.mark_destroyed(object, Operation::Delete, size);
        }
        for (stream, end_offset) in ends {
            if let Some(row) = self.streams.get_mut(&stream) {
                row.end_offset = end_offset;
            }
        }
        if request.object != NOOP {
            self.end_reservation(request.object);
            let object = stream_set(self.dialect, node, times, request);
            self.insert_stream_set(request.object, object);
        }
        for object in &request.stream_objects {
            self.end_reservation(object.object);
            let (key, object) = stream_object(times, object);
            self.insert_stream_object(key, object);
        }
        // An accepted request that is not empty always adds or removes an object.
        let empty = request.object == NOOP
            && request.stream_objects.is_empty()
            && request.compacted.is_empty();
        Ok(changed_if(!empty, Value::Unit))
    }

    /// The last write time of a new object: the latest of its sources, or else now.
    pub(super) fn inherited_write(&self, sources: impl Iterator<Item = i64>, now_ms: i64) -> i64 {
        if self.dialect.has_retention() {
            sources.max().unwrap_or(now_ms)
        } else {
            0
        }
    }

    fn check_not_committed(&self, request: &CommitRequest) -> Result<(), Rejection> {
        let done = if request.object != NOOP {
            self.stream_sets.contains_key(&request.object)
        } else {
            !request.stream_objects.is_empty()
                && request
                    .stream_objects
                    .iter()
                    .all(|object| self.is_object_of(object.object, object.stream))
        };
        if done {
            Err(Rejection::Redundant)
        } else {
            Ok(())
        }
    }

    /// Whether the object is a live stream object of the stream.
    pub(super) fn is_object_of(&self, object: ObjectId, stream: StreamId) -> bool {
        self.stream_object_ids
            .get(&object)
            .is_some_and(|&(of, _)| of == stream)
    }

    fn oldest_data(&self, now_ms: i64, compacted: &[ObjectId]) -> Result<i64, Rejection> {
        compacted
            .iter()
            .try_fold(now_ms, |oldest, id| match self.stream_sets.get(id) {
                Some(object) => Ok(oldest.min(object.data_ms)),
                None => unexpected("a compacted object is not a stream-set object"),
            })
    }

    /// Runs the remaining checks in order. Returns the streams' new end offsets.
    fn check_commit(&self, request: &CommitRequest) -> Result<BTreeMap<StreamId, u64>, Rejection> {
        let compacted: BTreeSet<ObjectId> = request.compacted.iter().copied().collect();
        let mut ends = EndOffsets {
            state: self,
            moved: BTreeMap::new(),
            compact: !compacted.is_empty(),
        };
        let mut added: BTreeMap<ObjectId, (StreamId, u64)> = BTreeMap::new();
        if request.object != NOOP {
            if self.stream_object_ids.contains_key(&request.object) {
                return unexpected("the object is already a stream object");
            }
            for range in &request.ranges {
                ends.advance(range.stream, range.start_offset, range.end_offset)?;
            }
        }
        for object in &request.stream_objects {
            let id = object.object;
            let stream_set = if request.object != NOOP && id == request.object {
                true
            } else {
                self.stream_sets.contains_key(&id) && !compacted.contains(&id)
            };
            if stream_set {
                return unexpected("a stream object's id already belongs to a stream-set object");
            }
            let position = (object.stream, object.start_offset);
            let known = added
                .insert(id, position)
                .or_else(|| self.stream_object_ids.get(&id).copied());
            if known.is_some_and(|known| known != position) {
                return unexpected("a stream object already exists at another position");
            }
            ends.advance(object.stream, object.start_offset, object.end_offset)?;
        }
        Ok(ends.moved)
    }
}

/// Stream end offsets, including the request's changes so far.
struct EndOffsets<'a> {
    state: &'a State,
    moved: BTreeMap<StreamId, u64>,
    /// Compacted data is already part of its streams, so no offset moves.
    compact: bool,
}

impl EndOffsets<'_> {
    fn advance(&mut self, stream: StreamId, start: u64, end: u64) -> Result<(), Rejection> {
        let row = self.state.existing_stream(stream)?;
        if self.compact {
            return check_within(row, start, end);
        }
        if self.moved.get(&stream).copied().unwrap_or(row.end_offset) != start {
            return unexpected("a range does not begin at its stream's end offset");
        }
        self.moved.insert(stream, end);
        Ok(())
    }
}

/// Checks that compacted data lies within its stream's offsets.
pub(super) fn check_within(row: StreamRow, start: u64, end: u64) -> Result<(), Rejection> {
    if row.end_offset < end {
        return unexpected("a range ends above its stream's end offset");
    }
    if row.start_offset > start {
        return unexpected("a range begins below its stream's start offset");
    }
    Ok(())
}

/// The timestamps that all objects of one commit share.
#[derive(Clone, Copy)]
struct Times {
    committed_ms: i64,
    data_ms: i64,
    last_write_ms: i64,
}

fn stream_set(
    dialect: Dialect,
    node: NodeId,
    times: Times,
    request: &CommitRequest,
) -> StreamSetObject {
    let sizes = request.ranges.iter().map(|range| range.size);
    StreamSetObject {
        retention: dialect.has_retention().then(|| {
            Arc::new(RetentionFields {
                range_sizes: sizes.collect(),
                last_write_ms: times.last_write_ms,
            })
        }),
        ranges: request
            .ranges
            .iter()
            .map(|range| Range {
                stream: range.stream,
                start_offset: range.start_offset,
                end_offset: range.end_offset,
            })
            .collect(),
        size: request.object_size,
        committed_ms: times.committed_ms,
        data_ms: times.data_ms,
        node,
        attributes: request.attributes,
        kind: ObjectKind::StreamSet,
    }
}

fn stream_object(times: Times, object: &CommitStreamObject) -> (StreamObjectKey, StreamObject) {
    let key = StreamObjectKey {
        stream: object.stream,
        start_offset: object.start_offset,
        object: object.object,
    };
    let row = StreamObject {
        end_offset: object.end_offset,
        size: object.object_size,
        committed_ms: times.committed_ms,
        data_ms: times.data_ms,
        last_write_ms: times.last_write_ms,
        attributes: object.attributes,
        kind: ObjectKind::Stream,
    };
    (key, row)
}

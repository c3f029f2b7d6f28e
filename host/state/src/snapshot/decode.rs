//! Snapshot decoding. Entry counts are checked against the input before allocating.

use std::sync::Arc;

use crate::codec::{DecodeError, Reader};
use crate::map::SortedMap;
use crate::records::{Node, NodeDetails, ObjectKind, Range, StreamState};
use crate::state::{
    NodeRow, RetentionFields, State, StreamObject, StreamObjectKey, StreamRow, StreamSetObject,
};
use crate::{Dialect, NodeId, ObjectId, Operation, StreamId};

/// A snapshot decoded as far as all dialects agree, so that detection does that only once.
#[derive(Clone)]
pub(crate) struct Prefix<'a> {
    next_stream_id: u64,
    streams: SortedMap<StreamId, StreamRow>,
    rest: Reader<'a>,
}

pub(crate) fn prefix(payload: &[u8]) -> Result<Prefix<'_>, DecodeError> {
    let mut reader = Reader::new(payload);
    reader.version()?;
    Ok(Prefix {
        next_stream_id: reader.u64("truncated next stream id")?,
        streams: section(&mut reader, 37, stream)?,
        rest: reader,
    })
}

pub(crate) fn finish(dialect: Dialect, mut prefix: Prefix<'_>) -> Result<State, DecodeError> {
    let reader = &mut prefix.rest;
    let mut state = State {
        next_stream_id: prefix.next_stream_id,
        streams: prefix.streams,
        nodes: section(reader, 20, |reader| node(dialect, reader))?,
        next_producer_id: if dialect.has_protocols() {
            reader.u64("truncated next producer id")?
        } else {
            0
        },
        next_object_id: reader.u64("truncated next object id")?,
        prepared: section(reader, 16, reservation)?,
        stream_sets: section(reader, 45, |reader| stream_set(dialect, reader))?,
        stream_objects: section(reader, 65, |reader| stream_object(dialect, reader))?,
        marks: section(reader, 17, mark)?,
        next_destroyed_seq: reader.u64("truncated next mark sequence number")?,
        kv: section(reader, 8, key)?,
        transfers: section(reader, 16, transfer)?,
        epochs: if dialect.has_senders() {
            section(reader, 24, epoch)?
        } else {
            SortedMap::default()
        },
        ..State::in_dialect(dialect)
    };
    reader.end()?;
    state.derive_all();
    Ok(state)
}

/// Reads a section: an entry count, which must fit the remaining input, then the entries.
fn section<K: Ord + Clone, V: Clone>(
    reader: &mut Reader<'_>,
    smallest: usize,
    entry: impl Fn(&mut Reader<'_>) -> Result<(K, V), DecodeError>,
) -> Result<SortedMap<K, V>, DecodeError> {
    let declared = reader.u64("truncated entry count")?;
    let count = reader.count(
        declared,
        smallest,
        "more entries declared than the payload contains",
    )?;
    (0..count).map(|_| entry(reader)).collect()
}

fn out_of_range<T>(at: usize, what: &'static str) -> Result<T, DecodeError> {
    Err(DecodeError::Corrupt { at, what })
}

fn stream(reader: &mut Reader<'_>) -> Result<(StreamId, StreamRow), DecodeError> {
    let id = StreamId(reader.u64("truncated stream id")?);
    let epoch = reader.i64("truncated stream epoch")?;
    let start_offset = reader.u64("truncated start offset")?;
    let end_offset = reader.u64("truncated end offset")?;
    let at = reader.position();
    let state = match reader.u8("truncated stream state")? {
        0 => StreamState::Closed,
        1 => StreamState::Opened,
        _ => return out_of_range(at, "unknown stream state"),
    };
    let row = StreamRow {
        epoch,
        start_offset,
        end_offset,
        state,
        node: NodeId(reader.i32("truncated node id")?),
    };
    Ok((id, row))
}

fn node(dialect: Dialect, reader: &mut Reader<'_>) -> Result<(NodeId, NodeRow), DecodeError> {
    let id = NodeId(reader.i32("truncated node id")?);
    let node = Node {
        epoch: reader.i64("truncated node epoch")?,
        http_address: Arc::from(reader.text("truncated or non-UTF-8 address")?),
        slots: reader.u32("truncated slots")?,
    };
    let mut details = NodeDetails::default();
    if dialect.has_protocols() {
        details.protocol_addresses = Arc::new(reader.text_map()?);
    }
    if dialect.has_senders() {
        details.wal = Arc::from(reader.text("truncated or non-UTF-8 WAL location")?);
        details.heartbeats = reader.u64("truncated heartbeat count")?;
        let at = reader.position();
        details.fenced = match reader.u8("truncated fenced flag")? {
            0 => false,
            1 => true,
            _ => return out_of_range(at, "the fenced flag is neither 0 nor 1"),
        };
    }
    Ok((id, NodeRow { node, details }))
}

fn epoch(reader: &mut Reader<'_>) -> Result<((StreamId, i64), u64), DecodeError> {
    let stream = StreamId(reader.u64("truncated stream id")?);
    let epoch = reader.i64("truncated stream epoch")?;
    Ok(((stream, epoch), reader.u64("truncated start offset")?))
}

fn last_write(dialect: Dialect, reader: &mut Reader<'_>) -> Result<i64, DecodeError> {
    if dialect.has_retention() {
        reader.i64("truncated last write time")
    } else {
        Ok(0)
    }
}

fn reservation(reader: &mut Reader<'_>) -> Result<(ObjectId, i64), DecodeError> {
    let id = ObjectId(reader.u64("truncated object id")?);
    Ok((id, reader.i64("truncated deadline")?))
}

/// The fields of an object that precede its ranges.
struct Object {
    id: ObjectId,
    kind: ObjectKind,
    size: u64,
    attributes: u32,
    committed_ms: i64,
    data_ms: i64,
}

fn object(reader: &mut Reader<'_>) -> Result<Object, DecodeError> {
    let id = ObjectId(reader.u64("truncated object id")?);
    let at = reader.position();
    let kind = match reader.u8("truncated object type")? {
        0 => ObjectKind::StreamSet,
        1 => ObjectKind::Stream,
        _ => return out_of_range(at, "unknown object type"),
    };
    Ok(Object {
        id,
        kind,
        size: reader.u64("truncated object size")?,
        attributes: reader.u32("truncated attributes")?,
        committed_ms: reader.i64("truncated commit time")?,
        data_ms: reader.i64("truncated data time")?,
    })
}

fn range(reader: &mut Reader<'_>) -> Result<Range, DecodeError> {
    Ok(Range {
        stream: StreamId(reader.u64("truncated stream id")?),
        start_offset: reader.u64("truncated start offset")?,
        end_offset: reader.u64("truncated end offset")?,
    })
}

fn stream_set(
    dialect: Dialect,
    reader: &mut Reader<'_>,
) -> Result<(ObjectId, StreamSetObject), DecodeError> {
    let node = NodeId(reader.i32("truncated node id")?);
    let object = object(reader)?;
    let declared = reader.u32("truncated range count")?;
    let count = reader.count(
        declared.into(),
        24,
        "more ranges declared than the payload contains",
    )?;
    let mut ranges = Vec::with_capacity(count);
    for _ in 0..count {
        ranges.push(range(reader)?);
    }
    let mut retention = None;
    if dialect.has_retention() {
        let mut range_sizes = vec![0; count].into_boxed_slice();
        for size in &mut range_sizes {
            *size = reader.u64("truncated range size")?;
        }
        let last_write_ms = last_write(dialect, reader)?;
        retention = Some(Arc::new(RetentionFields {
            range_sizes,
            last_write_ms,
        }));
    }
    let row = StreamSetObject {
        retention,
        ranges: ranges.into(),
        size: object.size,
        committed_ms: object.committed_ms,
        data_ms: object.data_ms,
        node,
        attributes: object.attributes,
        kind: object.kind,
    };
    Ok((object.id, row))
}

fn stream_object(
    dialect: Dialect,
    reader: &mut Reader<'_>,
) -> Result<(StreamObjectKey, StreamObject), DecodeError> {
    let object = object(reader)?;
    let at = reader.position();
    if reader.u32("truncated range count")? != 1 {
        return out_of_range(at, "a stream object must have exactly one range");
    }
    let range = range(reader)?;
    let key = StreamObjectKey {
        stream: range.stream,
        start_offset: range.start_offset,
        object: object.id,
    };
    let row = StreamObject {
        last_write_ms: last_write(dialect, reader)?,
        end_offset: range.end_offset,
        size: object.size,
        committed_ms: object.committed_ms,
        data_ms: object.data_ms,
        attributes: object.attributes,
        kind: object.kind,
    };
    Ok((key, row))
}

fn mark(reader: &mut Reader<'_>) -> Result<(u64, (ObjectId, Operation)), DecodeError> {
    let seq = reader.u64("truncated mark sequence number")?;
    let object = ObjectId(reader.u64("truncated object id")?);
    let at = reader.position();
    let code = reader.u8("truncated operation")?;
    match Operation::from_code(code) {
        Some(operation) => Ok((seq, (object, operation))),
        None => out_of_range(at, "unknown operation"),
    }
}

fn key(reader: &mut Reader<'_>) -> Result<(Arc<str>, Arc<[u8]>), DecodeError> {
    let key = reader.text("truncated or non-UTF-8 key")?;
    let value = reader.blob("truncated value")?;
    Ok((Arc::from(key), Arc::from(value)))
}

fn transfer(reader: &mut Reader<'_>) -> Result<(StreamId, (NodeId, NodeId)), DecodeError> {
    let stream = StreamId(reader.u64("truncated stream id")?);
    let from = NodeId(reader.i32("truncated node id")?);
    let to = NodeId(reader.i32("truncated node id")?);
    Ok((stream, (from, to)))
}

//! Command decoding.

use super::{DecodeError, Reader};
use crate::{
    Command, CommitRange, CommitRequest, CommitStreamObject, CompactRequest, NodeId, ObjectId,
    Operation, StreamId,
};

/// Bytes of the smallest command: a type and an empty list.
const SMALLEST_COMMAND: usize = 5;

/// The maximum number of commands to preallocate. A decoded command is larger than its
/// encoding, so the vector grows further only as commands are actually read.
const RESERVE: usize = 256;

/// Decodes the commands in a log row's payload.
pub fn decode_batch(payload: &[u8]) -> Result<Vec<Command>, DecodeError> {
    batch(payload, body)
}

/// The items of a row, each decoded by `item`.
pub(super) fn batch<T>(
    payload: &[u8],
    item: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut reader = Reader::new(payload);
    reader.version()?;
    let declared = reader.u32("truncated command count")?;
    let mut commands = Vec::with_capacity(
        (declared as usize)
            .min(payload.len() / SMALLEST_COMMAND)
            .min(RESERVE),
    );
    for _ in 0..declared {
        commands.push(item(&mut reader)?);
    }
    reader.end()?;
    Ok(commands)
}

/// Decodes a single command, as written by [`encode_command`](super::encode_command).
pub fn decode_command(payload: &[u8]) -> Result<Command, DecodeError> {
    let mut reader = Reader::new(payload);
    reader.version()?;
    let command = body(&mut reader)?;
    reader.end()?;
    Ok(command)
}

pub(super) fn node(reader: &mut Reader<'_>) -> Result<NodeId, DecodeError> {
    reader.i32("truncated node id").map(NodeId)
}

pub(super) fn node_epoch(reader: &mut Reader<'_>) -> Result<i64, DecodeError> {
    reader.i64("truncated node epoch")
}

pub(super) fn stream(reader: &mut Reader<'_>) -> Result<StreamId, DecodeError> {
    reader.u64("truncated stream id").map(StreamId)
}

fn epoch(reader: &mut Reader<'_>) -> Result<i64, DecodeError> {
    reader.i64("truncated stream epoch")
}

fn object(reader: &mut Reader<'_>) -> Result<ObjectId, DecodeError> {
    reader.u64("truncated object id").map(ObjectId)
}

fn objects(reader: &mut Reader<'_>) -> Result<Vec<ObjectId>, DecodeError> {
    list(
        reader,
        8,
        "more object ids declared than the payload contains",
        object,
    )
}

fn now_ms(reader: &mut Reader<'_>) -> Result<i64, DecodeError> {
    reader.i64("truncated time")
}

fn size(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    reader.u64("truncated object size")
}

fn offset(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    reader.u64("truncated offset")
}

fn attributes(reader: &mut Reader<'_>) -> Result<u32, DecodeError> {
    reader.u32("truncated attributes")
}

pub(super) fn count(reader: &mut Reader<'_>) -> Result<u32, DecodeError> {
    reader.u32("truncated count")
}

pub(super) fn key(reader: &mut Reader<'_>) -> Result<String, DecodeError> {
    reader.text("truncated or non-UTF-8 key").map(str::to_owned)
}

pub(super) fn value(reader: &mut Reader<'_>) -> Result<Vec<u8>, DecodeError> {
    reader.blob("truncated value").map(<[u8]>::to_vec)
}

fn list<T>(
    reader: &mut Reader<'_>,
    element: usize,
    what: &'static str,
    mut read: impl FnMut(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let declared = reader.u32("truncated list length")?;
    let count = reader.count(u64::from(declared), element, what)?;
    let mut items = Vec::with_capacity(count);
    for _ in 0..count {
        items.push(read(reader)?);
    }
    Ok(items)
}

fn operation(reader: &mut Reader<'_>) -> Result<Operation, DecodeError> {
    let at = reader.position();
    let code = reader.u8("truncated operation")?;
    Operation::from_code(code).ok_or(DecodeError::Corrupt {
        at,
        what: "unknown operation",
    })
}

fn body(reader: &mut Reader<'_>) -> Result<Command, DecodeError> {
    fields(reader.u8("truncated command type")?, reader)
}

/// The command of this type, from the bytes after the type and the sender.
#[inline]
pub(super) fn fields(code: u8, reader: &mut Reader<'_>) -> Result<Command, DecodeError> {
    Ok(match code {
        1 => Command::CreateStream {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
        },
        2 => Command::OpenStream {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            stream: stream(reader)?,
            epoch: epoch(reader)?,
        },
        3 => Command::TrimStream {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            stream: stream(reader)?,
            epoch: epoch(reader)?,
            new_start_offset: offset(reader)?,
        },
        4 => Command::CloseStream {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            stream: stream(reader)?,
            epoch: epoch(reader)?,
        },
        5 => Command::DeleteStream {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            stream: stream(reader)?,
            epoch: epoch(reader)?,
        },
        6 => Command::PrepareObject {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            count: count(reader)?,
            ttl_ms: reader.i64("truncated time to live")?,
            now_ms: now_ms(reader)?,
        },
        7 => Command::CommitStreamSetObject {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            now_ms: now_ms(reader)?,
            request: commit(reader)?,
        },
        8 => Command::CompactStreamObject {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            now_ms: now_ms(reader)?,
            request: compact(reader)?,
        },
        9 => Command::ExpirePreparedObjects {
            now_ms: now_ms(reader)?,
        },
        10 => Command::RegisterNode {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            http_address: reader.text("truncated or non-UTF-8 address")?.to_owned(),
            slots: reader.u32("truncated slots")?,
        },
        11 => Command::CleanDestroyedObjects {
            objects: objects(reader)?,
        },
        12 => Command::PutKv {
            key: key(reader)?,
            value: value(reader)?,
        },
        13 => Command::PutKvIfAbsent {
            key: key(reader)?,
            value: value(reader)?,
        },
        14 => Command::DeleteKv { key: key(reader)? },
        15 => Command::TransferStream {
            stream: stream(reader)?,
            from: node(reader)?,
            to: node(reader)?,
        },
        16 => Command::CompleteTransfer {
            stream: stream(reader)?,
            epoch: epoch(reader)?,
        },
        17 => Command::CreateStreams {
            node: node(reader)?,
            node_epoch: node_epoch(reader)?,
            count: count(reader)?,
        },
        18 => Command::PlaceStream {
            stream: stream(reader)?,
        },
        other => return Err(DecodeError::UnknownCommand(other)),
    })
}

fn commit(reader: &mut Reader<'_>) -> Result<CommitRequest, DecodeError> {
    Ok(CommitRequest {
        object: object(reader)?,
        object_size: size(reader)?,
        attributes: attributes(reader)?,
        ranges: list(
            reader,
            40,
            "more stream ranges declared than the payload contains",
            |reader| {
                Ok(CommitRange {
                    stream: stream(reader)?,
                    epoch: reader.u64("truncated stream epoch")?,
                    start_offset: offset(reader)?,
                    end_offset: offset(reader)?,
                    size: size(reader)?,
                })
            },
        )?,
        stream_objects: list(
            reader,
            44,
            "more stream objects declared than the payload contains",
            |reader| {
                Ok(CommitStreamObject {
                    object: object(reader)?,
                    object_size: size(reader)?,
                    stream: stream(reader)?,
                    start_offset: offset(reader)?,
                    end_offset: offset(reader)?,
                    attributes: attributes(reader)?,
                })
            },
        )?,
        compacted: objects(reader)?,
    })
}

fn compact(reader: &mut Reader<'_>) -> Result<CompactRequest, DecodeError> {
    Ok(CompactRequest {
        object: object(reader)?,
        object_size: size(reader)?,
        stream: stream(reader)?,
        stream_epoch: reader.u64("truncated stream epoch")?,
        start_offset: offset(reader)?,
        end_offset: offset(reader)?,
        attributes: attributes(reader)?,
        sources: objects(reader)?,
        operations: list(
            reader,
            1,
            "more operations declared than the payload contains",
            operation,
        )?,
    })
}

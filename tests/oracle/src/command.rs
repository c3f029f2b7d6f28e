//! Log commands and their decoder. Names follow the PicoMQ captures.
#![allow(missing_docs, reason = "fields are named as in the captures")]

use serde::{Deserialize, Deserializer};

use crate::bytes::{Bytes, Undecodable};

/// How the cleaner must treat a marked object's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Operation {
    Delete = 0,
    KeepData = 1,
    DeepDelete = 2,
}

/// The range of one stream within a stream-set object.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct StreamRange {
    pub stream_id: u64,
    pub epoch: u64,
    pub start_offset: u64,
    pub end_offset: u64,
    pub size: u64,
}

/// A stream object added by a commit.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct NewStreamObject {
    pub object_id: u64,
    pub object_size: u64,
    pub stream_id: u64,
    pub start_offset: u64,
    pub end_offset: u64,
    pub attributes: u32,
}

/// A command in the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "name")]
pub enum Command {
    CreateStream {
        node_id: i32,
        node_epoch: i64,
    },
    OpenStream {
        node_id: i32,
        node_epoch: i64,
        stream_id: u64,
        epoch: i64,
    },
    TrimStream {
        node_id: i32,
        node_epoch: i64,
        stream_id: u64,
        epoch: i64,
        new_start_offset: u64,
    },
    CloseStream {
        node_id: i32,
        node_epoch: i64,
        stream_id: u64,
        epoch: i64,
    },
    DeleteStream {
        node_id: i32,
        node_epoch: i64,
        stream_id: u64,
        epoch: i64,
    },
    PrepareObject {
        node_id: i32,
        node_epoch: i64,
        count: u32,
        ttl_ms: i64,
        now_ms: i64,
    },
    CommitStreamSetObject {
        node_id: i32,
        node_epoch: i64,
        now_ms: i64,
        object_id: u64,
        object_size: u64,
        attributes: u32,
        stream_ranges: Vec<StreamRange>,
        stream_objects: Vec<NewStreamObject>,
        compacted_object_ids: Vec<u64>,
    },
    CompactStreamObject {
        node_id: i32,
        node_epoch: i64,
        now_ms: i64,
        object_id: u64,
        object_size: u64,
        stream_id: u64,
        stream_epoch: u64,
        start_offset: u64,
        end_offset: u64,
        attributes: u32,
        source_object_ids: Vec<u64>,
        operations: Vec<Operation>,
    },
    ExpirePreparedObjects {
        now_ms: i64,
    },
    RegisterNode {
        node_id: i32,
        node_epoch: i64,
        http_address: String,
        slots: u32,
    },
    CleanDestroyedObjects {
        object_ids: Vec<u64>,
    },
    PutKv {
        key: String,
        #[serde(rename = "value_hex", deserialize_with = "from_hex")]
        value: Vec<u8>,
    },
    PutKvIfAbsent {
        key: String,
        #[serde(rename = "value_hex", deserialize_with = "from_hex")]
        value: Vec<u8>,
    },
    DeleteKv {
        key: String,
    },
    TransferStream {
        stream_id: u64,
        from_node: i32,
        to_node: i32,
    },
    CompleteTransfer {
        stream_id: u64,
        epoch: i64,
    },
    CreateStreams {
        node_id: i32,
        node_epoch: i64,
        count: u32,
    },
    PlaceStream {
        stream_id: u64,
    },
}

fn from_hex<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    hex::decode(String::deserialize(from)?).map_err(serde::de::Error::custom)
}

/// Decodes the commands of a log row.
pub fn decode_row(payload: &[u8]) -> Result<Vec<Command>, Undecodable> {
    let mut bytes = Bytes::after_version(payload)?;
    let commands = bytes.short_list(|b| command(b.u8()?, b))?;
    bytes.end()?;
    Ok(commands)
}

pub(crate) fn operation(b: &mut Bytes<'_>) -> Result<Operation, Undecodable> {
    match b.u8()? {
        0 => Ok(Operation::Delete),
        1 => Ok(Operation::KeepData),
        2 => Ok(Operation::DeepDelete),
        _ => Err(Undecodable::Corrupt("no such operation")),
    }
}

// Fields are read in the order in which they are written here.
pub(crate) fn command(code: u8, b: &mut Bytes<'_>) -> Result<Command, Undecodable> {
    Ok(match code {
        1 => Command::CreateStream {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
        },
        2 => Command::OpenStream {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            stream_id: b.u64()?,
            epoch: b.i64()?,
        },
        3 => Command::TrimStream {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            stream_id: b.u64()?,
            epoch: b.i64()?,
            new_start_offset: b.u64()?,
        },
        4 => Command::CloseStream {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            stream_id: b.u64()?,
            epoch: b.i64()?,
        },
        5 => Command::DeleteStream {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            stream_id: b.u64()?,
            epoch: b.i64()?,
        },
        6 => Command::PrepareObject {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            count: b.u32()?,
            ttl_ms: b.i64()?,
            now_ms: b.i64()?,
        },
        7 => Command::CommitStreamSetObject {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            now_ms: b.i64()?,
            object_id: b.u64()?,
            object_size: b.u64()?,
            attributes: b.u32()?,
            stream_ranges: b.short_list(stream_range)?,
            stream_objects: b.short_list(new_stream_object)?,
            compacted_object_ids: b.short_list(Bytes::u64)?,
        },
        8 => Command::CompactStreamObject {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            now_ms: b.i64()?,
            object_id: b.u64()?,
            object_size: b.u64()?,
            stream_id: b.u64()?,
            stream_epoch: b.u64()?,
            start_offset: b.u64()?,
            end_offset: b.u64()?,
            attributes: b.u32()?,
            source_object_ids: b.short_list(Bytes::u64)?,
            operations: b.short_list(operation)?,
        },
        9 => Command::ExpirePreparedObjects { now_ms: b.i64()? },
        10 => Command::RegisterNode {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            http_address: b.text()?,
            slots: b.u32()?,
        },
        11 => Command::CleanDestroyedObjects {
            object_ids: b.short_list(Bytes::u64)?,
        },
        12 => Command::PutKv {
            key: b.text()?,
            value: b.blob()?,
        },
        13 => Command::PutKvIfAbsent {
            key: b.text()?,
            value: b.blob()?,
        },
        14 => Command::DeleteKv { key: b.text()? },
        15 => Command::TransferStream {
            stream_id: b.u64()?,
            from_node: b.i32()?,
            to_node: b.i32()?,
        },
        16 => Command::CompleteTransfer {
            stream_id: b.u64()?,
            epoch: b.i64()?,
        },
        17 => Command::CreateStreams {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            count: b.u32()?,
        },
        18 => Command::PlaceStream {
            stream_id: b.u64()?,
        },
        other => return Err(Undecodable::UnknownCommand(other)),
    })
}

fn stream_range(b: &mut Bytes<'_>) -> Result<StreamRange, Undecodable> {
    Ok(StreamRange {
        stream_id: b.u64()?,
        epoch: b.u64()?,
        start_offset: b.u64()?,
        end_offset: b.u64()?,
        size: b.u64()?,
    })
}

fn new_stream_object(b: &mut Bytes<'_>) -> Result<NewStreamObject, Undecodable> {
    Ok(NewStreamObject {
        object_id: b.u64()?,
        object_size: b.u64()?,
        stream_id: b.u64()?,
        start_offset: b.u64()?,
        end_offset: b.u64()?,
        attributes: b.u32()?,
    })
}

//! The rows of PicoMQ's later formats: senders, and the commands that they add.
#![allow(missing_docs, reason = "fields are named as in the captures")]

use std::collections::BTreeMap;

use crate::Command;
use crate::bytes::{Bytes, Undecodable};
use crate::command::command;

/// A version of the format, oldest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dialect {
    #[default]
    Base,
    Kafka,
    Proposer,
    Retention,
}

/// A command of any dialect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The sender's id and epoch, unless the action has fields for them.
    pub sender: Option<(i32, i64)>,
    pub action: Action,
}

/// What an [`Entry`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Common(Command),
    RegisterNode {
        node_id: i32,
        node_epoch: i64,
        http_address: String,
        slots: u32,
        protocols: BTreeMap<String, String>,
        wal: String,
    },
    PlaceStream {
        stream_id: u64,
        target: Option<i32>,
    },
    DeleteKvIfMatches {
        key: String,
        expected: Vec<u8>,
    },
    AllocateProducerIds {
        count: u32,
    },
    PutKvIfMatches {
        key: String,
        expected: Vec<u8>,
        value: Vec<u8>,
    },
    Heartbeat,
    FenceNode {
        target: i32,
        target_epoch: i64,
        heartbeats: u64,
    },
    SetNodeSlots {
        target: i32,
        slots: u32,
    },
}

/// Decodes a log row of this dialect.
pub fn decode_entries(dialect: Dialect, payload: &[u8]) -> Result<Vec<Entry>, Undecodable> {
    let mut bytes = Bytes::after_version(payload)?;
    let entries = bytes.short_list(|b| entry(dialect, b))?;
    bytes.end()?;
    Ok(entries)
}

// Fields are read in the order in which they are written here.
fn entry(dialect: Dialect, b: &mut Bytes<'_>) -> Result<Entry, Undecodable> {
    let (code, proposer) = (b.u8()?, dialect >= Dialect::Proposer);
    let highest = match dialect {
        Dialect::Base => 18,
        Dialect::Kafka => 20,
        Dialect::Proposer | Dialect::Retention => 24,
    };
    if code == 0 || code > highest {
        return Err(Undecodable::UnknownCommand(code));
    }
    let has_sender = code == 20 || (proposer && !matches!(code, 1..=8 | 10 | 17));
    let sender = if has_sender {
        Some((b.i32()?, b.i64()?))
    } else {
        None
    };
    let action = match code {
        10 if dialect >= Dialect::Kafka => Action::RegisterNode {
            node_id: b.i32()?,
            node_epoch: b.i64()?,
            http_address: b.text()?,
            slots: b.u32()?,
            protocols: BTreeMap::from_iter(b.short_list(|b| Ok((b.text()?, b.text()?)))?),
            wal: if proposer { b.text()? } else { String::new() },
        },
        18 if proposer => Action::PlaceStream {
            stream_id: b.u64()?,
            target: (b.u8()? != 0).then(|| b.i32()).transpose()?,
        },
        19 => Action::DeleteKvIfMatches {
            key: b.text()?,
            expected: b.blob()?,
        },
        20 => Action::AllocateProducerIds { count: b.u32()? },
        21 => Action::PutKvIfMatches {
            key: b.text()?,
            expected: b.blob()?,
            value: b.blob()?,
        },
        22 => Action::Heartbeat,
        23 => Action::FenceNode {
            target: b.i32()?,
            target_epoch: b.i64()?,
            heartbeats: b.u64()?,
        },
        24 => Action::SetNodeSlots {
            target: b.i32()?,
            slots: b.u32()?,
        },
        _ => Action::Common(command(code, b)?),
    };
    Ok(Entry { sender, action })
}

//! Rows in any dialect: what later layouts add around the common commands.

use std::collections::BTreeMap;

use super::decode::{self, batch, count, key, node, node_epoch, stream, value};
use super::encode::{self, put_node, put_u32, put_u64};
use super::{DecodeError, EncodeError, Reader, VERSION, put_blob, put_len};
use crate::{Action, Command, Dialect, Entry, Registration, Sender};

/// A row layout, oldest first. `Swap`, `Fence` and `Epochs` are development steps of
/// PicoMQ: they are decoded only to name them when they are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Layout {
    Base,
    Auth,
    Kafka,
    Swap,
    Fence,
    Epochs,
    Proposer,
}

impl Layout {
    pub(crate) fn of(dialect: Dialect) -> Self {
        match dialect {
            Dialect::Base => Self::Base,
            Dialect::Auth => Self::Auth,
            Dialect::Kafka => Self::Kafka,
            Dialect::Proposer | Dialect::Retention => Self::Proposer,
        }
    }

    /// Whether every row of `other` has the same meaning in this layout.
    pub(crate) fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Auth, Self::Base)
    }

    fn has_type(self, code: u8) -> bool {
        let last = match self {
            Self::Base => 18,
            Self::Auth => 19,
            Self::Kafka => 20,
            Self::Swap => 21,
            Self::Fence | Self::Epochs => 23,
            Self::Proposer => 24,
        };
        (1..=last).contains(&code)
    }

    /// Whether [`Entry::sender`] follows this type byte.
    fn has_sender(self, code: u8) -> bool {
        matches!(code, 20 | 22) || (self >= Self::Proposer && !names_sender(code))
    }

    pub(crate) fn decode(self, payload: &[u8]) -> Result<Vec<Entry>, DecodeError> {
        batch(payload, |reader| entry(self, reader))
    }
}

/// Whether the fields of this command type name a node in every dialect.
pub(crate) const fn names_sender(code: u8) -> bool {
    matches!(code, 1..=8 | 10 | 17)
}

/// Decodes a log row of the dialect.
pub fn decode_row(dialect: Dialect, payload: &[u8]) -> Result<Vec<Entry>, DecodeError> {
    Layout::of(dialect).decode(payload)
}

/// Encodes a log row of the dialect.
///
/// # Errors
/// The dialect lacks one of the commands, or requires a sender that is missing.
pub fn encode_row(dialect: Dialect, entries: &[Entry]) -> Result<Vec<u8>, EncodeError> {
    let layout = Layout::of(dialect);
    let mut out = Vec::with_capacity(5 + entries.len() * 48);
    out.push(VERSION);
    put_len(&mut out, entries.len());
    for Entry { sender, action } in entries {
        let code = code(action);
        let targeted = matches!(action, Action::PlaceStreamOn { .. });
        if !layout.has_type(code) || (targeted && layout < Layout::Epochs) {
            return Err(EncodeError::Unsupported { dialect, code });
        }
        out.push(code);
        if layout.has_sender(code) {
            let sender = sender.ok_or(EncodeError::NoSender { dialect, code })?;
            put_node(&mut out, sender.node, sender.epoch);
        }
        put_fields(&mut out, layout, action);
    }
    Ok(out)
}

fn sender(reader: &mut Reader<'_>) -> Result<Sender, DecodeError> {
    Ok(Sender {
        node: node(reader)?,
        epoch: node_epoch(reader)?,
    })
}

#[inline]
fn entry(layout: Layout, reader: &mut Reader<'_>) -> Result<Entry, DecodeError> {
    let code = reader.u8("truncated command type")?;
    if !layout.has_type(code) {
        return Err(DecodeError::UnknownCommand(code));
    }
    let sent_by = layout
        .has_sender(code)
        .then(|| sender(reader))
        .transpose()?;
    let action = match code {
        10 if layout >= Layout::Kafka => Action::RegisterNode(Box::new(Registration {
            identity: sender(reader)?,
            http_address: reader.text("truncated or non-UTF-8 address")?.to_owned(),
            slots: count(reader)?,
            protocol_addresses: reader.text_map()?,
            wal: if layout >= Layout::Fence {
                reader
                    .text("truncated or non-UTF-8 WAL location")?
                    .to_owned()
            } else {
                String::new()
            },
        })),
        18 if layout >= Layout::Epochs => {
            let stream = stream(reader)?;
            match reader.u8("truncated target flag")? {
                0 => Action::Common(Command::PlaceStream { stream }),
                _ => Action::PlaceStreamOn {
                    stream,
                    target: node(reader)?,
                },
            }
        }
        19 => Action::DeleteKvIfMatches {
            key: key(reader)?,
            expected: value(reader)?,
        },
        20 => Action::AllocateProducerIds {
            count: count(reader)?,
        },
        21 => Action::PutKvIfMatches {
            key: key(reader)?,
            expected: value(reader)?,
            value: value(reader)?,
        },
        22 => Action::Heartbeat,
        23 => Action::FenceNode {
            target: sender(reader)?,
            heartbeats: if layout >= Layout::Proposer {
                reader.u64("truncated heartbeat count")?
            } else {
                0
            },
        },
        24 => Action::SetNodeSlots {
            target: node(reader)?,
            slots: count(reader)?,
        },
        _ => Action::Common(decode::fields(code, reader)?),
    };
    Ok(Entry {
        sender: sent_by,
        action,
    })
}

fn code(action: &Action) -> u8 {
    match action {
        Action::Common(command) => command.code(),
        Action::RegisterNode(_) => 10,
        Action::PlaceStreamOn { .. } => 18,
        Action::DeleteKvIfMatches { .. } => 19,
        Action::AllocateProducerIds { .. } => 20,
        Action::PutKvIfMatches { .. } => 21,
        Action::Heartbeat => 22,
        Action::FenceNode { .. } => 23,
        Action::SetNodeSlots { .. } => 24,
    }
}

fn put_fields(out: &mut Vec<u8>, layout: Layout, action: &Action) {
    match action {
        Action::Common(command) => {
            encode::fields(out, command);
            match command {
                Command::RegisterNode { .. } => put_locations(out, layout, &BTreeMap::new(), ""),
                Command::PlaceStream { .. } if layout >= Layout::Epochs => out.push(0),
                _ => {}
            }
        }
        Action::RegisterNode(node) => {
            put_node(out, node.identity.node, node.identity.epoch);
            put_blob(out, node.http_address.as_bytes());
            put_u32(out, node.slots);
            put_locations(out, layout, &node.protocol_addresses, &node.wal);
        }
        Action::PlaceStreamOn { stream, target } => {
            put_u64(out, stream.0);
            out.push(1);
            out.extend_from_slice(&target.0.to_le_bytes());
        }
        Action::DeleteKvIfMatches { key, expected } => {
            put_blob(out, key.as_bytes());
            put_blob(out, expected);
        }
        Action::AllocateProducerIds { count } => put_u32(out, *count),
        Action::PutKvIfMatches {
            key,
            expected,
            value,
        } => {
            put_blob(out, key.as_bytes());
            put_blob(out, expected);
            put_blob(out, value);
        }
        Action::Heartbeat => {}
        Action::FenceNode { target, heartbeats } => {
            put_node(out, target.node, target.epoch);
            put_u64(out, *heartbeats);
        }
        Action::SetNodeSlots { target, slots } => {
            out.extend_from_slice(&target.0.to_le_bytes());
            put_u32(out, *slots);
        }
    }
}

/// Appends a node's protocol addresses and WAL location, if the layout has them.
pub(crate) fn put_locations(
    out: &mut Vec<u8>,
    layout: Layout,
    addresses: &BTreeMap<String, String>,
    wal: &str,
) {
    if layout >= Layout::Kafka {
        put_len(out, addresses.len());
        for (protocol, address) in addresses {
            put_blob(out, protocol.as_bytes());
            put_blob(out, address.as_bytes());
        }
    }
    if layout >= Layout::Fence {
        put_blob(out, wal.as_bytes());
    }
}

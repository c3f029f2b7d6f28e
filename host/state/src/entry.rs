//! Log entries: the commands of every dialect, with their sender.

use std::collections::BTreeMap;

use crate::{Command, NodeId, StreamId};

/// The node in whose name a command is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The node.
    pub node: NodeId,
    /// Its registered epoch.
    pub epoch: i64,
}

/// One command of a log row, in any dialect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The sender, if the dialect requires one and the action has no field for it.
    pub sender: Option<Sender>,
    /// What is requested.
    pub action: Action,
}

/// What an [`Entry`] requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A command that every dialect has.
    Common(Command),
    /// Type 10 from `kafka` on.
    RegisterNode(Box<Registration>),
    /// Type 18 with a target node.
    PlaceStreamOn {
        /// The stream.
        stream: StreamId,
        /// The only node that may take it.
        target: NodeId,
    },
    /// Type 19: removes a key that has the expected value.
    DeleteKvIfMatches {
        /// The key.
        key: String,
        /// The value it must have.
        expected: Vec<u8>,
    },
    /// Type 20: allocates up to 4096 consecutive producer ids. Always has a sender.
    AllocateProducerIds {
        /// How many ids.
        count: u32,
    },
    /// Type 21: replaces the value of a key that has the expected one.
    PutKvIfMatches {
        /// The key.
        key: String,
        /// The value it must have.
        expected: Vec<u8>,
        /// Its new value.
        value: Vec<u8>,
    },
    /// Type 22: the sender is alive.
    Heartbeat,
    /// Type 23: declares a node dead.
    FenceNode {
        /// The node and the epoch it must be at.
        target: Sender,
        /// The heartbeat count it must have, unless it fences itself.
        heartbeats: u64,
    },
    /// Type 24: changes a node's share of placed streams.
    SetNodeSlots {
        /// The node.
        target: NodeId,
        /// Its new share.
        slots: u32,
    },
}

/// A node's registration. An empty address, map or WAL keeps the stored one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The node and the epoch it asks for.
    pub identity: Sender,
    /// Where it serves HTTP.
    pub http_address: String,
    /// Its share of placed streams.
    pub slots: u32,
    /// Where it serves other protocols, by protocol name.
    pub protocol_addresses: BTreeMap<String, String>,
    /// The location of its write-ahead log; from `proposer` on.
    pub wal: String,
}

impl Registration {
    /// A registration without protocol addresses or a WAL.
    pub fn new(identity: Sender, http_address: &str, slots: u32) -> Self {
        Self {
            identity,
            http_address: http_address.to_owned(),
            slots,
            protocol_addresses: BTreeMap::new(),
            wal: String::new(),
        }
    }
}

impl Entry {
    /// The entry for a command. `sender` is used only if the command names none itself.
    pub fn new(command: Command, sender: Option<Sender>) -> Self {
        Self {
            sender: if command.names_sender() { None } else { sender },
            action: Action::Common(command),
        }
    }

    /// The closest [`Command`], without the fields that later dialects added.
    /// `None` for actions that have no counterpart.
    pub fn into_command(self) -> Option<Command> {
        Some(match self.action {
            Action::Common(command) => command,
            Action::RegisterNode(registration) => Command::RegisterNode {
                node: registration.identity.node,
                node_epoch: registration.identity.epoch,
                http_address: registration.http_address,
                slots: registration.slots,
            },
            Action::PlaceStreamOn { stream, .. } => Command::PlaceStream { stream },
            Action::DeleteKvIfMatches { key, .. } => Command::DeleteKv { key },
            Action::PutKvIfMatches { key, value, .. } => Command::PutKv { key, value },
            Action::AllocateProducerIds { .. }
            | Action::Heartbeat
            | Action::FenceNode { .. }
            | Action::SetNodeSlots { .. } => return None,
        })
    }
}

//! The model of PicoMQ: the commands and the stored bytes that each of its operations produces.
//!
//! It does no I/O and shares no encoder with the host. `work` applies it over the simulated network,
//! `script::picomq` at once, and `script::disaster` for two nodes with write-ahead logs.

mod objects;
mod uploads;
mod wal;

use aedile_state::{Action, Command, NodeId, Sender, State, Stream, StreamId};

pub use self::objects::{Batch, Content};
pub use self::uploads::Upload;
pub(crate) use self::uploads::{adjacent_objects, readable_ranges};
pub use self::wal::{Wal, Write};

/// One run of a node.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// The node.
    pub node: NodeId,
    /// When it started, in Unix milliseconds.
    pub epoch: i64,
}

impl Process {
    /// The node's last process to have registered.
    pub(crate) fn of(state: &State, node: NodeId) -> Self {
        let epoch = state.node(node).map_or(0, |registered| registered.epoch);
        Self { node, epoch }
    }

    /// Its identity in the log.
    pub fn sender(self) -> Sender {
        let Self { node, epoch } = self;
        Sender { node, epoch }
    }

    pub(crate) fn register(self) -> Command {
        Command::RegisterNode {
            node: self.node,
            node_epoch: self.epoch,
            http_address: String::new(),
            slots: 1,
        }
    }

    /// What another node appends when this process has been silent for too long.
    pub fn fenced(self) -> Action {
        Action::FenceNode {
            target: self.sender(),
            heartbeats: 0,
        }
    }

    /// Creates a stream.
    pub fn create(self) -> Command {
        Command::CreateStream {
            node: self.node,
            node_epoch: self.epoch,
        }
    }

    /// Opens a stream in a stream epoch.
    pub fn open(self, stream: StreamId, epoch: i64) -> Command {
        Command::OpenStream {
            node: self.node,
            node_epoch: self.epoch,
            stream,
            epoch,
        }
    }

    pub(crate) fn trim(self, stream: &Stream, new_start_offset: u64) -> Command {
        Command::TrimStream {
            node: self.node,
            node_epoch: self.epoch,
            stream: stream.id,
            epoch: stream.epoch,
            new_start_offset,
        }
    }

    /// Closes a stream.
    pub fn close(self, stream: &Stream) -> Command {
        Command::CloseStream {
            node: self.node,
            node_epoch: self.epoch,
            stream: stream.id,
            epoch: stream.epoch,
        }
    }

    /// Deletes a closed stream.
    pub(crate) fn delete(self, stream: &Stream) -> Command {
        Command::DeleteStream {
            node: self.node,
            node_epoch: self.epoch,
            stream: stream.id,
            epoch: stream.epoch,
        }
    }

    /// Reserves object ids.
    pub fn prepare(self, count: usize, ttl_ms: i64, now_ms: i64) -> Command {
        Command::PrepareObject {
            node: self.node,
            node_epoch: self.epoch,
            count: count as u32,
            ttl_ms,
            now_ms,
        }
    }
}

//! The results of applying commands.

use crate::{NodeId, Stream, StreamId};

/// The result of applying one command.
pub type Outcome = Result<Applied, Rejection>;

/// A command that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The command's return value.
    pub value: Value,
    /// Whether the command changed the state.
    pub changes: Changes,
}

/// The return value of an accepted command, identical to PicoMQ's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// No value.
    Unit,
    /// A stream, object or node id. A negative node id is sign-extended.
    Id(u64),
    /// The number of reservations that expired.
    Count(u64),
    /// The opened stream; a negative epoch shows as 0.
    Stream(Stream),
    /// A key's value, or none.
    Bytes(Option<Vec<u8>>),
}

/// Whether an accepted command changed the state. This identifies duplicates, which change
/// nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changes {
    /// The state is unchanged.
    None,
    /// The command took full effect.
    All,
    /// A clean command found some, but not all, of its objects in the destroyed queue.
    /// Contains one flag per object, in command order.
    Items(Box<[bool]>),
}

/// The reason a command was rejected. The state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// Code 1: no such stream.
    #[error("stream {stream} does not exist")]
    StreamNotExist {
        /// The stream.
        stream: StreamId,
    },
    /// Code 2: the stream must be closed first.
    #[error("stream {stream} is not closed")]
    StreamNotClosed {
        /// The stream.
        stream: StreamId,
    },
    /// Code 3: the stream was opened at this epoch or a later one.
    #[error("stream {stream} is fenced: opened at epoch {epoch} or later")]
    StreamFenced {
        /// The stream.
        stream: StreamId,
        /// The epoch that caused the rejection.
        epoch: i64,
    },
    /// Code 4: the epoch given is not the stream's.
    #[error("stream {stream} is not at epoch {epoch}")]
    ExpiredEpoch {
        /// The stream.
        stream: StreamId,
        /// The epoch that caused the rejection.
        epoch: i64,
    },
    /// Code 5: the node is not registered at the epoch given.
    #[error("node {node} is not registered at this epoch")]
    NodeEpochMismatch {
        /// The node; −1 when a placement found none.
        node: NodeId,
    },
    /// Code 6: already done.
    #[error("already done")]
    Redundant,
    /// Code 99: the request is inconsistent with the state.
    #[error("{what}")]
    Unexpected {
        /// A description of the inconsistency.
        what: &'static str,
    },
    /// Code 7: no live node with slots can take the stream.
    #[error("no live node can take the stream")]
    NoLiveNode,
}

impl Rejection {
    /// PicoMQ's stable error code.
    pub const fn code(&self) -> u32 {
        match self {
            Self::StreamNotExist { .. } => 1,
            Self::StreamNotClosed { .. } => 2,
            Self::StreamFenced { .. } => 3,
            Self::ExpiredEpoch { .. } => 4,
            Self::NodeEpochMismatch { .. } => 5,
            Self::Redundant => 6,
            Self::NoLiveNode => 7,
            Self::Unexpected { .. } => 99,
        }
    }
}

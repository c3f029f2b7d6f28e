//! Command results, named as in the PicoMQ captures.
#![allow(missing_docs, reason = "fields are named as in the captures")]

use serde::{Deserialize, Deserializer};

/// The result of applying one command.
pub type Outcome = Result<Answer, Rejection>;

/// The value returned by an accepted command.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "ok")]
pub enum Answer {
    Unit,
    Id {
        v: u64,
    },
    Count {
        v: u64,
    },
    Stream {
        stream_id: u64,
        epoch: i64,
        start_offset: u64,
        end_offset: u64,
        state: StreamState,
        node_id: i32,
    },
    Value {
        #[serde(deserialize_with = "hex_or_none")]
        hex: Option<Vec<u8>>,
    },
}

/// Whether a node has a stream open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum StreamState {
    Closed,
    Opened,
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "err")]
pub enum Rejection {
    StreamNotExist { stream_id: u64 },
    StreamNotClosed { stream_id: u64 },
    StreamFenced { stream_id: u64, epoch: i64 },
    ExpiredEpoch { stream_id: u64, epoch: i64 },
    NodeEpochMismatch { node_id: i32 },
    Redundant,
    NoLiveNode,
    Unexpected,
}

impl Rejection {
    /// Returns PicoMQ's numeric error code.
    pub fn code(&self) -> u32 {
        match self {
            Self::StreamNotExist { .. } => 1,
            Self::StreamNotClosed { .. } => 2,
            Self::StreamFenced { .. } => 3,
            Self::ExpiredEpoch { .. } => 4,
            Self::NodeEpochMismatch { .. } => 5,
            Self::Redundant => 6,
            Self::NoLiveNode => 7,
            Self::Unexpected => 99,
        }
    }
}

fn hex_or_none<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<u8>>, D::Error> {
    let text = Option::<String>::deserialize(from)?;
    text.map(hex::decode)
        .transpose()
        .map_err(serde::de::Error::custom)
}

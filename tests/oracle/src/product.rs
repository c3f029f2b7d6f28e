//! Converts `aedile-state` results to the oracle's types for comparison.

use aedile_state::{Rejection as TheirRejection, StreamState as TheirState, Value};

use crate::answer::StreamState;
use crate::{Answer, Outcome, Rejection};

/// Converts a result to the oracle's type. Drops the details that only `aedile-state`
/// reports: whether the state changed, and the message text.
pub fn answer(theirs: &aedile_state::Outcome) -> Outcome {
    let applied = theirs.as_ref().map_err(rejection)?;
    Ok(match &applied.value {
        Value::Unit => Answer::Unit,
        &Value::Id(v) => Answer::Id { v },
        &Value::Count(v) => Answer::Count { v },
        Value::Stream(stream) => Answer::Stream {
            stream_id: stream.id.0,
            epoch: stream.epoch,
            start_offset: stream.start_offset,
            end_offset: stream.end_offset,
            state: match stream.state {
                TheirState::Closed => StreamState::Closed,
                TheirState::Opened => StreamState::Opened,
            },
            node_id: stream.node.0,
        },
        Value::Bytes(bytes) => Answer::Value { hex: bytes.clone() },
    })
}

fn rejection(theirs: &TheirRejection) -> Rejection {
    match *theirs {
        TheirRejection::StreamNotExist { stream } => Rejection::StreamNotExist {
            stream_id: stream.0,
        },
        TheirRejection::StreamNotClosed { stream } => Rejection::StreamNotClosed {
            stream_id: stream.0,
        },
        TheirRejection::StreamFenced { stream, epoch } => Rejection::StreamFenced {
            stream_id: stream.0,
            epoch,
        },
        TheirRejection::ExpiredEpoch { stream, epoch } => Rejection::ExpiredEpoch {
            stream_id: stream.0,
            epoch,
        },
        TheirRejection::NodeEpochMismatch { node } => {
            Rejection::NodeEpochMismatch { node_id: node.0 }
        }
        TheirRejection::Redundant => Rejection::Redundant,
        TheirRejection::Unexpected { .. } => Rejection::Unexpected,
        TheirRejection::NoLiveNode => panic!("the format knows no such answer: {theirs:?}"),
    }
}

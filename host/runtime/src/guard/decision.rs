//! Writes an operator's decision to the log.

use aedile_log::Log;
use aedile_state::Command;

use super::{Item, item};
use crate::model::error::RuntimeError;

/// Append `command`, and fail unless it is known to have taken effect.
pub(super) async fn record_decision(log: &Log, command: Command) -> Result<(), RuntimeError> {
    let answers = log.propose(vec![command]).await;
    let reason = match answers.map_err(RuntimeError::Log)?.first().map(item) {
        Some(Item::Applied | Item::Redundant) => return Ok(()),
        Some(Item::Rejected(reason)) => reason,
        Some(Item::Unknown) | None => "the write was not acknowledged; try again".to_owned(),
    };
    Err(RuntimeError::NotRecorded(reason))
}

//! Writes to the log that count only once it has confirmed them.

use aedile_log::{Answer, Log};
use aedile_state::Command;

use crate::model::error::RuntimeError;

/// Whether a command is known to be in the log, and was not rejected.
pub fn is_confirmed(answer: &Answer) -> bool {
    matches!(answer, Answer::Applied(_) | Answer::Redundant(_))
}

/// Appends `commands` in one row, and fails unless all are known to have taken effect. A key that has
/// its value already is no failure.
pub async fn record_decision(log: &Log, commands: Vec<Command>) -> Result<(), RuntimeError> {
    let answers = log.propose(commands).await.map_err(RuntimeError::Log)?;
    let reason = match answers.iter().find(|answer| !is_confirmed(answer)) {
        None => return Ok(()),
        Some(Answer::Rejected(rejection)) => rejection.to_string(),
        Some(_) => "the write was not acknowledged; try again".to_owned(),
    };
    Err(RuntimeError::NotRecorded(reason))
}

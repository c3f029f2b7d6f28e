//! Confirms an operator's key writes.
//!
//! PicoMQ can replace a row with a snapshot before a distant client has read it. The row's
//! results are then unknown, but its effect is in the view.

use aedile_log::{Answer, Log};
use aedile_state::{Command, State};

use crate::ControlError;

/// Appends key writes, and fails unless each is known to have taken effect.
///
/// # Errors
/// A write failed or was not confirmed.
pub async fn write_keys(log: &Log, commands: Vec<Command>) -> Result<(), ControlError> {
    let before = log.view();
    let answers = log.propose(commands.clone()).await?;
    let after = log.view();
    let confirmed = commands
        .iter()
        .zip(answers)
        .all(|(command, answer)| match answer {
            Answer::Applied(_) => true,
            Answer::Redundant(_) => matches!(command, Command::DeleteKv { .. }),
            Answer::Unknown => reflects(&after.state, command) && !reflects(&before.state, command),
            Answer::Rejected(_) | Answer::FencedOut(_) => false,
        });
    confirmed.then_some(()).ok_or(ControlError::Request)
}

/// Whether the key has the value that `command` would give it.
fn reflects(state: &State, command: &Command) -> bool {
    match command {
        Command::PutKv { key, value } | Command::PutKvIfAbsent { key, value } => {
            state.kv_get(key) == Some(value)
        }
        Command::DeleteKv { key } => state.kv_get(key).is_none(),
        _ => false,
    }
}

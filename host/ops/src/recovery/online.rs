//! What the recovery commands that work on a running cluster have in common.

use std::time::Duration;

use aedile_log::{Answer, Log};
use aedile_state::{Command, Value};

use crate::Error;

/// How long the log may take to catch up.
pub(super) const CATCH_UP: Duration = Duration::from_secs(30);
const NAME_BYTES: usize = 249;

/// Appends commands that must all be accepted, and returns their values.
pub(crate) async fn propose(log: &Log, commands: Vec<Command>) -> Result<Vec<Value>, Error> {
    let names: Vec<_> = commands.iter().map(Command::name).collect();
    let answers = log.propose(commands).await?.into_iter().zip(names);
    let values = answers.map(|(answer, name)| match answer {
        Answer::Applied(applied) => Ok(applied.value),
        Answer::Redundant(value) => Ok(value),
        Answer::Rejected(reason) => Err(format!("{name} was rejected: {reason}")),
        _ => Err(format!("the result of {name} is unknown")),
    });
    let values: Result<_, String> = values.collect();
    values
        .map_err(|reason| Error::Precondition(format!("{reason}; repeat the command to continue")))
}

/// Validates a stream's new name, and returns it with a leading slash.
pub(super) fn check_name(name: &str) -> Result<String, String> {
    let bare = name.strip_prefix('/').unwrap_or(name);
    let is_odd = |segment: &str| matches!(segment, "" | "." | "..");
    let is_odd = bare.split('/').any(is_odd)
        || bare.contains(|c: char| c.is_control() || c.is_whitespace() || "?#%".contains(c));
    if is_odd || bare.starts_with(['_', '.']) || bare.len() > NAME_BYTES {
        return Err(format!(
            "`{}` is not a valid name: use a path such as /orders-restored, of at most {NAME_BYTES} bytes",
            name.escape_debug()
        ));
    }
    Ok(format!("/{bare}"))
}

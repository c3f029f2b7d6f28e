//! The latest breakdown, kept in the key-value map so that every node has it.

use aedile_control::RuntimeError;
use aedile_control::keys::confirmed_write::record_decision;
use aedile_log::Log;
use aedile_state::{Command, State};

use super::{LARGEST_STREAMS, Usage};

/// In the control range, which no plugin can write.
const KEY: &str = "aedile/usage";
/// Longer stream names are shortened, because every snapshot contains the record.
const NAME_CHARS: usize = 256;

/// The breakdown that was saved last, if there is one that this version can read.
pub fn latest(state: &State) -> Option<Usage> {
    serde_json::from_slice(state.kv_get(KEY)?).ok()
}

/// Replaces the [`latest`] breakdown, with one log row.
///
/// # Errors
/// The log did not take the record.
pub async fn save(log: &Log, mut usage: Usage) -> Result<(), RuntimeError> {
    let streams = &mut usage.live.streams;
    streams.truncate(LARGEST_STREAMS);
    for name in streams.iter_mut().filter_map(|stream| stream.name.as_mut()) {
        if let Some((end, _)) = name.char_indices().nth(NAME_CHARS) {
            name.replace_range(end.., "…");
        }
    }
    let value =
        serde_json::to_vec(&usage).map_err(|error| RuntimeError::NotRecorded(error.to_string()))?;
    let key = KEY.to_owned();
    record_decision(log, vec![Command::PutKv { key, value }]).await
}

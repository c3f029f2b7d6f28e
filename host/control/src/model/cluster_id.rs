//! The random id of a cluster, which restores keep.

use aedile_clock::SharedClock;
use aedile_log::View;
use aedile_state::{Command, STANDALONE_KEY, State};

use crate::model::entropy::nonce;

/// In the control range, which no plugin can write.
pub const KEY: &str = "aedile/cluster-id";

/// The cluster's id. The mark of a standalone database is one, unless the database had an id before.
pub fn read(state: &State) -> Option<&[u8]> {
    state.kv_get(KEY).or_else(|| state.kv_get(STANDALONE_KEY))
}

/// The command that gives the cluster an id, if it needs one. An empty log gets none: PicoMQ's first
/// row decides its format, and it may have replaced a lost database.
pub fn assign(view: &View, clock: &SharedClock) -> Option<Command> {
    if view.index == 0 || read(&view.state).is_some() {
        return None;
    }
    Some(Command::PutKvIfAbsent {
        key: KEY.to_owned(),
        value: format!("{:016x}", nonce(clock)).into(),
    })
}

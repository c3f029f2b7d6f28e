//! The revisions with which a new standalone cluster disables PicoMQ's default plugins.

use crate::{Action, Record};

/// Their reason. Stored revisions are recognised by this text, so it must not change.
pub const STANDALONE_REASON: &str = "a standalone cluster has no work for it";

/// Whether this is such a revision, and no operator's change precedes it.
pub fn is_standalone_default(number: u64, record: &Record) -> bool {
    number == 1 && record.action == Action::Disable && record.why == STANDALONE_REASON
}

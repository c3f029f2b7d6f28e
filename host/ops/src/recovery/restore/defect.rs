//! The reasons why a node cannot recover all of its write-ahead log.

use std::fmt;
use std::ops::Range;

use aedile_state::StreamId;

/// A fault in a write-ahead log. Its text includes what a restore cannot do for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// The object with this key cannot be decoded, and its node would read it.
    Damaged(String),
    /// An object cannot be decoded, but only a restore would read it.
    DamagedHistory(String),
    /// The object with this key is missing, although its node went on for long after it.
    Deleted(String),
    /// The object with this key is missing, and its upload may never have finished.
    Unfinished(String),
    /// A stream's first logged record does not follow its committed ones.
    MissingStart(StreamId, Range<u64>),
}

impl Defect {
    /// Whether an ordinary crash explains it, with no acknowledged record lost.
    pub(crate) fn may_be_harmless(&self) -> bool {
        matches!(self, Self::Unfinished(_))
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged(key) => write!(
                out,
                "{} is damaged, so its node cannot start or would lose records. Replace it with an intact \
                 copy, or move it out of the store after a restore has copied the remaining records",
                key.escape_debug()
            ),
            Self::DamagedHistory(key) => write!(
                out,
                "the discarded log object {} is damaged, so some of its records cannot be restored",
                key.escape_debug()
            ),
            Self::Deleted(key) => write!(
                out,
                "{} is missing, so its node discards the later records unless a restore has copied them",
                key.escape_debug()
            ),
            Self::Unfinished(key) => write!(
                out,
                "{} is missing, so the rest of that log is ignored. If a crash interrupted its \
                 upload, nothing after it was acknowledged. If you moved it out after a restore, \
                 start PicoMQ. If it was deleted, put it back; without a copy, create it empty, so \
                 that a restore keeps the later records",
                key.escape_debug()
            ),
            Self::MissingStart(stream, Range { start, end }) => write!(
                out,
                "offsets [{start}, {end}) of stream {stream} are neither committed nor in the write-ahead log"
            ),
        }
    }
}

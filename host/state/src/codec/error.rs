//! Codec errors.

use crate::{Dialect, DialectSet};

/// An error decoding a log row or snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// An unknown version byte, written by a newer program.
    #[error("unknown version byte {0} (this program reads version 0)")]
    UnsupportedVersion(u8),
    /// An unknown command type.
    #[error("unknown command type {0}")]
    UnknownCommand(u8),
    /// The payload is truncated, or has trailing bytes, an out-of-range value or invalid
    /// UTF-8.
    #[error("decoding failed at byte {at}: {what}")]
    Corrupt {
        /// Position of the field, in bytes from the payload's start.
        at: usize,
        /// A description of the problem.
        what: &'static str,
    },
    /// The payload is in this unsupported development format of PicoMQ.
    #[error("it is in the intermediate development format {0}")]
    Intermediate(&'static str),
    /// The payload is valid, but not in the dialect that was configured.
    #[error("the dialect is set to {configured}, but the data is in {found}")]
    WrongDialect {
        /// The configured dialect.
        configured: Dialect,
        /// The dialects that fit the data.
        found: DialectSet,
    },
}

/// An error encoding a log row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The dialect does not have the command.
    #[error("dialect {dialect} does not have this command of type {code}")]
    Unsupported {
        /// The dialect.
        dialect: Dialect,
        /// The command type.
        code: u8,
    },
    /// The command needs a sender and has none.
    #[error("dialect {dialect} requires a sender for command type {code}")]
    NoSender {
        /// The dialect.
        dialect: Dialect,
        /// The command type.
        code: u8,
    },
}

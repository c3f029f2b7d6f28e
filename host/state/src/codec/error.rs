//! Why a payload could not be decoded or encoded.

use crate::{Dialect, DialectSet};

/// Why a log row's payload or a snapshot's could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// A version byte that this code does not know: a newer program wrote it.
    #[error("version byte {0} is not known (this program reads version 0)")]
    UnsupportedVersion(u8),
    /// A command type that this code does not know.
    #[error("command type {0} is not known")]
    UnknownCommand(u8),
    /// The bytes are not a payload: truncated, trailing, out of range, or no
    /// UTF-8.
    #[error("decoding fails at byte {at}: {what}")]
    Corrupt {
        /// Position of the field, in bytes from the payload's start.
        at: usize,
        /// What is wrong there.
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

/// Why a row could not be encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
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

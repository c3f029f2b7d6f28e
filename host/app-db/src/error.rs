//! The errors of all databases in one form.

use std::fmt::Display;

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A statement, parameter or key, or the order of the calls, was refused before it was sent.
    InvalidArgument,
    /// The database refused the statement because of its syntax, a name, a type or a value.
    Statement,
    /// The statement violates a constraint.
    Constraint,
    /// The login lacks a privilege, or a safety check refused the call.
    Denied,
    /// The result exceeds the call's budget.
    ResultTooLarge,
    /// A deadlock, a lock timeout or a serialization failure.
    Conflict,
    /// The statement ran out of time.
    Timeout,
    /// The database cannot be reached, or accepts no writes now.
    Unavailable,
    /// The write may have been committed.
    OutcomeUnknown,
}

impl ErrorKind {
    /// Whether the same call may succeed later.
    pub fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::Conflict | Self::Timeout | Self::Unavailable | Self::OutcomeUnknown
        )
    }

    /// Classifies the standard's SQLSTATEs and PostgreSQL's.
    pub(crate) fn of_sqlstate(sqlstate: &str) -> Self {
        match (sqlstate.get(..2).unwrap_or_default(), sqlstate) {
            // Also sent for the wrong number of parameters.
            (_, "08P01") => Self::Statement,
            (_, "57014") => Self::Timeout,
            (_, "42501") => Self::Denied,
            (_, "40003") => Self::OutcomeUnknown,
            ("23", _) => Self::Constraint,
            ("40", _) | (_, "55P03" | "55006") => Self::Conflict,
            ("08" | "53" | "57" | "58", _) | (_, READ_ONLY) => Self::Unavailable,
            _ => Self::Statement,
        }
    }
}

/// The SQLSTATE of a write in a read-only transaction, or on a standby.
pub(crate) const READ_ONLY: &str = "25006";

/// That of a statement which a transaction refuses.
pub(crate) const IN_TRANSACTION: &str = "25001";
/// The same for MySQL's XA transactions.
pub(crate) const IN_XA_TRANSACTION: &str = "XAE07";

/// Why a call failed. It contains no password. A message that can quote a row stands between `‹` and `›`, and
/// the host must not log it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The cause.
    pub kind: ErrorKind,
    /// The database's message, or this crate's.
    pub message: String,
    /// The SQLSTATE, or the closest equivalent.
    pub sqlstate: Option<String>,
    /// MySQL's error number, or SQLite's extended result code.
    pub code: Option<u32>,
    /// Whether the server has said that it could not roll back every change.
    pub is_rollback_incomplete: bool,
}

impl Error {
    /// An error that does not come from the database.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            sqlstate: None,
            code: None,
            is_rollback_incomplete: false,
        }
    }

    pub(crate) fn of_sqlstate(sqlstate: &str, message: impl Into<String>) -> Self {
        Self {
            sqlstate: Some(sqlstate.to_owned()),
            ..Self::new(ErrorKind::of_sqlstate(sqlstate), message)
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidArgument, message)
    }

    /// Refuses a statement for its text, so that no other parameter or key would help.
    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::of_sqlstate("0A000", message).with_kind(ErrorKind::InvalidArgument)
    }

    pub(crate) fn connection(cause: impl Display) -> Self {
        let cause = aedile_connect::with_remedy(cause);
        Self::of_sqlstate("08006", format!("the connection failed: {cause}"))
    }

    pub(crate) fn result_too_large(limit: usize) -> Self {
        let message = format!(
            "the result exceeds {limit} bytes; select less, read it in pages with LIMIT, or \
             raise the limit host-call-bytes"
        );
        Self::new(ErrorKind::ResultTooLarge, message)
    }

    pub(crate) fn parameter_count(expected: usize, given: usize) -> Self {
        let message = format!("wrong number of parameters: expected {expected}, got {given}");
        Self::of_sqlstate("07001", message)
    }

    pub(crate) fn has_sqlstate(&self, sqlstate: &str) -> bool {
        self.sqlstate.as_deref() == Some(sqlstate)
    }

    pub(crate) fn with_kind(self, kind: ErrorKind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) fn with_note(self, note: impl Display) -> Self {
        let message = format!("{}; {note}", self.message);
        Self { message, ..self }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::connection(error)
    }
}

//! The error of a SQL call.

use std::fmt;
use std::time::Duration;

use super::ErrorKind;
use crate::Failure;
use crate::bindings::aedile::maintenance::sql::SqlError;

/// Why a call or a conversion failed. As a tick's failure, it is retried if it is
/// [temporary](Self::is_temporary), and otherwise rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// The cause.
    pub kind: ErrorKind,
    /// The database's message, the host's or the SDK's.
    pub message: String,
    /// The SQLSTATE, such as `23505`.
    pub sqlstate: Option<String>,
    /// MySQL's error number, or SQLite's extended result code.
    pub code: Option<u32>,
}

impl Error {
    /// Creates an error without a SQLSTATE or a code.
    #[must_use]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            sqlstate: None,
            code: None,
        }
    }

    /// Whether another attempt may succeed.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        use ErrorKind::{Conflict, OutcomeUnknown, Timeout, Unavailable};
        matches!(self.kind, Conflict | Timeout | Unavailable | OutcomeUnknown)
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidArgument, message)
    }

    pub(crate) fn unlisted(database: &str) -> Self {
        let message = format!("this host lists no database `{database}`");
        Self::new(ErrorKind::UnlistedDatabase, message)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.sqlstate {
            Some(sqlstate) => write!(f, "{} (SQLSTATE {sqlstate})", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for Error {}

impl From<SqlError> for Error {
    fn from(error: SqlError) -> Self {
        Self {
            kind: error.kind,
            message: error.message,
            sqlstate: error.sqlstate,
            code: error.code,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        if error.is_temporary() {
            Self::retry(Duration::ZERO, error.to_string())
        } else {
            Self::Reject(error.to_string())
        }
    }
}

//! The calls of the `sql` interface, as [`Host::sql`](crate::Host::sql) receives them.

use std::time::Duration;

use crate::wit::{SqlError, SqlErrorKind, SqlResultSet, SqlStart, SqlValue};

/// A call on a database, with its limits.
#[derive(Clone, Debug, PartialEq)]
pub struct SqlRequest {
    /// The database's name, as the plugin gave it.
    pub database: String,
    /// The function and its other arguments.
    pub call: SqlCall,
    /// How long the call may take. That leaves the plugin time to handle a timeout.
    pub within: Duration,
    /// The largest result. A larger one must be an error.
    pub max_bytes: usize,
}

/// A function of `sql`.
#[derive(Clone, Debug, PartialEq)]
pub enum SqlCall {
    /// `sql.dialect`.
    Dialect,
    /// `sql.query`, with its statement and parameters.
    Query(String, Vec<SqlValue>),
    /// `sql.begin`, with its key.
    Begin(Option<String>),
    /// `sql.execute`, with its statement and parameters.
    Execute(String, Vec<SqlValue>),
    /// `sql.commit`, with the result to store.
    Commit(Vec<u8>),
    /// `sql.rollback`.
    Rollback,
    /// `sql.autocommit`, with its statement and parameters.
    Autocommit(String, Vec<SqlValue>),
}

impl SqlCall {
    /// The function's qualified name.
    pub fn function(&self) -> &'static str {
        match self {
            Self::Dialect => "sql.dialect",
            Self::Query(..) => "sql.query",
            Self::Begin(_) => "sql.begin",
            Self::Execute(..) => "sql.execute",
            Self::Commit(_) => "sql.commit",
            Self::Rollback => "sql.rollback",
            Self::Autocommit(..) => "sql.autocommit",
        }
    }
}

/// The result of a successful call. One that does not fit its call ends the tick with a host error.
#[derive(Clone, Debug, PartialEq)]
pub enum SqlReply {
    /// That of `dialect`.
    Dialect(String),
    /// That of `query`, `execute` or `autocommit`.
    Rows(SqlResultSet),
    /// That of `begin`.
    Start(SqlStart),
    /// That of `commit` or `rollback`.
    Ended,
}

impl SqlError {
    /// Creates an error that does not come from the database.
    #[must_use]
    pub fn new(kind: SqlErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            sqlstate: None,
            code: None,
        }
    }
}

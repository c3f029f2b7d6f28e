//! The crate's error type and its categories.

use std::time::Duration;

use aedile_state::{DecodeError, Dialect, DialectSet};

/// An error of the log client.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// The URL is invalid or names an unsupported database.
    #[error("metadata URL {url:?}: {reason}")]
    Url {
        /// The URL, without its password.
        url: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The database is unreachable.
    #[error("the metadata database {url} cannot be reached: {reason}")]
    Unreachable {
        /// The URL, without its password.
        url: String,
        /// The database or network error.
        reason: String,
    },
    /// The database rejected the login.
    #[error(
        "the metadata database {url} refuses the login: {reason}; check the user, password \
         and database in the URL"
    )]
    Login {
        /// The URL, without its password.
        url: String,
        /// The database's error message.
        reason: String,
    },
    /// The database, the file or the role does not allow writing.
    #[error(
        "the metadata database {url} is read-only for this node: {reason}; \
         connect to the primary with a role that may write"
    )]
    ReadOnly {
        /// The URL, without its password.
        url: String,
        /// The database's error message.
        reason: String,
    },
    /// A request exceeds the packet size limit of MariaDB or MySQL.
    #[error(
        "{what} exceeds the packet size limit of the metadata database {url}: {reason}; raise \
         max_allowed_packet on the server"
    )]
    TooLarge {
        /// The URL, without its password.
        url: String,
        /// The operation that failed.
        what: &'static str,
        /// The request size, or the database's error message.
        reason: String,
    },
    /// The file is not a SQLite database.
    #[error("{url} is not a SQLite database: {reason}")]
    NotADatabase {
        /// The URL.
        url: String,
        /// The database's error message.
        reason: String,
    },
    /// A PicoMQ or Aedile table has an unexpected schema.
    #[error(
        "table {table} does not match the PicoMQ or Aedile schema: found {found}, expected \
         {expected}; is this the right database?"
    )]
    ForeignTable {
        /// The table.
        table: String,
        /// Its columns.
        found: String,
        /// The columns that it should have.
        expected: String,
    },
    /// The database is that of a PicoMQ whose catalog Aedile cannot read.
    #[error(
        "this database has the table pico_meta of PicoMQ 0.2.0 or later, which Aedile cannot \
         maintain; see docs/reference/compatibility.md"
    )]
    UnsupportedPicomq,
    /// A required table is missing, and this operation does not create tables.
    #[error(
        "table {table} is missing: this is not a metadata database, or no node has started on \
         it yet"
    )]
    MissingTable {
        /// The table.
        table: String,
    },
    /// A row of the log cannot be decoded.
    #[error(
        "row {index} of the log is not a supported PicoMQ format ({}): {source}",
        DialectSet::all()
    )]
    Row {
        /// Its index.
        index: u64,
        /// What is wrong with it.
        source: DecodeError,
    },
    /// The snapshot cannot be decoded.
    #[error(
        "the snapshot at index {index} is not a supported PicoMQ format ({}): {source}",
        DialectSet::all()
    )]
    Snapshot {
        /// The index that it covers.
        index: u64,
        /// What is wrong with it.
        source: DecodeError,
    },
    /// A stored log index is out of range.
    #[error("table {table} contains the invalid log index {value}")]
    Index {
        /// The table.
        table: &'static str,
        /// The stored value.
        value: i64,
    },
    /// Rows are missing, and no snapshot covers them.
    #[error(
        "the log has a gap: row {expected} is missing and no snapshot covers it; the next row \
         is {found}"
    )]
    Gap {
        /// The first missing index.
        expected: u64,
        /// The next index that exists.
        found: u64,
    },
    /// A proposal failed, and none of its commands was appended.
    #[error("nothing was appended to the log: {reason}")]
    NotAppended {
        /// The last failure.
        reason: String,
    },
    /// The client has stopped permanently. Its health gives the reason.
    #[error("the log client has stopped: {0}")]
    Stopped(String),
    /// This node has diverged from the cluster and waits for the operator.
    #[error("{0}")]
    Diverged(String),
    /// The client was closed.
    #[error("the log client is closed")]
    Closed,
    /// An operation timed out.
    #[error("{what} took longer than {} ms", limit.as_millis())]
    Timeout {
        /// The operation.
        what: &'static str,
        /// The timeout.
        limit: Duration,
    },
    /// A proposal has too many commands.
    #[error("a proposal of {count} commands exceeds the limit of {limit}; split it")]
    TooMany {
        /// The number of commands.
        count: usize,
        /// The maximum number.
        limit: usize,
    },
    /// The database refused a statement.
    #[error("{what} failed on the metadata database {url}: {reason}")]
    Database {
        /// The URL, without its password.
        url: String,
        /// The operation that failed.
        what: &'static str,
        /// The database's error message.
        reason: String,
    },
    /// The data contradicts the configured dialect.
    #[error(
        "--dialect is {configured}, but the data at index {index} is in {found}; correct or remove the setting"
    )]
    WrongDialect {
        /// Index of the row or snapshot.
        index: u64,
        /// The configured dialect.
        configured: Dialect,
        /// The dialects that fit the data.
        found: DialectSet,
    },
    /// The log cannot be converted to another dialect.
    #[error("the log cannot be converted: {0}")]
    NotConvertible(String),
    /// Another client held a lock for longer than the lock timeout. The statement had no effect.
    #[error("{what} timed out waiting for a lock in the metadata database {url}: {reason}")]
    Locked {
        /// The URL, without its password.
        url: String,
        /// The operation that failed.
        what: &'static str,
        /// The database's error message.
        reason: String,
    },
    /// The SQLite file or its write-ahead log was deleted, moved or replaced while it was open.
    #[error("the database file {url} or its write-ahead log was replaced or removed")]
    Replaced {
        /// The URL.
        url: String,
    },
    /// The database aborted a statement because of a deadlock, a time limit or a lack of
    /// resources. The statement had no effect.
    #[error("{what} failed on the metadata database {url}: {reason}")]
    Aborted {
        /// The URL, without its password.
        url: String,
        /// The operation that failed.
        what: &'static str,
        /// The database's error message.
        reason: String,
    },
}

/// The category of a [`LogError`], which determines how to handle it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogErrorKind {
    /// The configuration must be corrected.
    Configuration,
    /// The network or the database failed. Retrying may help.
    Unavailable,
    /// The role or the server does not allow writes.
    ReadOnly,
    /// The stored data needs investigation. Retrying does not help.
    Content,
    /// The client has stopped. Open a new one.
    Ended,
}

impl LogError {
    pub(crate) fn row(index: u64, source: DecodeError) -> Self {
        match source {
            DecodeError::WrongDialect { configured, found } => Self::WrongDialect {
                index,
                configured,
                found,
            },
            source => Self::Row { index, source },
        }
    }

    pub(crate) fn snapshot(index: u64, source: DecodeError) -> Self {
        match Self::row(index, source) {
            Self::Row { index, source } => Self::Snapshot { index, source },
            other => other,
        }
    }

    /// The error's category.
    pub fn kind(&self) -> LogErrorKind {
        match self {
            Self::Url { .. }
            | Self::WrongDialect { .. }
            | Self::NotConvertible(_)
            | Self::TooMany { .. }
            | Self::TooLarge { .. } => LogErrorKind::Configuration,
            Self::Unreachable { .. }
            | Self::Login { .. }
            | Self::Timeout { .. }
            | Self::Locked { .. }
            | Self::Aborted { .. }
            | Self::NotAppended { .. }
            | Self::Database { .. } => LogErrorKind::Unavailable,
            Self::ReadOnly { .. } => LogErrorKind::ReadOnly,
            Self::NotADatabase { .. }
            | Self::ForeignTable { .. }
            | Self::UnsupportedPicomq
            | Self::MissingTable { .. }
            | Self::Row { .. }
            | Self::Snapshot { .. }
            | Self::Index { .. }
            | Self::Diverged(_)
            | Self::Replaced { .. }
            | Self::Gap { .. } => LogErrorKind::Content,
            Self::Stopped(_) | Self::Closed => LogErrorKind::Ended,
        }
    }
}

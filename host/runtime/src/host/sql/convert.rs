//! Converts between the types of `wit/sql.wit` and those of `aedile-database`, which mirror them.

use aedile_app_db::{Error, ErrorKind, Reply, Rows, Statement, Value};
use aedile_engine::SqlReply;
use aedile_engine::wit::{SqlColumn, SqlError, SqlErrorKind, SqlResultSet, SqlStart, SqlValue};

use super::Response;

/// MySQL's number for the warning that a rollback has left changes behind.
pub(super) const INCOMPLETE_ROLLBACK: u32 = 1196;

pub(super) fn statement(text: String, values: Vec<SqlValue>) -> Statement {
    Statement::new(text, values.into_iter().map(parameter).collect())
}

fn parameter(value: SqlValue) -> Value {
    match value {
        SqlValue::Null => Value::Null,
        SqlValue::Boolean(value) => Value::Boolean(value),
        SqlValue::Integer(value) => Value::Integer(value),
        SqlValue::Real(value) => Value::Real(value),
        SqlValue::Decimal(value) => Value::Decimal(value),
        SqlValue::Text(value) => Value::Text(value),
        SqlValue::Bytes(value) => Value::Bytes(value),
        SqlValue::Date(value) => Value::Date(value),
        SqlValue::Time(value) => Value::Time(value),
        SqlValue::DateTime(value) => Value::DateTime(value),
        SqlValue::Instant(value) => Value::Instant(value),
        SqlValue::Json(value) => Value::Json(value),
    }
}

fn field(value: Value) -> SqlValue {
    match value {
        Value::Null => SqlValue::Null,
        Value::Boolean(value) => SqlValue::Boolean(value),
        Value::Integer(value) => SqlValue::Integer(value),
        Value::Real(value) => SqlValue::Real(value),
        Value::Decimal(value) => SqlValue::Decimal(value),
        Value::Text(value) => SqlValue::Text(value),
        Value::Bytes(value) => SqlValue::Bytes(value),
        Value::Date(value) => SqlValue::Date(value),
        Value::Time(value) => SqlValue::Time(value),
        Value::DateTime(value) => SqlValue::DateTime(value),
        Value::Instant(value) => SqlValue::Instant(value),
        Value::Json(value) => SqlValue::Json(value),
    }
}

fn result_set(rows: Rows) -> SqlResultSet {
    let columns = rows.columns.into_iter().map(|column| SqlColumn {
        name: column.name,
        type_name: column.type_name,
    });
    let fields = |row: Vec<Value>| row.into_iter().map(field).collect();
    SqlResultSet {
        columns: columns.collect(),
        rows: rows.rows.into_iter().map(fields).collect(),
        changed: rows.changed,
    }
}

pub(super) fn reply(response: Response) -> SqlReply {
    match response {
        Response::Dialect(dialect) => SqlReply::Dialect(dialect.name().to_owned()),
        Response::Session(Reply::Rows(rows)) => SqlReply::Rows(result_set(rows)),
        Response::Session(Reply::Started) => SqlReply::Start(SqlStart::Started),
        Response::Session(Reply::Redundant(stored)) => SqlReply::Start(SqlStart::Redundant(stored)),
        Response::Session(_) => SqlReply::Ended,
    }
}

/// No attempt may follow such an error, whatever its cause.
pub(super) fn incomplete_rollback(mut cause: Error) -> SqlError {
    if cause.kind.is_temporary() {
        cause.kind = ErrorKind::Statement;
    }
    cause.code = Some(INCOMPLETE_ROLLBACK);
    error(cause)
}

pub(super) fn error(error: Error) -> SqlError {
    SqlError {
        kind: match error.kind {
            ErrorKind::InvalidArgument => SqlErrorKind::InvalidArgument,
            ErrorKind::Statement => SqlErrorKind::Statement,
            ErrorKind::Constraint => SqlErrorKind::Constraint,
            ErrorKind::Denied => SqlErrorKind::Denied,
            ErrorKind::ResultTooLarge => SqlErrorKind::ResultTooLarge,
            ErrorKind::Conflict => SqlErrorKind::Conflict,
            ErrorKind::Timeout => SqlErrorKind::Timeout,
            ErrorKind::Unavailable => SqlErrorKind::Unavailable,
            ErrorKind::OutcomeUnknown => SqlErrorKind::OutcomeUnknown,
        },
        message: error.message,
        sqlstate: error.sqlstate,
        code: error.code,
    }
}

//! SQLite's values and errors.

use rusqlite::types::ValueRef;
use rusqlite::{ErrorCode, ffi};

use super::authorizer::REFUSAL;
use crate::error::READ_ONLY;
use crate::quotation::is_named_in;
use crate::value::sql_date_time;
use crate::{Column, Error, Value};

pub(super) fn bind(
    statement: &mut rusqlite::Statement<'_>,
    parameters: &[Value],
) -> Result<(), Error> {
    // SQLite takes `$2` for a name, and would number it by its first appearance.
    let position = |index| {
        let name = statement.parameter_name(index);
        let number = name.and_then(|name| name.strip_prefix('$')?.parse().ok());
        number.filter(|&number| number > 0).unwrap_or(index)
    };
    let positions: Vec<usize> = (1..=statement.parameter_count()).map(position).collect();
    let expected = positions.iter().copied().max().unwrap_or(0);
    if expected != parameters.len() {
        return Err(Error::parameter_count(expected, parameters.len()));
    }
    for (index, position) in (1_usize..).zip(positions) {
        match &parameters[position - 1] {
            Value::Boolean(value) => statement.raw_bind_parameter(index, value),
            Value::Integer(number) => statement.raw_bind_parameter(index, number),
            Value::Real(number) => statement.raw_bind_parameter(index, number),
            Value::Bytes(bytes) => statement.raw_bind_parameter(index, bytes),
            Value::DateTime(text) | Value::Instant(text) => {
                statement.raw_bind_parameter(index, sql_date_time(text))
            }
            text_or_null => statement.raw_bind_parameter(index, text_or_null.as_str()),
        }
        .map_err(convert)?;
    }
    Ok(())
}

pub(super) fn columns(statement: &rusqlite::Statement<'_>) -> Vec<Column> {
    #[allow(
        clippy::useless_conversion,
        reason = "older versions of rusqlite return a vector"
    )]
    let columns = statement.columns().into_iter();
    columns
        .map(|column| Column::new(column.name(), column.decl_type().unwrap_or_default()))
        .collect()
}

pub(super) fn decode(field: ValueRef<'_>) -> Value {
    match field {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => Value::Integer(number),
        ValueRef::Real(number) => Value::Real(number),
        ValueRef::Text(text) => Value::text_or_bytes(text),
        ValueRef::Blob(bytes) => Value::Bytes(bytes.to_vec()),
    }
}

/// Gives an error the SQLSTATE that PostgreSQL would use.
pub(super) fn convert(error: rusqlite::Error) -> Error {
    interpret(error, None)
}

/// Converts the error of a statement that was running.
pub(super) fn convert_running(error: rusqlite::Error, statement: &str) -> Error {
    interpret(error, Some(statement))
}

fn interpret(error: rusqlite::Error, running: Option<&str>) -> Error {
    let is_of_text = matches!(error, rusqlite::Error::SqlInputError { .. });
    let (cause, message) = match error {
        rusqlite::Error::SqliteFailure(cause, message) => {
            (cause, message.unwrap_or_else(|| cause.to_string()))
        }
        rusqlite::Error::SqlInputError { error, msg, .. } => (error, msg),
        other => return Error::of_sqlstate("42601", other.to_string()),
    };
    let sqlstate = sqlstate(cause, &message);
    let is_marked = !is_of_text && can_quote_row(cause, sqlstate, &message, running);
    let error = Error {
        code: Some(cause.extended_code.unsigned_abs()),
        ..Error::of_sqlstate(sqlstate, message)
    };
    match cause.code {
        ErrorCode::AuthorizationForStatementDenied => error.with_note(REFUSAL),
        _ if is_marked => error.quoting_rows(),
        _ => error,
    }
}

fn can_quote_row(cause: ffi::Error, sqlstate: &str, message: &str, running: Option<&str>) -> bool {
    // Functions such as `json_extract` put a bad argument in quotes.
    let quotes_argument = sqlstate == "42000" && message.contains(['\'', '"', '[']);
    // A full-text query can take a name from a row.
    let name = message.split_once(": ").map_or("", |(_, name)| name);
    let has_foreign_name = cause.extended_code == ffi::SQLITE_ERROR
        && running.is_some_and(|statement| !is_named_in(name, statement));
    quotes_argument || has_foreign_name || cause.extended_code == ffi::SQLITE_CONSTRAINT_TRIGGER
}

fn sqlstate(cause: ffi::Error, message: &str) -> &'static str {
    match cause.code {
        ErrorCode::ConstraintViolation => match cause.extended_code {
            ffi::SQLITE_CONSTRAINT_NOTNULL => "23502",
            ffi::SQLITE_CONSTRAINT_FOREIGNKEY => "23503",
            ffi::SQLITE_CONSTRAINT_UNIQUE | ffi::SQLITE_CONSTRAINT_PRIMARYKEY => "23505",
            ffi::SQLITE_CONSTRAINT_CHECK => "23514",
            _ => "23000",
        },
        ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked => "55P03",
        ErrorCode::OperationInterrupted => "57014",
        ErrorCode::ReadOnly => READ_ONLY,
        ErrorCode::AuthorizationForStatementDenied | ErrorCode::PermissionDenied => "42501",
        ErrorCode::DiskFull | ErrorCode::OutOfMemory => "53000",
        ErrorCode::SystemIoFailure | ErrorCode::CannotOpen => "58030",
        ErrorCode::TypeMismatch | ErrorCode::TooBig => "22000",
        // These share one result code.
        _ if message.starts_with("no such table") => "42P01",
        _ if message.starts_with("no such column") => "42703",
        _ if message.starts_with("table ") && message.contains(" has no column named ") => "42703",
        _ if message.starts_with("ON CONFLICT clause does not match") => "42P10",
        _ if message.ends_with("syntax error") => "42601",
        _ => "42000",
    }
}

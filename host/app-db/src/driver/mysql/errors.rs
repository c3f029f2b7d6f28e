//! Classifies MySQL's errors, most of which share the SQLSTATEs `HY000` and `42000`.

use aedile_connect::mariadb_message;

use crate::quotation::{is_named_in, words};
use crate::{Error, ErrorKind, Rows};

/// The statement was parsed, but its kind cannot be prepared.
pub(super) const NOT_PREPARABLE: u32 = 1295;

/// Galera answers this to `XA START`.
pub(super) const NOT_SUPPORTED: u32 = 1235;

/// The default number of an error that a trigger or a routine raises.
const SIGNAL: u32 = 1644;

/// The statement is not allowed in an XA transaction.
const WRONG_XA_STATE: u32 = 1399;

/// Since version 8.0.29, MySQL has this limit.
pub(super) const NO_TEMPORARY_TABLES: &str = "MySQL refuses temporary tables in the XA transaction \
    that keeps a job's statements together; use a derived table or WITH, or have an administrator \
    run: SET PERSIST xa_detach_on_prepare = OFF";
const TEMPORARY_TABLE_IN_XA: u32 = 4091;

/// The errors about a name, a privilege, a constraint or a transaction, which have no row's value apart
/// from a masked duplicate. `SIGNAL` can use their numbers too, so only the server's own words tell.
const OWN_WORDS: &[(&[u32], &str)] = &[
    (&[1007, 1050], " exists"),
    (&[1044, 1045, 1227], "Access denied"),
    (&[1048], "cannot be null"),
    (&[1049, 1051, 1054, 4091], "Unknown "),
    (&[1052], "is ambiguous"),
    (&[1060, 1061], " name '"),
    (&[1062, 1586], "' for key "),
    (&[1091], "Can't DROP"),
    (&[1142, 1143, 1370], "command denied to user"),
    (&[1146], "' doesn't exist"),
    (&[1205, 1213], "try restarting transaction"),
    (&[1216, 1217, 1451, 1452], "a foreign key constraint fails"),
    (&[1305, 1449], "does not exist"),
    (&[1356], "references invalid table"),
    (&[1364], "doesn't have a default value"),
    (&[1399], "XAER_RMFAIL"),
    (&[1568], "Transaction characteristics"),
    (&[3819], "Check constraint '"),
    (&[4025], "CONSTRAINT `"),
];

/// The errors about a database, a table, a column or a routine that does not exist.
const UNKNOWN_NAME: [u32; 5] = [1049, 1051, 1054, 1146, 1305];

/// The statements that can run a text which was built from rows. A trigger or a function cannot.
const DYNAMIC: [&str; 3] = ["call", "execute", "prepare"];

pub(super) fn convert(error: sqlx::Error) -> Error {
    let Some(cause) = error.as_database_error() else {
        return Error::connection(error);
    };
    let number = aedile_connect::mariadb::error_number(cause);
    let message = mariadb_message(number.unwrap_or_default(), cause.message());
    let error = Error {
        code: number.map(u32::from),
        ..Error::of_sqlstate(cause.code().as_deref().unwrap_or("HY000"), message)
    };
    let kind = match error.code.unwrap_or_default() {
        _ if ends_session(&error) => ErrorKind::Unavailable,
        WRONG_XA_STATE => {
            return error
                .with_note("it would commit the transaction, and so can only run outside one");
        }
        // MariaDB has other errors with this number.
        TEMPORARY_TABLE_IN_XA if error.message.contains("xa_detach_on_prepare") => {
            return error.with_note(NO_TEMPORARY_TABLES);
        }
        // A changed record or table, concurrent DDL, a lock timeout, `NOWAIT`, or a deadlock.
        1020 | 1412 | 1615 | 1684 | 1205 | 3572 | 1213 | 1613 | 1614 => ErrorKind::Conflict,
        // Killed, or past the time limit.
        1317 | 1969 | 3024 => ErrorKind::Timeout,
        // A full disk, a limit on resources, or a read-only server.
        1021 | 1114 | 1226 | 1461 | 1290 | 1836 => ErrorKind::Unavailable,
        // A failure during the commit itself.
        1180 => ErrorKind::OutcomeUnknown,
        // A privilege for a database, table, column, operation or routine.
        1044 | 1045 | 1142 | 1143 | 1227 | 1370 => ErrorKind::Denied,
        // A missing value, or MySQL's `CHECK`.
        1364 | 3819 => ErrorKind::Constraint,
        // An ambiguous column has the SQLSTATE of a constraint.
        1052 => ErrorKind::Statement,
        _ => error.kind,
    };
    error.with_kind(kind)
}

/// Converts the error of a statement that was running, and so can have read rows.
pub(super) fn convert_running(error: sqlx::Error, statement: &str) -> Error {
    let error = convert(error);
    if can_quote_row(&error, statement) {
        return error.quoting_rows();
    }
    error
}

fn can_quote_row(error: &Error, statement: &str) -> bool {
    let Some(code) = error.code else {
        return false;
    };
    let sqlstate = error.sqlstate.as_deref().unwrap_or_default();
    if code == SIGNAL || sqlstate.starts_with("45") {
        return true;
    }
    if error.message.contains(NO_TEMPORARY_TABLES) {
        return false;
    }
    if UNKNOWN_NAME.contains(&code) && can_be_built_name(&error.message, statement) {
        return true;
    }
    match OWN_WORDS.iter().find(|(codes, _)| codes.contains(&code)) {
        Some((_, own)) => !error.message.contains(own),
        None => !error.kind.is_temporary(),
    }
}

/// Whether the unknown name in a message can be from dynamic SQL. The server does not tell that from a
/// procedure's own statements.
fn can_be_built_name(message: &str, statement: &str) -> bool {
    let is_dynamic = words(&statement.to_lowercase()).any(|word| DYNAMIC.contains(&word));
    // A routine's name has no quotes, and follows its kind.
    let name = message.split('\'').nth(1).or(message.split(' ').nth(1));
    // The server adds the database.
    let name = name.and_then(|name| name.rsplit('.').next());
    is_dynamic && !is_named_in(name.unwrap_or(message), statement)
}

/// Whether the server has answered with this error, and the session can continue.
pub(super) fn is_refusal(error: &Error) -> bool {
    error.code.is_some() && !ends_session(error)
}

/// Whether the connection has broken, was killed or has timed out.
fn ends_session(error: &Error) -> bool {
    let class = error.sqlstate.as_deref().and_then(|state| state.get(..2));
    class == Some("08") || matches!(error.code, Some(1927 | 3169 | 4031))
}

/// `OPTIMIZE`, `ANALYZE`, `CHECK` and `REPAIR TABLE` report problems as rows, without their numbers.
pub(super) fn messages<'a>(report: &'a Rows, level: &'a str) -> impl Iterator<Item = &'a str> {
    let names = report.columns.iter().map(|column| column.name.as_str());
    let is_report = names.eq(["Table", "Op", "Msg_type", "Msg_text"]);
    report.rows.iter().filter_map(move |row| {
        let has_level = row.get(2)?.as_str()?.eq_ignore_ascii_case(level);
        row.get(3)?.as_str().filter(|_| is_report && has_level)
    })
}

pub(super) fn check_report(report: &Rows) -> Result<(), Error> {
    let Some(message) = messages(report, "error").next() else {
        return Ok(());
    };
    let error = Error::of_sqlstate("HY000", message);
    if message.contains("try restarting transaction") {
        return Err(error.with_kind(ErrorKind::Conflict));
    }
    Err(error)
}

//! Says what to change in the job after an error.

use aedile_plugin::sql::{Error, ErrorKind};

pub(crate) const AUTOCOMMIT: &str = "set mode = \"autocommit\", in which the statements commit one \
    by one";

const ISOLATION: &str = "a job's transaction has begun before its first statement, so set the \
    level for the login (PostgreSQL: ALTER ROLE … SET default_transaction_isolation) or the \
    server (MySQL: transaction_isolation), or lock the rows with SELECT … FOR UPDATE";

const LIST: &str =
    "if this is several statements, make `statements` a list with one in each string";

const MYSQL_PARSE_ERROR: u32 = 1064;

/// Adds the statement's number and a remedy.
pub(crate) fn explain(mut error: Error, number: usize, statement: &str) -> Error {
    if error.kind != ErrorKind::UnlistedDatabase {
        let remedy = remedy(&error, statement).map(|remedy| format!("; {remedy}"));
        let remedy = remedy.unwrap_or_default();
        error.message = format!("statement {number}: {}{remedy}", error.message);
    }
    error
}

fn remedy(error: &Error, statement: &str) -> Option<&'static str> {
    let sqlstate = error.sqlstate.as_deref().unwrap_or_default();
    let is_syntax_error = sqlstate == "42601" || error.code == Some(MYSQL_PARSE_ERROR);
    let has_several = statement.trim_end().trim_end_matches(';').contains(';');
    match sqlstate {
        _ if error.kind == ErrorKind::Timeout => Some(
            "to give it more time, raise the job's `wall` limit, or the timeout that the job or a pooled role sets",
        ),
        "25001" if statement.to_ascii_uppercase().contains("ISOLATION") => Some(ISOLATION),
        // The host has named the remedy for the URL of a pooler.
        "2D000" if error.message.contains("search_path") => None,
        // A transaction refuses it, it commits, or MySQL's XA transaction refuses it.
        "25001" | "2D000" | "XAE07" => Some(AUTOCOMMIT),
        _ => (is_syntax_error && has_several).then_some(LIST),
    }
}

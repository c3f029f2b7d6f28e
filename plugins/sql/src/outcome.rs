//! Decides whether a statement that has failed may have committed, or may succeed after a migration.

use aedile_plugin::Host;
use aedile_plugin::sql::{Database, Dialect, Error, ErrorKind};

use crate::keywords::{first_keyword, keywords};

/// The host's code for an error after which MySQL could not roll everything back.
const INCOMPLETE_ROLLBACK: u32 = 1196;
/// MySQL's last words to a session that was killed or has timed out.
const SESSION_ENDED: [u32; 3] = [1927, 3169, 4031];

/// Connects, and tells the dialect by the type of an expression. Asking the host would need the
/// grant `sql.query`, which deployed jobs lack.
pub(crate) fn probe(host: &mut impl Host, database: Database<'_>) -> Result<Dialect, Error> {
    let rows = database.autocommit(host, "SELECT 1", ())?;
    Ok(
        match rows.columns().first().map(|column| &*column.type_name) {
            Some("") => Dialect::Sqlite,
            Some("int4") | None => Dialect::Postgres,
            Some(_) => Dialect::Mysql,
        },
    )
}

pub(crate) fn is_rollback_incomplete(error: &Error) -> bool {
    error.code == Some(INCOMPLETE_ROLLBACK)
}

/// Whether the error is a missing object or privilege, which a migration can cause temporarily.
pub(crate) fn may_be_migration(error: &Error) -> bool {
    /// A schema, a table, a column, a function, the key of an `ON CONFLICT`, or a privilege.
    const MISSING: [&str; 8] = [
        "3F000", "42P01", "42S02", "42703", "42S22", "42883", "42P10", "42501",
    ];
    /// MySQL gives these no SQLSTATE of their own: two privileges, a routine, and a view's table.
    const MYSQL_MISSING: [u32; 4] = [1142, 1143, 1305, 1356];
    let is_missing = MISSING.contains(&error.sqlstate.as_deref().unwrap_or_default())
        || MYSQL_MISSING.contains(&error.code.unwrap_or_default());
    is_missing && !is_rollback_incomplete(error)
}

pub(crate) fn may_have_committed(statement: &str, error: &Error, dialect: Dialect) -> bool {
    match error.kind {
        ErrorKind::OutcomeUnknown => true,
        _ if is_rollback_incomplete(error) => true,
        _ if is_refused_by_host(error) => false,
        _ => match dialect {
            Dialect::Postgres => postgres_can_commit(statement),
            // A table without transactions keeps its changes, and only a live session says so.
            Dialect::Mysql => !mysql_is_atomic(statement) || !has_answered(error),
            _ => false,
        },
    }
}

fn is_refused_by_host(error: &Error) -> bool {
    const PARAMETER_COUNT: &str = "07001";
    match error.sqlstate.as_deref() {
        None => error.kind != ErrorKind::ResultTooLarge,
        Some(sqlstate) => sqlstate == PARAMETER_COUNT || error.kind == ErrorKind::InvalidArgument,
    }
}

fn postgres_can_commit(statement: &str) -> bool {
    let mut words = keywords(statement);
    match words.next().as_deref() {
        Some("CALL") => true,
        Some("DO") => words.any(|word| matches!(&*word, "COMMIT" | "CALL" | "DO")),
        _ => false,
    }
}

/// Whether the host gives it a transaction, or it is one change of the schema.
fn mysql_is_atomic(statement: &str) -> bool {
    match &*first_keyword(statement) {
        "INSERT" | "UPDATE" | "DELETE" | "REPLACE" | "SELECT" | "WITH" => true,
        other => matches!(other, "CREATE" | "ALTER" | "DROP" | "RENAME" | "TRUNCATE"),
    }
}

fn has_answered(error: &Error) -> bool {
    let is_disconnected = (error.sqlstate.as_deref()).is_some_and(|state| state.starts_with("08"));
    !is_disconnected
        && error
            .code
            .is_some_and(|code| !SESSION_ENDED.contains(&code))
}

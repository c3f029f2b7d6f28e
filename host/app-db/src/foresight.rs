//! What a dry run can tell from the text of a statement that it does not execute.

use std::fmt;

use crate::concurrent::Concurrent;
use crate::error::{IN_TRANSACTION, IN_XA_TRANSACTION};
use crate::lexer::{Cursor, Token, tokens};
use crate::rules::Kind;
use crate::{Dialect, Error, ReplacedLimit};

/// Something that an operator should know before a job runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark {
    /// The session has a looser limit than the login.
    ReplacedLimit(ReplacedLimit),
    /// The first keyed transaction creates the table of keys.
    CreatesKeyTable,
    /// The database has only parsed the statement.
    OnlyParsed,
    /// The statement has failed, perhaps only because an earlier one was skipped.
    DependsOnSkipped,
    /// The login may not use this sequence, and only a run would show whether the statement does.
    MayUseSequence(String),
    /// The statement calls a function that checks its privilege on a sequence only when it runs.
    CallsSequence,
    /// The statement runs, but not as its author may expect.
    Differs(&'static str),
}

impl Remark {
    /// Whether it is about the statement of its call, and so needs to be shown with that.
    pub fn concerns_statement(&self) -> bool {
        !matches!(self, Self::ReplacedLimit(_) | Self::CreatesKeyTable)
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReplacedLimit(limit) => limit.fmt(f),
            Self::CreatesKeyTable => write!(
                f,
                "the first run creates the table {}, which makes a transaction commit only once; \
                 tell your migration tool to ignore it",
                crate::KEY_TABLE
            ),
            Self::OnlyParsed => f.write_str("not checked beyond its syntax"),
            Self::DependsOnSkipped => f.write_str(
                "not checked: it fails now, but may depend on an earlier statement that a preview \
                 does not run",
            ),
            Self::MayUseSequence(sequence) => write!(
                f,
                "not checked: it fails if it takes a value from the sequence {sequence}, on which \
                 the login lacks USAGE"
            ),
            Self::CallsSequence => f.write_str(
                "not fully checked: a missing privilege for nextval or setval may show only in a run",
            ),
            Self::Differs(how) => f.write_str(how),
        }
    }
}

/// When a live session would run a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    Alone,
    /// In a transaction that has neither a key nor read anything.
    BeforeQueries,
    AfterQueries,
}

/// Fails as every live run of the statement would.
pub(crate) fn check_place(text: &str, dialect: Dialect, moment: Moment) -> Result<(), Error> {
    let sqlstate = match dialect {
        _ if moment == Moment::Alone => return Ok(()),
        Dialect::Mysql if Cursor::new(text, dialect).accept("SET TRANSACTION") => IN_TRANSACTION,
        _ if !refuses_transaction(text, dialect) => return Ok(()),
        Dialect::Mysql => IN_XA_TRANSACTION,
        Dialect::Postgres | Dialect::Sqlite => IN_TRANSACTION,
    };
    let message = "this statement cannot run inside a transaction";
    Err(Error::of_sqlstate(sqlstate, message))
}

/// Whether the statement fails in a transaction, or would commit it.
pub(crate) fn refuses_transaction(text: &str, dialect: Dialect) -> bool {
    let mut sql = Cursor::new(text, dialect);
    match dialect {
        Dialect::Postgres => {
            Concurrent::of(text).is_some()
                || sql.accept_any(&[
                    "VACUUM",
                    "REINDEX DATABASE",
                    "REINDEX SCHEMA",
                    "REINDEX SYSTEM",
                    "CREATE DATABASE",
                    "DROP DATABASE",
                    "ALTER SYSTEM",
                    "DISCARD ALL",
                ])
        }
        Dialect::Mysql => {
            let maintains_table = ["ANALYZE", "CHECK", "OPTIMIZE", "REPAIR"]
                .iter()
                .any(|verb| sql.accept(verb))
                && sql.accept_any(&["TABLE", "TABLES", "LOCAL", "NO_WRITE_TO_BINLOG"]);
            let defines = Cursor::new(text, dialect).accept_any(&[
                "ALTER", "CREATE", "DROP", "RENAME", "TRUNCATE", "FLUSH", "GRANT", "REVOKE",
            ]);
            let drops_prepared = Cursor::new(text, dialect).accept("DROP PREPARE");
            maintains_table || (defines && !drops_prepared && !is_about_temporary_table(text))
        }
        Dialect::Sqlite => {
            sql.accept("VACUUM") || (sql.accept("PRAGMA") && sql.finds("wal_checkpoint"))
        }
    }
}

/// Whether a statement of MySQL creates or drops a temporary table, which commits nothing.
pub(crate) fn is_about_temporary_table(text: &str) -> bool {
    Cursor::new(text, Dialect::Mysql).accept_any(&[
        "CREATE TEMPORARY",
        "CREATE OR REPLACE TEMPORARY",
        "DROP TEMPORARY",
    ])
}

/// Whether the statement only sets something that gives no later statement another meaning.
pub(crate) fn only_tunes(text: &str, dialect: Dialect) -> bool {
    const NAMES: &[&str] = &[
        "application_name",
        "client_min_messages",
        "foreign_key_checks",
        "jit",
        "max_execution_time",
        "max_statement_time",
        "sql_log_bin",
        "synchronous_commit",
        "time_zone",
        "timezone",
        "unique_checks",
    ];
    const PREFIXES: &[&str] = &["enable_", "log_", "max_parallel_", "vacuum_"];
    const SUFFIXES: &[&str] = &["_cost", "_len", "_mem", "_size", "_timeout"];
    let mut sql = Cursor::new(text, dialect);
    if !sql.accept("SET") || has_list(text, dialect) {
        return false;
    }
    sql.accept_any(&["LOCAL", "SESSION", "@ @ SESSION .", "@ @"]);
    if sql.accept_any(&["TIME ZONE", "TRANSACTION", "@"]) {
        return true;
    }
    let name = sql.name().unwrap_or_default().to_ascii_lowercase();
    // A routine or a policy may read a custom setting, whose name has a dot.
    !name.contains('.')
        && (NAMES.contains(&&*name)
            || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || SUFFIXES.iter().any(|suffix| name.ends_with(suffix)))
}

/// Whether a comma occurs outside parentheses.
fn has_list(text: &str, dialect: Dialect) -> bool {
    let mut depth = 0_i64;
    tokens(text, dialect).any(|token| {
        depth += i64::from(token == Token::Symbol('(')) - i64::from(token == Token::Symbol(')'));
        depth <= 0 && token == Token::Symbol(',')
    })
}

/// Whether a query of PostgreSQL does nothing but call a function of the application.
fn only_calls_function(mut sql: Cursor<'_>) -> bool {
    let is_call = sql.accept("SELECT * FROM") || (sql.accept("SELECT") && !sql.finds("FROM"));
    let name = sql.name().unwrap_or_default().to_ascii_lowercase();
    is_call && sql.accept("(") && !name.starts_with("pg_") && name != "set_config"
}

/// Whether later statements may have names or privileges only because this one has run.
pub(crate) fn may_define_names(text: &str, dialect: Dialect, kind: Kind) -> bool {
    let mut sql = Cursor::new(text, dialect);
    match kind {
        Kind::Write | Kind::Pragma => false,
        Kind::Read => {
            let is_about_names = |token| matches!(token, Token::Text("search_path" | "role"));
            let sets_names = sql.finds("set_config") && tokens(text, dialect).any(is_about_names);
            dialect == Dialect::Postgres
                && (sets_names
                    || only_calls_function(sql)
                    || (sql.accept("SELECT") && sql.finds("INTO")))
        }
        Kind::Session | Kind::Other => {
            !only_tunes(text, dialect)
                && !sql.accept_any(&[
                    "ANALYZE",
                    "CHECK",
                    "CHECKPOINT",
                    "CLUSTER",
                    "LOCK",
                    "NOTIFY",
                    "OPTIMIZE",
                    "REFRESH",
                    "REINDEX",
                    "SET CONSTRAINTS",
                    "TRUNCATE",
                    "VACUUM",
                ])
        }
    }
}

/// Whether a statement of MySQL reads what the one before it has left.
pub(crate) fn reads_diagnostics(text: &str) -> bool {
    let readers = [
        "ROW_COUNT (",
        "FOUND_ROWS (",
        "@ warning_count",
        "SHOW WARNINGS",
        "GET DIAGNOSTICS",
    ];
    let sql = Cursor::new(text, Dialect::Mysql);
    readers.iter().any(|reader| sql.finds(reader))
}

/// What there is to say about a statement that the database has prepared.
pub(crate) fn remarks(text: &str, dialect: Dialect, kind: Kind, moment: Moment) -> Vec<Remark> {
    let mut sql = Cursor::new(text, dialect);
    let calls_sequence =
        dialect == Dialect::Postgres && (sql.finds("nextval (") || sql.finds("setval ("));
    let is_checked = match dialect {
        _ if !matches!(kind, Kind::Session | Kind::Other) => true,
        // The driver tries such a setting.
        Dialect::Postgres => only_tunes(text, dialect),
        // A user's variable takes any value.
        Dialect::Mysql => only_tunes(text, dialect) && sql.accept("SET @") && !sql.accept("@"),
        // It resolves the names of every statement.
        Dialect::Sqlite => true,
    };
    let unchecked = if is_checked {
        calls_sequence.then_some(Remark::CallsSequence)
    } else {
        Some(Remark::OnlyParsed)
    };
    let differs = difference(text, dialect, moment).map(Remark::Differs);
    unchecked.into_iter().chain(differs).collect()
}

fn difference(text: &str, dialect: Dialect, moment: Moment) -> Option<&'static str> {
    let mut sql = Cursor::new(text, dialect);
    let is_alone = moment == Moment::Alone;
    if dialect == Dialect::Mysql && reads_diagnostics(text) {
        return Some(if is_alone {
            "outside a transaction, it does not see the previous statement's count or warnings"
        } else {
            "it reads the previous statement's result, whose warnings are therefore not counted"
        });
    }
    let affects_later_transactions = sql.accept_any(&[
        "SET SESSION TRANSACTION",
        "SET SESSION CHARACTERISTICS",
        "SET default_transaction_isolation",
    ]) || (sql.accept("PRAGMA foreign_keys")
        && sql.accept_any(&["=", "("]));
    (affects_later_transactions && !is_alone).then_some("it has no effect on its own transaction")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dialect::{Mysql, Postgres, Sqlite};
    use crate::rules::{Place, admit};

    #[test]
    fn only_what_a_transaction_refuses_is_refused() {
        for (dialect, text, expected) in [
            (Postgres, "-- nightly\nvacuum t", true),
            (Postgres, "REINDEX (CONCURRENTLY) TABLE t", true),
            (Postgres, "TRUNCATE t", false),
            (Mysql, "TRUNCATE t", true),
            (Mysql, "ANALYZE LOCAL TABLE t", true),
            (Mysql, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", true),
            (Mysql, "ANALYZE SELECT 1", false),
            (Mysql, "DROP TEMPORARY TABLE t", false),
            (Sqlite, "PRAGMA main.wal_checkpoint(TRUNCATE)", true),
            (Sqlite, "ANALYZE", false),
        ] {
            let checked = check_place(text, dialect, Moment::AfterQueries);
            assert_eq!(checked.is_err(), expected, "{text}");
            assert_eq!(check_place(text, dialect, Moment::Alone), Ok(()));
        }
    }

    #[test]
    fn few_statements_excuse_a_later_unknown_name() {
        for (dialect, text, expected) in [
            (Postgres, "SET LOCAL lock_timeout = '10s'", false),
            (Postgres, "set work_mem to '64MB'", false),
            (Postgres, "VACUUM t", false),
            (
                Postgres,
                "SELECT set_config('lock_timeout', '1s', true)",
                false,
            ),
            (
                Postgres,
                "SELECT set_config('search_path', 's', true)",
                true,
            ),
            (Postgres, "SELECT a INTO copy FROM t", true),
            (Postgres, "SET search_path = s", true),
            (Postgres, "SET app.batch_size = 1", true),
            (Postgres, "SET ROLE owner", true),
            (Postgres, "CALL p()", true),
            (Postgres, "SELECT app.make_table(1)", true),
            (Postgres, "SELECT pg_advisory_xact_lock(1)", false),
            (Postgres, "SELECT count(*) FROM t", false),
            (Mysql, "SET @@session.lock_wait_timeout = 5", false),
            (
                Mysql,
                "SET @cutoff = DATE_SUB(NOW(), INTERVAL 1 DAY)",
                false,
            ),
            (Mysql, "SET lock_wait_timeout = 5, sql_mode = 'ANSI'", true),
            (Mysql, "USE other", true),
        ] {
            let kind = admit(text, dialect, Place::Autocommit).unwrap();
            assert_eq!(may_define_names(text, dialect, kind), expected, "{text}");
        }
    }
}

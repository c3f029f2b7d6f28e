//! Decides which statements may be sent where. The database enforces the rest.

use crate::error::READ_ONLY;
use crate::lexer::{Token, tokens};
use crate::{Dialect, Error, ErrorKind};

/// What a statement is, judging by its keywords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It reads, unless a function or a common table expression in it writes.
    Read,
    /// It changes rows.
    Write,
    /// SQLite's `PRAGMA`, which its driver judges.
    Pragma,
    /// It leaves state in the session.
    Session,
    /// It changes the schema, maintains tables, calls a procedure or is not known.
    Other,
}

/// Where a statement is to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    ReadOnly,
    Transaction,
    Autocommit,
}

const TRANSACTION_CONTROL: &str = "a statement cannot control transactions or savepoints; remove it, and use the mode `transaction` \
     of the job `sql`, or the SDK's transaction function";

/// The statement's kind, if it may run in this place.
pub(crate) fn admit(text: &str, dialect: Dialect, place: Place) -> Result<Kind, Error> {
    let kind = classify(text, dialect).map_err(Error::unsupported)?;
    if place == Place::ReadOnly && !matches!(kind, Kind::Read | Kind::Pragma) {
        let error = Error::of_sqlstate(READ_ONLY, "this statement is not a query");
        return Err(refused_write(error));
    }
    Ok(kind)
}

/// Tells a write through `sql.query` from one on a standby, which has the same SQLSTATE.
pub(crate) fn refused_write(error: Error) -> Error {
    if !error.has_sqlstate(READ_ONLY) {
        return error;
    }
    error
        .with_kind(ErrorKind::Denied)
        .with_note("a write needs a transaction or autocommit, and the grant sql.execute")
}

/// Whether the statement does nothing but set a MySQL session's time zone to an offset.
pub(crate) fn sets_time_zone(text: &str, dialect: Dialect) -> bool {
    let is_offset = |zone: &str| {
        zone.chars()
            .all(|c| c.is_ascii_digit() || "+-:".contains(c))
    };
    let leading: Vec<_> = tokens(text, dialect).take(5).collect();
    dialect == Dialect::Mysql
        && matches!(leading[..], [set, name, Token::Symbol('='), Token::Text(zone)]
            if set.is("SET") && name.is("time_zone") && is_offset(zone))
}

fn classify(text: &str, dialect: Dialect) -> Result<Kind, &'static str> {
    if text.contains('\0') {
        return Err("the statement contains a NUL character");
    }
    let mut leading =
        tokens(text, dialect).skip_while(|token| matches!(token, Token::Symbol(';' | '(')));
    let first = match leading.next() {
        None => return Err("the statement is empty"),
        Some(Token::Word(word)) => word.to_ascii_uppercase(),
        Some(_) => return Err("a statement must start with a keyword"),
    };
    let second = match leading.next() {
        Some(Token::Word(word)) => word.to_ascii_uppercase(),
        _ => String::new(),
    };
    let has = |keyword| tokens(text, dialect).any(|token| token.is(keyword));
    let is_mysql = dialect == Dialect::Mysql;
    Ok(match (first.as_str(), second.as_str()) {
        // MariaDB's anonymous block.
        ("BEGIN", "NOT") if is_mysql => Kind::Other,
        ("BEGIN" | "START" | "COMMIT" | "END" | "ROLLBACK" | "ABORT", _)
        | ("SAVEPOINT" | "RELEASE" | "XA", _)
        | ("PREPARE", "TRANSACTION") => return Err(TRANSACTION_CONTROL),
        ("LOCK", _) if is_mysql => {
            return Err(
                "LOCK would outlast the limit on idle transactions; use SELECT … FOR UPDATE",
            );
        }
        ("SET", "ROLE") if is_mysql => {
            return Err("SET ROLE is not supported; give the login a default role");
        }
        ("COPY", _) if has("STDIN") || has("STDOUT") => {
            return Err("COPY to or from the client is not supported; use INSERT or SELECT");
        }
        // These write a file, even in a read-only transaction.
        _ if is_mysql && has("INTO") && (has("OUTFILE") || has("DUMPFILE")) => Kind::Other,
        ("EXPLAIN", _) if has("CREATE") || has("REFRESH") => Kind::Other,
        ("SELECT" | "WITH" | "VALUES" | "TABLE" | "SHOW" | "EXPLAIN" | "DESCRIBE" | "DESC", _) => {
            Kind::Read
        }
        ("INSERT" | "UPDATE" | "DELETE" | "MERGE" | "REPLACE", _) => Kind::Write,
        ("PRAGMA", _) => Kind::Pragma,
        ("SET", "STATEMENT") => Kind::Other,
        ("SET", "LOCAL" | "TRANSACTION" | "CONSTRAINTS") if !is_mysql => Kind::Other,
        ("CREATE", "TEMP" | "TEMPORARY") if has("COMMIT") && has("DROP") => Kind::Other,
        ("SET" | "RESET" | "DISCARD" | "USE" | "PREPARE" | "LISTEN", _)
        | ("CREATE", "TEMP" | "TEMPORARY") => Kind::Session,
        _ => Kind::Other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dialect::{Mysql, Postgres, Sqlite};

    #[test]
    fn comments_are_read_as_each_database_reads_them() {
        for (dialect, text) in [
            (Postgres, " ;; commit"),
            (Postgres, "/* /* */ SELECT */ END"),
            (Postgres, "-- é\rCOMMIT --\nSELECT"),
            (Postgres, "PREPARE/**/TRANSACTION'x'"),
            (Mysql, "/* /* */ COMMIT -- */ SELECT"),
            (Mysql, "# \rSELECT\nXA END 'x'"),
            (Sqlite, "\u{feff}--\rSELECT\nRELEASE x"),
        ] {
            assert_eq!(classify(text, dialect), Err(TRANSACTION_CONTROL), "{text}");
        }
        assert!(classify("/*!CREATE TABLE t*/ SELECT 1", Mysql).is_err());
    }

    #[test]
    fn nothing_can_accompany_a_change_of_the_time_zone() {
        assert!(sets_time_zone("set Time_Zone='+00:00'", Mysql));
        for text in [
            "SET time_zone = '+00:00', GLOBAL read_only = 1",
            "SET time_zone = '+00:00' /*!, @a = f() */",
            r"SET time_zone = '\', @a = f() -- '",
            "SET time_zone = f()",
            "SET GLOBAL time_zone = '+00:00'",
        ] {
            assert!(!sets_time_zone(text, Mysql), "{text}");
        }
    }

    #[test]
    fn keywords_in_strings_and_names_do_not_count() {
        for (text, kind) in [
            (r"(SELECT 'it\'s INTO OUTFILE', `commit`)", Kind::Read),
            ("SELECT 1--1 INTO OUTFILE 'x'", Kind::Other),
            ("SELECT 1 /*!50000INTO DUMPFILE 'x'*/", Kind::Other),
            ("INSERT INTO t VALUES ('outfile')", Kind::Write),
        ] {
            assert_eq!(classify(text, Mysql), Ok(kind), "{text}");
        }
    }
}

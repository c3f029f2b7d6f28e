//! Recognises PostgreSQL's statements that wait for older transactions, and block nobody meanwhile.

use crate::Dialect;
use crate::lexer::{Cursor, Token};

/// What such a statement does. Names are spelt as in SQL.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Concurrent {
    Build {
        table: String,
        index: Option<String>,
    },
    Rebuild(Scope),
    /// It drops an index or detaches a partition. The server lets no repeat succeed over half of that.
    Removal,
}

/// The indexes that are rebuilt.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Index(String),
    Table(String),
    Schema(String),
    Database,
}

impl Concurrent {
    pub(crate) fn of(text: &str) -> Option<Self> {
        let mut sql = Cursor::new(text, Dialect::Postgres);
        let detaches = |sql: Cursor<'_>| {
            sql.finds("DETACH PARTITION") && (sql.finds("CONCURRENTLY") || sql.finds("FINALIZE"))
        };
        if sql.accept_any(&[
            "CREATE INDEX CONCURRENTLY",
            "CREATE UNIQUE INDEX CONCURRENTLY",
        ]) {
            build(sql)
        } else if sql.accept("REINDEX") {
            rebuild(sql).map(Self::Rebuild)
        } else {
            let removes = sql.accept("DROP INDEX CONCURRENTLY")
                || (sql.accept("ALTER TABLE") && detaches(sql));
            removes.then_some(Self::Removal)
        }
    }
}

fn build(mut sql: Cursor<'_>) -> Option<Concurrent> {
    sql.accept("IF NOT EXISTS");
    let mut index = None;
    while !sql.accept("ON") {
        index = Some(sql.name()?);
    }
    sql.accept("ONLY");
    let table = sql.name()?;
    Some(Concurrent::Build { table, index })
}

fn rebuild(mut sql: Cursor<'_>) -> Option<Scope> {
    let mut has_option = false;
    if sql.accept("(") {
        while !sql.accept(")") {
            if sql.token()?.is("CONCURRENTLY") {
                has_option = !sql.accept_any(&["FALSE", "OFF", "0"]);
            }
        }
    }
    let Token::Word(object) = sql.token()? else {
        return None;
    };
    if !sql.accept("CONCURRENTLY") && !has_option {
        return None;
    }
    match &*object.to_ascii_uppercase() {
        "INDEX" => sql.name().map(Scope::Index),
        "TABLE" => sql.name().map(Scope::Table),
        "SCHEMA" => sql.name().map(Scope::Schema),
        _ => Some(Scope::Database),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_is_recognised() {
        let build = |table: &str, index: Option<&str>| {
            let (table, index) = (table.to_owned(), index.map(str::to_owned));
            Some(Concurrent::Build { table, index })
        };
        let rebuild = |scope| Some(Concurrent::Rebuild(scope));
        for (text, expected) in [
            (
                r#"/* x */ create unique index concurrently if not exists "A""b" on only s . t(a)"#,
                build("s.t", Some(r#""A""b""#)),
            ),
            ("CREATE INDEX CONCURRENTLY ON t (a)", build("t", None)),
            (
                "REINDEX TABLE CONCURRENTLY t;",
                rebuild(Scope::Table("t".into())),
            ),
            (
                "REINDEX (VERBOSE, CONCURRENTLY) INDEX i",
                rebuild(Scope::Index("i".into())),
            ),
            ("REINDEX DATABASE CONCURRENTLY", rebuild(Scope::Database)),
            (
                "DROP INDEX CONCURRENTLY IF EXISTS i",
                Some(Concurrent::Removal),
            ),
            (
                "ALTER TABLE t DETACH PARTITION p CONCURRENTLY",
                Some(Concurrent::Removal),
            ),
            ("REINDEX (CONCURRENTLY false) TABLE t", None),
            ("ALTER TABLE t DETACH PARTITION p", None),
            ("REFRESH MATERIALIZED VIEW CONCURRENTLY v", None),
            ("CREATE INDEX CONCURRENTLY i", None),
            ("REINDEX (", None),
        ] {
            assert_eq!(Concurrent::of(text), expected, "{text}");
        }
    }
}

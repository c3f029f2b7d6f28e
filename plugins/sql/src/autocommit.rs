//! Recognises the usual statements that cannot run in a transaction. A dry run only prepares them, so
//! the database would first refuse them at the job's scheduled time.

use aedile_plugin::sql::Dialect;

pub(crate) fn is_required(statement: &str, dialect: Dialect) -> bool {
    let words = statement.split(|character: char| !character.is_alphanumeric() && character != '_');
    let words = words.filter(|word| !word.is_empty()).take(4);
    let words = Vec::from_iter(words.map(str::to_ascii_uppercase));
    let words = Vec::from_iter(words.iter().map(String::as_str));
    // The words of a comment are no keywords.
    let starts_with_word = statement.trim_start().starts_with(char::is_alphabetic);
    starts_with_word
        && match (dialect, &words[..]) {
            (Dialect::Mysql, ["CREATE" | "DROP", ..]) => !words.contains(&"TEMPORARY"),
            (Dialect::Mysql, ["ALTER" | "TRUNCATE" | "RENAME", ..])
            | (Dialect::Mysql, ["OPTIMIZE" | "REPAIR" | "ANALYZE", "TABLE", ..])
            | (_, ["VACUUM", ..])
            | (_, ["CREATE" | "DROP", "INDEX", "CONCURRENTLY", ..])
            | (_, ["CREATE", "UNIQUE", "INDEX", "CONCURRENTLY"])
            | (_, ["REINDEX", _, "CONCURRENTLY", ..]) => true,
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Dialect::{Mysql, Postgres, Sqlite};

    #[test]
    fn only_statements_that_a_transaction_refuses_are_recognised() {
        for (dialect, statement, expected) in [
            (Sqlite, "\n vacuum;", true),
            (Postgres, "VACUUM(ANALYZE) t", true),
            (
                Postgres,
                "CREATE UNIQUE INDEX CONCURRENTLY i ON t (a)",
                true,
            ),
            (Postgres, "REINDEX TABLE CONCURRENTLY t", true),
            (Postgres, "REFRESH MATERIALIZED VIEW CONCURRENTLY v", false),
            (Postgres, "TRUNCATE t", false),
            (Postgres, "-- vacuum follows\nDELETE FROM t", false),
            (Mysql, "TRUNCATE t", true),
            (Mysql, "OPTIMIZE TABLE t", true),
            (Mysql, "CREATE OR REPLACE TEMPORARY TABLE t (a INT)", false),
            (Mysql, "ANALYZE DELETE FROM t", false),
        ] {
            assert_eq!(is_required(statement, dialect), expected, "{statement}");
        }
    }
}

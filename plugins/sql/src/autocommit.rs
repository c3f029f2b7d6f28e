//! Recognises the usual statements that no database runs in a transaction. Unlike the
//! preflight, this needs no database.

use crate::keywords::keywords;

pub(crate) fn is_required(statement: &str) -> bool {
    // Only the database knows where a comment ends.
    if !statement.trim_start().starts_with(char::is_alphabetic) {
        return false;
    }
    let words: Vec<_> = keywords(statement).take(4).collect();
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    matches!(
        words[..],
        ["VACUUM", ..]
            | ["OPTIMIZE" | "REPAIR" | "ANALYZE", "TABLE", ..]
            | ["CREATE" | "DROP", "INDEX", "CONCURRENTLY", ..]
            | ["CREATE", "UNIQUE", "INDEX", "CONCURRENTLY"]
            | ["REINDEX", _, "CONCURRENTLY", ..]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_statements_that_a_transaction_refuses_are_recognised() {
        for (statement, expected) in [
            ("\n vacuum;", true),
            ("VACUUM(ANALYZE) t", true),
            ("CREATE UNIQUE INDEX CONCURRENTLY i ON t (a)", true),
            ("REINDEX TABLE CONCURRENTLY t", true),
            ("OPTIMIZE TABLE t", true),
            ("REFRESH MATERIALIZED VIEW CONCURRENTLY v", false),
            ("ANALYZE t", false),
            ("-- vacuum follows\nDELETE FROM t", false),
        ] {
            assert_eq!(is_required(statement), expected, "{statement}");
        }
    }
}

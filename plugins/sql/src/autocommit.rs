//! Recognises the usual statements that no database runs in a transaction. Unlike the
//! preflight, this needs no database.

pub(crate) fn is_required(statement: &str) -> bool {
    // The words of a comment are no keywords.
    if !statement.trim_start().starts_with(char::is_alphabetic) {
        return false;
    }
    let words = statement.split(|character: char| !character.is_alphanumeric() && character != '_');
    let words = words.filter(|word| !word.is_empty()).take(4);
    let words = Vec::from_iter(words.map(str::to_ascii_uppercase));
    matches!(
        Vec::from_iter(words.iter().map(String::as_str))[..],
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

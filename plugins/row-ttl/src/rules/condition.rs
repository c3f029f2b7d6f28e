//! Checks that `where` cannot reach beyond the parentheses that enclose it.
//!
//! Whatever a server's settings could make it read differently is refused.

use std::str::Chars;

use aedile_plugin::sql::Dialect;

/// Accepts a condition that suits any dialect. A tick checks it again for its own.
pub(crate) fn parse(text: &str) -> Result<String, String> {
    check(text, Dialect::Postgres)
        .or_else(|problem| check(text, Dialect::Mysql).map_err(|_| problem))
        .or_else(|problem| check(text, Dialect::Sqlite).map_err(|_| problem))?;
    Ok(text.to_owned())
}

pub(crate) fn check(text: &str, dialect: Dialect) -> Result<(), &'static str> {
    const UNBALANCED: &str = "its parentheses are not balanced";
    const COMMENT: &str = "it cannot contain a comment";
    const PLACEHOLDER: &str = "it cannot contain a placeholder or an unquoted `$`; write the value";
    if text.trim().is_empty() {
        return Err("it is empty; leave it out to expire all rows");
    }
    if text.contains('\0') {
        return Err("it cannot contain a NUL character");
    }
    let mut depth = 0_usize;
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        match (character, dialect) {
            ('\'' | '"', _) | ('`', Dialect::Mysql | Dialect::Sqlite) => {
                skip_quoted(&mut rest, character)?;
            }
            ('[', Dialect::Sqlite) => skip_quoted(&mut rest, ']')?,
            ('(', _) => depth += 1,
            (')', _) => depth = depth.checked_sub(1).ok_or(UNBALANCED)?,
            (';', _) => return Err("it must be one condition, without a semicolon"),
            ('-', _) if rest.as_str().starts_with('-') => return Err(COMMENT),
            ('/', _) if rest.as_str().starts_with('*') => return Err(COMMENT),
            ('#', Dialect::Mysql) => return Err(COMMENT),
            // On PostgreSQL, these are operators.
            ('?', Dialect::Mysql | Dialect::Sqlite) | (':' | '@' | '#', Dialect::Sqlite) => {
                return Err(PLACEHOLDER);
            }
            ('$', _) => return Err(PLACEHOLDER),
            _ => {}
        }
    }
    if depth == 0 { Ok(()) } else { Err(UNBALANCED) }
}

/// Whether a condition asks MySQL for the time in the session's zone.
pub(crate) fn reads_clock(text: &str) -> bool {
    const CLOCKS: [&str; 9] = [
        "now",
        "sysdate",
        "curdate",
        "curtime",
        "current_date",
        "current_time",
        "current_timestamp",
        "localtime",
        "localtimestamp",
    ];
    let outside_strings = text.split('\'').step_by(2);
    let mut words = outside_strings.flat_map(|part| {
        part.split(|character: char| !character.is_alphanumeric() && character != '_')
    });
    words.any(|word| CLOCKS.iter().any(|clock| word.eq_ignore_ascii_case(clock)))
}

/// A doubled quote needs no rule: it reads as two adjacent strings.
fn skip_quoted(rest: &mut Chars<'_>, quote: char) -> Result<(), &'static str> {
    let (inside, after) = (rest.as_str().split_once(quote)).ok_or("a quote is not closed")?;
    let backslashes = inside.len() - inside.trim_end_matches('\\').len();
    if !backslashes.is_multiple_of(2) {
        return Err("a backslash before a quote is ambiguous; double the quote instead");
    }
    *rest = after.chars();
    Ok(())
}

#[cfg(test)]
mod tests {
    use Dialect::{Mysql, Postgres, Sqlite};

    use super::*;

    #[test]
    fn nothing_escapes_the_parentheses() {
        for text in [
            " ",
            "a) OR (b",
            "(a",
            "a -- note",
            "a /* note */",
            "a; DROP TABLE t",
            "a = $1",
            "a = $$($$) OR (b = $$)$$",
            "a = 'open",
            r"a = '\' (') OR (b = '\' )'",
            "a\0",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn quoted_text_is_not_examined() {
        for text in [
            "a OR (b AND c - -1 > 0)",
            "a = 'it''s -- ); ? $1 /*'",
            r#""odd)name" LIKE 'x\_%\\'"#,
        ] {
            for dialect in [Postgres, Mysql, Sqlite] {
                assert_eq!(check(text, dialect), Ok(()), "{text}");
            }
        }
    }

    #[test]
    fn only_the_local_clock_is_recognised() {
        assert!(reads_clock("a = 'x' AND ends<Now()"));
        assert!(!reads_clock("known = 'now' AND ends < UTC_TIMESTAMP()"));
    }

    #[test]
    fn each_dialect_has_its_own_symbols() {
        for (text, accepting) in [
            ("tags ? 'old'", &[Postgres][..]),
            ("a # b", &[Postgres]),
            ("a = :name", &[Postgres, Mysql]),
            ("`a)` = 1", &[Mysql, Sqlite]),
            ("`(`) OR (`)`", &[Postgres]),
            ("[a)] = 1", &[Sqlite]),
        ] {
            for dialect in [Postgres, Mysql, Sqlite] {
                let is_accepted = check(text, dialect).is_ok();
                assert_eq!(is_accepted, accepting.contains(&dialect), "{text}");
            }
        }
    }
}

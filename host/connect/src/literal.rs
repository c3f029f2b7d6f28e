//! Encodes values as SQL literals, for simple queries, which cannot bind parameters.
//!
//! ```
//! use aedile_connect::{Literal, Syntax};
//!
//! let values = [Literal::Text("it's"), Literal::Integer(7)];
//! assert_eq!(Syntax::Sqlite.inline("SELECT $1, $2", &values), "SELECT 'it''s', 7");
//! ```

/// A value to embed in a statement.
#[derive(Clone, Copy, Debug)]
pub enum Literal<'a> {
    /// A 64-bit integer.
    Integer(i64),
    /// A null integer.
    Null,
    /// A boolean.
    Bool(bool),
    /// Quoted text. NUL characters are dropped, because PostgreSQL cannot store them.
    Text(&'a str),
    /// Hex-encoded text, which is also safe inside a dollar-quoted block.
    HexText(&'a str),
    /// A binary string.
    Bytes(&'a [u8]),
}

/// A database's syntax for literals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// SQLite.
    Sqlite,
    /// PostgreSQL.
    Postgres,
    /// MariaDB and MySQL. The session's SQL mode must not include `NO_BACKSLASH_ESCAPES`.
    Mariadb,
}

impl Syntax {
    /// Encodes one value.
    pub fn encode(self, value: Literal<'_>) -> String {
        match (value, self) {
            // Unquoted, `i64::MIN` would be cast before it is negated, and overflow.
            (Literal::Integer(value), Self::Postgres) => format!("'{value}'::bigint"),
            (Literal::Integer(value), _) => value.to_string(),
            (Literal::Null, Self::Postgres) => "NULL::bigint".to_owned(),
            (Literal::Null, _) => "NULL".to_owned(),
            (Literal::Bool(value), _) => value.to_string(),
            (Literal::Text(text), _) => {
                let text = text.replace('\0', "").replace('\'', "''");
                match self {
                    Self::Sqlite => format!("'{text}'"),
                    // An escape string does not depend on `standard_conforming_strings`.
                    Self::Postgres => format!("E'{}'", text.replace('\\', r"\\")),
                    Self::Mariadb => format!("'{}'", text.replace('\\', r"\\")),
                }
            }
            (Literal::HexText(text), _) => {
                let bytes = self.encode(Literal::Bytes(text.as_bytes()));
                match self {
                    Self::Sqlite => format!("CAST({bytes} AS TEXT)"),
                    Self::Postgres => format!("convert_from({bytes}, 'UTF8')"),
                    Self::Mariadb => format!("_utf8mb4 {bytes}"),
                }
            }
            (Literal::Bytes(bytes), Self::Postgres) => {
                format!(r"E'\\x{}'::bytea", hex::encode(bytes))
            }
            (Literal::Bytes(bytes), _) => format!("x'{}'", hex::encode(bytes)),
        }
    }

    /// Replaces the placeholders `$1`, `$2`, … with the encoded values.
    pub fn inline(self, sql: &str, values: &[Literal<'_>]) -> String {
        substitute(sql, values, |value| self.encode(*value))
    }
}

/// Replaces each placeholder `$n` with the rendering of the nth value, from left to right.
///
/// Replacements are not scanned again. A `$` without a matching value is kept, so that the
/// server reports it. `sql` must be a trusted template: its quoting is not parsed.
pub fn substitute<T>(sql: &str, values: &[T], mut render: impl FnMut(&T) -> String) -> String {
    let mut parts = sql.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit());
        let number = part[..part.len() - rest.len()].parse::<usize>().ok();
        match number.and_then(|number| values.get(number.checked_sub(1)?)) {
            Some(value) => text.extend([render(value).as_str(), rest]),
            None => text.extend(["$", part]),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_escape_its_literal() {
        let values = [
            Literal::Text("a'; DROP TABLE x; --\\' $1 \0é"),
            Literal::Integer(i64::MIN),
            Literal::Null,
        ];
        for (syntax, expected) in [
            (
                Syntax::Postgres,
                r"E'a''; DROP TABLE x; --\\'' $1 é', '-9223372036854775808'::bigint, NULL::bigint",
            ),
            (
                Syntax::Mariadb,
                r"'a''; DROP TABLE x; --\\'' $1 é', -9223372036854775808, NULL",
            ),
            (
                Syntax::Sqlite,
                r"'a''; DROP TABLE x; --\'' $1 é', -9223372036854775808, NULL",
            ),
        ] {
            assert_eq!(syntax.inline("$1, $2, $3", &values), expected);
        }
    }

    #[test]
    fn hex_text_hides_quotes_and_dollar_signs() {
        for (syntax, expected) in [
            (Syntax::Postgres, r"convert_from(E'\\x2724'::bytea, 'UTF8')"),
            (Syntax::Mariadb, "_utf8mb4 x'2724'"),
            (Syntax::Sqlite, "CAST(x'2724' AS TEXT)"),
        ] {
            assert_eq!(syntax.encode(Literal::HexText("'$")), expected);
        }
    }

    #[test]
    fn only_placeholders_with_a_value_are_replaced() {
        let values = [Literal::Bool(true), Literal::Text("$1")];
        let inline = |sql| Syntax::Postgres.inline(sql, &values);
        assert_eq!(inline("$2 $1$"), "E'$1' true$");
        assert_eq!(inline("$3 $0 $x $10"), "$3 $0 $x $10");
    }
}

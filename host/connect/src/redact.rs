//! Removes stored values from servers' error messages, which end up in logs.

use sqlx::error::DatabaseError;
use sqlx::postgres::PgDatabaseError;

use crate::mariadb;
use crate::mask::HIDDEN;

/// The errors of MariaDB and MySQL that quote a duplicate or invalid value.
const MARIADB_QUOTES_VALUE: [u16; 9] = [1062, 1292, 1300, 1366, 1367, 1411, 1525, 1586, 3854];
const MARIADB_SYNTAX: u16 = 1064;
const MARIADB_SIGNAL: u16 = 1644;
const SQLITE_RAISE: &str = "1811";
const POSTGRES_SYNTAX: &str = "42601";
/// The class of SQLSTATEs for invalid values.
const DATA_EXCEPTION: &str = "22";

/// The quotation marks of PostgreSQL's messages and their translations.
pub const POSTGRES_QUOTES: [char; 3] = ['"', '«', '»'];

/// A word with this many hexadecimal digits is taken for a row. No 64-bit number is as long.
const ROW_DIGITS: usize = 21;

/// A PostgreSQL message without the value that the server has quoted in it.
pub fn postgres_message(sqlstate: &str, message: &str) -> String {
    let quoted = message.split_once(POSTGRES_QUOTES);
    let Some((before, rest)) = quoted.filter(|_| sqlstate.starts_with(DATA_EXCEPTION)) else {
        return message.to_owned();
    };
    let after = rest
        .rsplit_once(POSTGRES_QUOTES)
        .map_or("", |(_, after)| after);
    format!("{before}\"{HIDDEN}\"{after}")
}

/// The same for MariaDB and MySQL. The name of the key or column stays.
pub fn mariadb_message(number: u16, message: &str) -> String {
    let quoted = message.split_once('\'');
    let Some((before, rest)) = quoted.filter(|_| MARIADB_QUOTES_VALUE.contains(&number)) else {
        return message.to_owned();
    };
    let endings = ["' for key ", "' for column ", "' for function "];
    let end = endings.iter().filter_map(|ending| rest.rfind(ending)).max();
    let after = end.map_or("'", |end| &rest[end..]);
    format!("{before}'{HIDDEN}{after}")
}

/// The message for a statement on the metadata, whose text can contain rows too.
pub fn metadata_message(error: &dyn DatabaseError) -> String {
    let code = error.code().unwrap_or_default();
    let number = mariadb::error_number(error);
    let routine = error.try_downcast_ref().and_then(PgDatabaseError::routine);
    let withheld =
        |what: &str| format!("{what} (code {code}); its message is omitted, as it can quote a row");
    if routine == Some("exec_stmt_raise") || number == Some(MARIADB_SIGNAL) || code == SQLITE_RAISE
    {
        return withheld("a trigger raised an error");
    }
    if code == POSTGRES_SYNTAX || number == Some(MARIADB_SYNTAX) {
        return withheld("the server reported a syntax error");
    }
    without_rows(&match number {
        Some(number) => mariadb_message(number, error.message()),
        None => postgres_message(&code, error.message()),
    })
}

/// Some proxies repeat the statement in every error.
fn without_rows(message: &str) -> String {
    let has_row = |word: &str| {
        let mut runs = word.split(|c: char| !c.is_ascii_hexdigit());
        runs.any(|digits| digits.len() >= ROW_DIGITS)
    };
    let words = message.split(' ');
    words
        .map(|word| if has_row(word) { HIDDEN } else { word })
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_hidden_and_names_stay() {
        assert_eq!(
            postgres_message("22003", r#"value "1"2" is out of range"#),
            r#"value "***" is out of range"#
        );
        let missing = r#"relation "t" does not exist"#;
        assert_eq!(postgres_message("42P01", missing), missing);
        assert_eq!(
            mariadb_message(1062, "Duplicate entry 'a' for key b' for key 'name'"),
            "Duplicate entry '***' for key 'name'"
        );
        assert_eq!(
            without_rows(&format!("row 12, Sql: X'{}' failed", "6a".repeat(20))),
            "row 12, Sql: *** failed"
        );
    }
}

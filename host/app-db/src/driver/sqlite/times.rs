//! Refuses to compare a time parameter with a column that stores times in another form. Every
//! number is less than any text, so `DELETE … WHERE seen < ?` would delete all rows.

use rusqlite::OptionalExtension as _;
use rusqlite::types::Value as Stored;

use super::values::convert;
use crate::lexer::{Token, tokens};
use crate::value::sql_date_time;
use crate::{Dialect, Error, Value};

/// The length of `YYYY-MM-DD`.
const DATE_LENGTH: usize = 10;

/// A column that a statement reads.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReadColumn {
    pub(super) table: String,
    pub(super) name: String,
}

/// The text that is bound for a date or a point in time.
pub(super) fn bound_text(parameter: &Value) -> Option<String> {
    match parameter {
        Value::Date(text) | Value::DateTime(text) | Value::Instant(text) => {
            Some(sql_date_time(text))
        }
        _ => None,
    }
}

/// The names that a statement compares directly with a string, each with that string.
pub(super) fn comparisons(statement: &str) -> Vec<(&str, &str)> {
    use Token::{Name, Symbol, Text, Word};
    // Reduces `t.seen <= 'x'` to `seen < 'x'`.
    let mut plain = Vec::new();
    for token in tokens(statement, Dialect::Sqlite) {
        match (plain.last(), token) {
            (_, Symbol('.')) => drop(plain.pop()),
            (Some(Symbol('<')), Symbol('=' | '>')) => {}
            _ if token.is("NOT") => {}
            _ if token.is("BETWEEN") || token == Symbol('>') => plain.push(Symbol('<')),
            (_, Name(name)) => plain.push(Word(name)),
            _ => plain.push(token),
        }
    }
    let pairs = plain.windows(3).filter_map(|window| match *window {
        [Word(name), Symbol('<'), Text(text)] | [Text(text), Symbol('<'), Word(name)] => {
            Some((name, text))
        }
        _ => None,
    });
    pairs.collect()
}

/// Judges a comparison by one of the column's values.
pub(super) fn check(
    connection: &rusqlite::Connection,
    column: &ReadColumn,
    time: &str,
) -> Result<(), Error> {
    let [table, name] = [&column.table, &column.name].map(|name| Dialect::Sqlite.quote(name));
    let query = format!("SELECT {name} FROM {table} WHERE {name} <> '' LIMIT 1");
    let sample = connection
        .query_row(&query, [], |row| row.get(0))
        .optional();
    let advice = match sample.map_err(convert)? {
        Some(Stored::Integer(_) | Stored::Real(_)) => {
            "holds numbers; pass a number in its unit, or write unixepoch(?) for seconds".to_owned()
        }
        Some(Stored::Text(text))
            if time.len() > DATE_LENGTH && text.as_bytes().get(DATE_LENGTH) == Some(&b'T') =>
        {
            format!("has a T before the hour; compare julianday({name}) with julianday(?)")
        }
        _ => return Ok(()),
    };
    let message = format!(
        "SQLite would compare a time parameter as the text YYYY-MM-DD HH:MM:SS, but {table}.{name} {advice}"
    );
    Err(Error::of_sqlstate("42804", message))
}

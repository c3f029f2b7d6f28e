//! Encodes a statement and its parameters for each database.

use std::fmt::Write as _;

use aedile_clock::UnixMillis;
use sqlx::{Arguments as _, AssertSqlSafe, Database, Encode, Type};

use super::to_column;
use crate::url::Backend;

/// A parameter.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Integer(i64),
    Text(String),
    Bytes(Vec<u8>),
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::Integer(value)
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Integer(to_column(value))
    }
}

impl From<UnixMillis> for Value {
    fn from(value: UnixMillis) -> Self {
        Self::Integer(value.0)
    }
}

impl From<&String> for Value {
    fn from(value: &String) -> Self {
        Self::Text(value.clone())
    }
}

/// A prepared statement with its arguments or, if they are `None`, a simple query.
pub(super) type Sent<D> = (AssertSqlSafe<String>, Option<<D as Database>::Arguments>);

/// A statement to prepare.
pub(super) fn prepared<D: Database>(
    backend: Backend,
    sql: &str,
    values: &[Value],
) -> Result<Sent<D>, sqlx::Error>
where
    for<'v> i64: Encode<'v, D> + Type<D>,
    for<'v> String: Encode<'v, D> + Type<D>,
    for<'v> Vec<u8>: Encode<'v, D> + Type<D>,
{
    let (sql, values) = match backend {
        Backend::Mariadb => unnumbered(sql, values),
        Backend::Sqlite | Backend::Postgres => (sql.to_owned(), values.to_vec()),
    };
    let mut arguments = D::Arguments::default();
    for value in values {
        let added = match value {
            Value::Integer(value) => arguments.add(value),
            Value::Text(value) => arguments.add(value),
            Value::Bytes(value) => arguments.add(value),
        };
        added.map_err(sqlx::Error::Encode)?;
    }
    Ok((AssertSqlSafe(sql), Some(arguments)))
}

/// A PostgreSQL simple query that starts with `settings` and has its values inlined.
pub(super) fn plain<D: Database>(settings: &str, sql: &str, values: &[Value]) -> Sent<D> {
    let sql = filled(sql, values, |value, text| {
        let _ = match value {
            Value::Integer(value) => write!(text, "'{value}'::bigint"),
            Value::Text(value) => write!(text, "{}", text_literal(value)),
            Value::Bytes(value) => write!(text, "{}", bytes_literal(value)),
        };
    });
    (AssertSqlSafe(format!("{settings}{sql}")), None)
}

/// Bytes as PostgreSQL writes them.
pub(super) fn bytes_literal(bytes: &[u8]) -> String {
    format!("'\\x{}'::bytea", hex::encode(bytes))
}

/// Text as PostgreSQL writes it, whatever it holds.
pub(super) fn text_literal(text: &str) -> String {
    format!("convert_from({}, 'UTF8')", bytes_literal(text.as_bytes()))
}

/// Rewrites `$n` placeholders to `?` and lists the values in order of use.
fn unnumbered(sql: &str, values: &[Value]) -> (String, Vec<Value>) {
    let mut given = Vec::with_capacity(values.len());
    let text = filled(sql, values, |value, text| {
        given.push(value.clone());
        text.push('?');
    });
    (text, given)
}

/// A statement in which something else stands in the place of each parameter.
fn filled(sql: &str, values: &[Value], mut fill: impl FnMut(&Value, &mut String)) -> String {
    let mut parts = sql.split('$');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let digits = part.len() - part.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let number: usize = part[..digits].parse().unwrap_or(0);
        if let Some(value) = number.checked_sub(1).and_then(|at| values.get(at)) {
            fill(value, &mut text);
        }
        text.push_str(&part[digits..]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_without_a_number_is_given_where_it_stands() {
        let values = [Value::Integer(7), Value::Text("x".to_owned())];
        let (sql, given) = unnumbered("a = $1 AND (b = $2 OR c = $1) LIMIT $2", &values);
        assert_eq!(sql, "a = ? AND (b = ? OR c = ?) LIMIT ?");
        assert!(
            matches!(
                &given[..],
                [
                    Value::Integer(7),
                    Value::Text(_),
                    Value::Integer(7),
                    Value::Text(_)
                ]
            ),
            "{given:?}"
        );
    }

    #[test]
    fn a_value_in_plain_text_is_nothing_but_a_value() {
        let values = [
            Value::Integer(i64::MIN),
            Value::Text("'$1".to_owned()),
            Value::Bytes(vec![0, 255]),
        ];
        let (AssertSqlSafe(sql), arguments) =
            plain::<sqlx::Postgres>("SET x; ", "SELECT $2, $3 LIMIT $1", &values);
        assert_eq!(
            sql,
            "SET x; SELECT convert_from('\\x272431'::bytea, 'UTF8'), '\\x00ff'::bytea \
             LIMIT '-9223372036854775808'::bigint"
        );
        assert!(arguments.is_none());
    }
}

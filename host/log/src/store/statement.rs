//! Encodes a statement and its parameters for each database.

use aedile_clock::UnixMillis;
use aedile_connect::{Literal, Syntax, substitute};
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
pub(super) type EncodedStatement<D> = (AssertSqlSafe<String>, Option<<D as Database>::Arguments>);

/// A statement to prepare.
pub(super) fn prepared<D: Database>(
    backend: Backend,
    sql: &str,
    values: &[Value],
) -> Result<EncodedStatement<D>, sqlx::Error>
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
pub(super) fn plain<D: Database>(
    settings: &str,
    sql: &str,
    values: &[Value],
) -> EncodedStatement<D> {
    let sql = substitute(sql, values, |value| {
        Syntax::Postgres.encode(match value {
            Value::Integer(value) => Literal::Integer(*value),
            Value::Text(value) => Literal::HexText(value),
            Value::Bytes(value) => Literal::Bytes(value),
        })
    });
    (AssertSqlSafe(format!("{settings}{sql}")), None)
}

/// Rewrites `$n` placeholders to `?` and lists the values in order of use.
fn unnumbered(sql: &str, values: &[Value]) -> (String, Vec<Value>) {
    let mut given = Vec::with_capacity(values.len());
    let text = substitute(sql, values, |value| {
        given.push(value.clone());
        "?".to_owned()
    });
    (text, given)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positional_parameters_are_listed_in_order_of_use() {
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
    fn inlined_values_are_escaped() {
        let values = [
            Value::Integer(i64::MIN),
            Value::Text("'$1".to_owned()),
            Value::Bytes(vec![0, 255]),
        ];
        let (AssertSqlSafe(sql), arguments) =
            plain::<sqlx::Postgres>("SET x; ", "SELECT $2, $3 LIMIT $1", &values);
        assert_eq!(
            sql,
            "SET x; SELECT convert_from(E'\\\\x272431'::bytea, 'UTF8'), E'\\\\x00ff'::bytea \
             LIMIT '-9223372036854775808'::bigint"
        );
        assert!(arguments.is_none());
    }
}

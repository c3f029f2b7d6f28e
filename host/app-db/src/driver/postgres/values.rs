//! Values in PostgreSQL's text format.

use std::fmt::{self, Write as _};

use bytes::BytesMut;
use postgres_protocol::{IsNull, Oid};

use crate::Value;

/// The server infers the type, as it does for a quoted literal.
const INFERRED: Oid = 0;
const BOOL: Oid = 16;
const BYTEA: Oid = 17;
const INT8: Oid = 20;
const INT2: Oid = 21;
const INT4: Oid = 23;
const OID: Oid = 26;
const JSON: Oid = 114;
const FLOAT4: Oid = 700;
const FLOAT8: Oid = 701;
const DATE: Oid = 1082;
const TIME: Oid = 1083;
const TIMESTAMP: Oid = 1114;
const TIMESTAMPTZ: Oid = 1184;
const NUMERIC: Oid = 1700;
const JSONB: Oid = 3802;

/// The names of the common types. Others would need a query of the catalog.
pub(super) fn type_name(oid: Oid) -> &'static str {
    match oid {
        BOOL => "bool",
        BYTEA => "bytea",
        INT8 => "int8",
        INT2 => "int2",
        INT4 => "int4",
        OID => "oid",
        JSON => "json",
        FLOAT4 => "float4",
        FLOAT8 => "float8",
        DATE => "date",
        TIME => "time",
        TIMESTAMP => "timestamp",
        TIMESTAMPTZ => "timestamptz",
        NUMERIC => "numeric",
        JSONB => "jsonb",
        19 => "name",
        25 => "text",
        869 => "inet",
        1042 => "bpchar",
        1043 => "varchar",
        1186 => "interval",
        1266 => "timetz",
        2950 => "uuid",
        _ => "",
    }
}

/// The type that the same value would have as a literal.
pub(super) fn parameter_type(value: &Value) -> Oid {
    match value {
        Value::Null | Value::Text(_) | Value::Json(_) => INFERRED,
        Value::Boolean(_) => BOOL,
        Value::Integer(number) if i32::try_from(*number).is_ok() => INT4,
        Value::Integer(_) => INT8,
        Value::Real(_) => FLOAT8,
        Value::Decimal(_) => NUMERIC,
        Value::Bytes(_) => BYTEA,
        Value::Date(_) => DATE,
        Value::Time(_) => TIME,
        Value::DateTime(_) => TIMESTAMP,
        Value::Instant(_) => TIMESTAMPTZ,
    }
}

pub(super) fn encode(value: &Value, output: &mut BytesMut) -> Result<IsNull, fmt::Error> {
    match value {
        Value::Null => return Ok(IsNull::Yes),
        Value::Boolean(value) => write!(output, "{value}"),
        Value::Integer(number) => write!(output, "{number}"),
        Value::Real(number) => write!(output, "{number:e}"),
        Value::Bytes(bytes) => write!(output, "\\x{}", hex::encode(bytes)),
        text => output.write_str(text.as_str().unwrap_or_default()),
    }?;
    Ok(IsNull::No)
}

pub(super) fn decode(oid: Oid, field: &[u8]) -> Value {
    let typed = str::from_utf8(field).ok().and_then(|text| {
        Some(match oid {
            BOOL => Value::Boolean(text == "t"),
            INT2 | INT4 | INT8 | OID => Value::Integer(text.parse().ok()?),
            FLOAT4 | FLOAT8 => Value::Real(text.parse().ok()?),
            BYTEA => Value::Bytes(hex::decode(text.strip_prefix("\\x")?).ok()?),
            NUMERIC => Value::Decimal(text.to_owned()),
            DATE => Value::Date(text.to_owned()),
            TIME => Value::Time(text.to_owned()),
            TIMESTAMP => Value::DateTime(text.to_owned()),
            TIMESTAMPTZ => Value::Instant(text.to_owned()),
            JSON | JSONB => Value::Json(text.to_owned()),
            _ => return None,
        })
    });
    typed.map_or_else(|| Value::text_or_bytes(field), Value::into_field)
}

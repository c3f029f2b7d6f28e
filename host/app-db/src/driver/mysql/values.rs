//! Values in MySQL's binary format.

use sqlx::encode::IsNull;
use sqlx::error::BoxDynError;
use sqlx::mysql::{MySqlArguments, MySqlColumn, MySqlRow, MySqlTypeInfo};
use sqlx::{Arguments as _, Column as _, Encode, MySql, Row as _, Type, TypeInfo as _};

use crate::value::sql_date_time;
use crate::{Column, Value};

/// A number's text with the type `DECIMAL`. The server would compute with a string as with a float.
struct Decimal<'a>(&'a str, &'a MySqlTypeInfo);

impl Type<MySql> for Decimal<'_> {
    fn type_info() -> MySqlTypeInfo {
        <str as Type<MySql>>::type_info()
    }
}

impl Encode<'_, MySql> for Decimal<'_> {
    fn encode_by_ref(&self, buffer: &mut Vec<u8>) -> Result<IsNull, BoxDynError> {
        <&str as Encode<MySql>>::encode_by_ref(&self.0, buffer)
    }

    fn produces(&self) -> Option<MySqlTypeInfo> {
        Some(self.1.clone())
    }
}

pub(super) fn encode(
    parameters: &[Value],
    decimal: &MySqlTypeInfo,
) -> Result<MySqlArguments, BoxDynError> {
    let mut arguments = MySqlArguments::default();
    for parameter in parameters {
        match parameter {
            Value::Boolean(value) => arguments.add(value),
            Value::Integer(number) => arguments.add(number),
            Value::Real(number) => arguments.add(number),
            Value::Decimal(text) => arguments.add(Decimal(text, decimal)),
            Value::Bytes(bytes) => arguments.add(bytes.as_slice()),
            Value::DateTime(text) | Value::Instant(text) => arguments.add(sql_date_time(text)),
            text_or_null => arguments.add(text_or_null.as_str()),
        }?;
    }
    Ok(arguments)
}

pub(super) fn columns(columns: &[MySqlColumn]) -> Vec<Column> {
    let describe = |column: &MySqlColumn| Column::new(column.name(), column.type_info().name());
    columns.iter().map(describe).collect()
}

/// An instant in the result is still in the session's time zone.
pub(super) fn decode(row: &MySqlRow) -> Result<Vec<Value>, sqlx::Error> {
    row.columns()
        .iter()
        .map(|column| field(row, column))
        .collect()
}

fn field(row: &MySqlRow, column: &MySqlColumn) -> Result<Value, sqlx::Error> {
    let (index, column_type) = (column.ordinal(), column.type_info());
    // An `Option` would turn zero dates into nulls.
    let Ok(bytes) = row.try_get_unchecked::<&[u8], _>(index) else {
        return Ok(Value::Null);
    };
    let name = column_type.name();
    let is_unsigned = <u64 as Type<MySql>>::compatible(column_type);
    let value = match name {
        _ if is_unsigned || name == "BIT" => {
            let number: u64 = row.try_get_unchecked(index)?;
            i64::try_from(number)
                .map_or_else(|_| Value::Decimal(number.to_string()), Value::Integer)
        }
        "BOOLEAN" | "TINYINT" | "SMALLINT" | "MEDIUMINT" | "INT" | "BIGINT" | "YEAR" => {
            Value::Integer(row.try_get_unchecked(index)?)
        }
        "FLOAT" => Value::Real(row.try_get_unchecked::<f32, _>(index)?.into()),
        "DOUBLE" => Value::Real(row.try_get_unchecked(index)?),
        "DECIMAL" => Value::Decimal(row.try_get_unchecked(index)?),
        "JSON" => Value::Json(row.try_get_unchecked(index)?),
        "DATE" => Value::Date(date(bytes)),
        "TIME" => Value::Time(time(bytes)),
        "DATETIME" | "TIMESTAMP" => Value::DateTime(date_time(bytes)),
        _ if <str as Type<MySql>>::compatible(column_type) => Value::text_or_bytes(bytes),
        _ => Value::Bytes(bytes.to_vec()),
    };
    Ok(match value.into_field() {
        Value::DateTime(local) if name == "TIMESTAMP" => Value::Instant(local),
        value => value,
    })
}

/// The fields of a date or time. They follow a length, and trailing zeros are left out.
fn fields<const N: usize>(bytes: &[u8]) -> [u8; N] {
    std::array::from_fn(|index| bytes.get(index + 1).copied().unwrap_or(0))
}

fn date(bytes: &[u8]) -> String {
    let [year @ .., month, day] = fields::<4>(bytes);
    format!("{:04}-{month:02}-{day:02}", u16::from_le_bytes(year))
}

fn date_time(bytes: &[u8]) -> String {
    let [_, _, _, _, time @ ..] = fields::<11>(bytes);
    format!("{} {}", date(bytes), clock_time(0, time))
}

/// A `TIME` is a duration of less than 35 days, which can be negative.
fn time(bytes: &[u8]) -> String {
    let [negative, days, _, _, _, time @ ..] = fields::<12>(bytes);
    let sign = if negative == 0 { "" } else { "-" };
    format!("{sign}{}", clock_time(days, time))
}

fn clock_time(days: u8, [hour, minute, second, microseconds @ ..]: [u8; 7]) -> String {
    let hours = u32::from(days) * 24 + u32::from(hour);
    match u32::from_le_bytes(microseconds) {
        0 => format!("{hours:02}:{minute:02}:{second:02}"),
        fraction => format!("{hours:02}:{minute:02}:{second:02}.{fraction:06}"),
    }
}

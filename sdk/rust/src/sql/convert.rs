//! Conversions between Rust's types and [`Value`].

use super::Value;

/// A type that can be a parameter. Pass a decimal, date or time as a [`Value`], and any other
/// type, such as a UUID, as text.
pub trait ToSql {
    /// The value to send.
    fn to_sql(&self) -> Value;
}

/// A type that a field can be read as.
///
/// | Type | Fields |
/// |---|---|
/// | `bool` | Booleans, 0 and 1 |
/// | Integers | Integers and whole decimals that fit |
/// | `f64` | Any number, rounded if necessary |
/// | `String` | Text, and the exact text of numbers, dates, times and JSON |
/// | `Vec<u8>` | Bytes and text |
/// | `SystemTime` | Timestamps, also as text; one without a zone is in UTC. In Wasm, none before 1970 |
/// | `serde_json::Value` | JSON, also as text, unless it would round a number |
/// | `Option<T>` | `NULL`, and those of `T` |
/// | [`Value`] | All, unchanged. Use it for a cursor of any type |
pub trait FromSql: Sized {
    /// Converts a field, or returns `None` if this type cannot hold it.
    fn from_sql(value: &Value) -> Option<Self>;
}

/// The parameters of a statement: `()`, a tuple of up to 12, or an array, slice or `Vec`.
pub trait Parameters {
    /// The values to send, in order.
    fn to_values(&self) -> Vec<Value>;
}

impl<P: Parameters + ?Sized> Parameters for &P {
    fn to_values(&self) -> Vec<Value> {
        P::to_values(self)
    }
}

impl<T: ToSql> Parameters for [T] {
    fn to_values(&self) -> Vec<Value> {
        self.iter().map(T::to_sql).collect()
    }
}

impl<T: ToSql, const N: usize> Parameters for [T; N] {
    fn to_values(&self) -> Vec<Value> {
        self.as_slice().to_values()
    }
}

impl<T: ToSql> Parameters for Vec<T> {
    fn to_values(&self) -> Vec<Value> {
        self.as_slice().to_values()
    }
}

impl Parameters for () {
    fn to_values(&self) -> Vec<Value> {
        Vec::new()
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: ToSql, $($rest: ToSql),*> Parameters for ($first, $($rest),*) {
            #[allow(non_snake_case, reason = "the fields are named after their types")]
            fn to_values(&self) -> Vec<Value> {
                let ($first, $($rest),*) = self;
                vec![$first.to_sql(), $($rest.to_sql()),*]
            }
        }
        tuples!($($rest)*);
    };
}
tuples!(A B C D E F G H I J K L);

impl<T: ToSql + ?Sized> ToSql for &T {
    fn to_sql(&self) -> Value {
        T::to_sql(self)
    }
}

impl ToSql for Value {
    fn to_sql(&self) -> Value {
        self.clone()
    }
}

impl FromSql for Value {
    fn from_sql(value: &Value) -> Option<Self> {
        Some(value.clone())
    }
}

impl<T: ToSql> ToSql for Option<T> {
    fn to_sql(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_sql)
    }
}

impl<T: FromSql> FromSql for Option<T> {
    fn from_sql(value: &Value) -> Option<Self> {
        match value {
            Value::Null => Some(None),
            _ => T::from_sql(value).map(Some),
        }
    }
}

macro_rules! variants {
    ($($source:ty => $variant:ident),*) => {$(
        impl ToSql for $source {
            fn to_sql(&self) -> Value {
                Value::$variant(self.to_owned())
            }
        }
    )*};
}
variants!(bool => Boolean, f64 => Real, str => Text, String => Text, [u8] => Bytes, Vec<u8> => Bytes);

impl<const N: usize> ToSql for [u8; N] {
    fn to_sql(&self) -> Value {
        Value::Bytes(self.to_vec())
    }
}

macro_rules! integers {
    ($($integer:ty)*) => {$(
        impl ToSql for $integer {
            fn to_sql(&self) -> Value {
                integer_to_sql(*self)
            }
        }

        impl FromSql for $integer {
            fn from_sql(value: &Value) -> Option<Self> {
                integer_from_sql(value)
            }
        }
    )*};
}
// Without `u8`, bytes cannot be mistaken for a list of parameters.
integers!(i8 i16 i32 i64 i128 isize u16 u32 u64 u128 usize);

fn integer_to_sql(integer: impl Copy + ToString + TryInto<i64>) -> Value {
    match integer.try_into() {
        Ok(small) => Value::Integer(small),
        Err(_) => Value::Decimal(integer.to_string()),
    }
}

fn integer_from_sql<T: TryFrom<i64> + std::str::FromStr>(value: &Value) -> Option<T> {
    match value {
        Value::Integer(integer) => T::try_from(*integer).ok(),
        Value::Decimal(digits) => {
            let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
            let is_whole = fraction.bytes().all(|digit| digit == b'0');
            is_whole.then_some(whole)?.parse().ok()
        }
        _ => None,
    }
}

impl FromSql for bool {
    fn from_sql(value: &Value) -> Option<Self> {
        match value {
            Value::Boolean(true) | Value::Integer(1) => Some(true),
            Value::Boolean(false) | Value::Integer(0) => Some(false),
            _ => None,
        }
    }
}

impl FromSql for f64 {
    fn from_sql(value: &Value) -> Option<Self> {
        match value {
            Value::Real(real) => Some(*real),
            Value::Integer(integer) => Some(*integer as Self),
            Value::Decimal(digits) => digits.parse().ok(),
            _ => None,
        }
    }
}

impl FromSql for String {
    fn from_sql(value: &Value) -> Option<Self> {
        match value {
            Value::Text(text)
            | Value::Decimal(text)
            | Value::Date(text)
            | Value::Time(text)
            | Value::DateTime(text)
            | Value::Instant(text)
            | Value::Json(text) => Some(text.clone()),
            Value::Integer(integer) => Some(integer.to_string()),
            Value::Real(real) => Some(real.to_string()),
            Value::Null | Value::Boolean(_) | Value::Bytes(_) => None,
        }
    }
}

impl FromSql for Vec<u8> {
    fn from_sql(value: &Value) -> Option<Self> {
        match value {
            Value::Bytes(bytes) => Some(bytes.clone()),
            Value::Text(text) => Some(text.clone().into_bytes()),
            _ => None,
        }
    }
}

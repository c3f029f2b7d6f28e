//! JSON fields, read without rounding a number.
//!
//! The features of `serde_json` that do this would enlarge or change every plugin. So the numbers
//! are parsed here, and it sees only their positions in a list.

use serde_json::{Number, Value as Json};

use super::{FromSql, ToSql, Value};

impl ToSql for Json {
    fn to_sql(&self) -> Value {
        Value::Json(self.to_string())
    }
}

impl FromSql for Json {
    fn from_sql(value: &Value) -> Option<Self> {
        match value {
            Value::Json(text) | Value::Text(text) => parse(text),
            _ => None,
        }
    }
}

/// Parses JSON, unless it is malformed or a number would be rounded.
pub(super) fn parse(text: &str) -> Option<Json> {
    let (indexed, numbers) = extract_numbers(text)?;
    let mut json = indexed.parse().ok()?;
    restore_numbers(&mut json, &numbers)?;
    Some(json)
}

fn extract_numbers(mut rest: &str) -> Option<(String, Vec<Number>)> {
    let (mut indexed, mut numbers) = (String::new(), Vec::new());
    while let Some(start) = rest.find(|next| matches!(next, '"' | '-' | '0'..='9')) {
        indexed.push_str(&rest[..start]);
        let token;
        (token, rest) = rest[start..].split_at(token_length(&rest[start..])?);
        if token.starts_with('"') {
            indexed.push_str(token);
        } else {
            indexed.push_str(&numbers.len().to_string());
            numbers.push(exact(token)?);
        }
    }
    Some((indexed + rest, numbers))
}

/// The length of the string or number at the start of `text`.
fn token_length(text: &str) -> Option<usize> {
    let mut tokens = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    tokens.next()?.ok()?;
    Some(tokens.byte_offset())
}

fn exact(token: &str) -> Option<Number> {
    if let Some(integer) = token.parse().ok().and_then(Number::from_i128) {
        return Some(integer);
    }
    let rounded = Number::from_f64(token.parse().ok()?)?;
    (significant_digits(&rounded.to_string()) == significant_digits(token)).then_some(rounded)
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits = mantissa.replace(['-', '.'], "");
    digits.trim_matches('0').to_owned()
}

fn restore_numbers(json: &mut Json, numbers: &[Number]) -> Option<()> {
    let restore = |part| restore_numbers(part, numbers);
    match json {
        Json::Number(index) => *index = numbers.get(index.as_u64()? as usize)?.clone(),
        Json::Array(items) => items.iter_mut().try_for_each(restore)?,
        Json::Object(members) => members.values_mut().try_for_each(restore)?,
        Json::Null | Json::Bool(_) | Json::String(_) => {}
    }
    Some(())
}

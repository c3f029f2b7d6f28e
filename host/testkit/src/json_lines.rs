//! The syntax that the input files of a plugin test share.

use std::collections::BTreeMap;

use aedile_engine::wit::RecordHeader;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::UTF_8;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Passes each line that is not blank to `add`. An error names its line.
pub(crate) fn for_each_line<T: DeserializeOwned>(
    file: &[u8],
    example: &str,
    mut add: impl FnMut(T) -> Result<(), String>,
) -> Result<(), String> {
    let (text, _, is_malformed) = UTF_8.decode(file);
    for (index, line) in text.split('\n').enumerate() {
        let added = if is_malformed && line.contains(char::REPLACEMENT_CHARACTER) {
            Err("it is not UTF-8; save the file as UTF-8".to_owned())
        } else if line.trim().is_empty() {
            Ok(())
        } else {
            parse(line, example).and_then(&mut add)
        };
        added.map_err(|reason| format!("line {}: {reason}", index + 1))?;
    }
    Ok(())
}

fn parse<T: DeserializeOwned>(line: &str, example: &str) -> Result<T, String> {
    if !line.trim_start().starts_with('{') {
        return Err(format!("expected one object such as {example}"));
    }
    let parsed = serde_json::from_str(line);
    parsed.map_err(|error| error.to_string().replace(" at line 1 column", " at column"))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedHeader {
    name: String,
    value: Option<Box<RawValue>>,
    #[serde(alias = "value_base64")]
    value_b64: Option<String>,
}

pub(crate) fn even_if_null<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

pub(crate) fn headers(json: &str) -> Result<Vec<RecordHeader>, String> {
    let listed: Vec<ListedHeader> = match serde_json::from_str::<BTreeMap<_, _>>(json) {
        Ok(by_name) => by_name
            .into_iter()
            .map(|(name, value)| ListedHeader {
                name,
                value,
                value_b64: None,
            })
            .collect(),
        Err(_) => serde_json::from_str(json).map_err(
            |_| "`headers` must be an object, or a list of objects with `name` and `value`",
        )?,
    };
    let mut headers = Vec::new();
    for ListedHeader {
        name,
        value,
        value_b64,
    } in listed
    {
        let value = bytes("value", value, value_b64)?;
        headers.push(RecordHeader { name, value });
    }
    Ok(headers)
}

/// A string gives its contents, null nothing, and any other value its JSON text as it was written.
pub(crate) fn bytes(
    field: &str,
    json: Option<Box<RawValue>>,
    base64: Option<String>,
) -> Result<Option<Vec<u8>>, String> {
    match (json.as_deref().map_or("null", RawValue::get), base64) {
        ("null", None) => Ok(None),
        ("null", Some(text)) => STANDARD
            .decode(text)
            .map(Some)
            .map_err(|_| format!("`{field}_b64` is not Base64")),
        (_, Some(_)) => Err(format!("give `{field}` or `{field}_b64`, not both")),
        (json, None) if json.starts_with('"') => match serde_json::from_str::<String>(json) {
            Ok(text) => Ok(Some(text.into_bytes())),
            Err(_) => Err(format!("`{field}` has an invalid escape")),
        },
        (json, None) => Ok(Some(json.into())),
    }
}

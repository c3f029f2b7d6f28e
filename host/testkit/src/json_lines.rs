//! The syntax that the input files of a plugin test share.

use std::collections::BTreeMap;

use aedile_engine::wit::RecordHeader;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Passes each line that is not blank to `add`. An error names its line.
pub(crate) fn for_each_line<T: DeserializeOwned>(
    file: &[u8],
    example: &str,
    mut add: impl FnMut(T) -> Result<(), String>,
) -> Result<(), String> {
    let mut parse = |text: &[u8]| {
        let text = str::from_utf8(text).map_err(|_| "it is not UTF-8; save the file as UTF-8")?;
        let text = text.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(());
        }
        if !text.trim_start().starts_with('{') {
            return Err(format!("expected one object such as {example}"));
        }
        let line = serde_json::from_str(text);
        add(line.map_err(|error| error.to_string().replace(" at line 1 column", " at column"))?)
    };
    for (index, text) in file.split(|byte| *byte == b'\n').enumerate() {
        parse(text).map_err(|reason| format!("line {}: {reason}", index + 1))?;
    }
    Ok(())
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
    let decode = |header: ListedHeader| {
        Ok(RecordHeader {
            name: header.name,
            value: bytes("value", header.value, header.value_b64)?,
        })
    };
    listed.into_iter().map(decode).collect()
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

//! The JSON Lines format.

use aedile_plugin::StreamRecord;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// One line, with its line break.
pub(crate) fn encode(record: &StreamRecord) -> Vec<u8> {
    let mut line = json!({ "offset": record.offset, "timestamp": record.timestamp });
    if record.key.is_some() {
        set(&mut line, "key", record.key.as_deref());
    }
    if !record.headers.is_empty() {
        let headers = record.headers.iter().map(|header| {
            let mut object = json!({ "name": header.name });
            set(&mut object, "value", header.value.as_deref());
            object
        });
        line["headers"] = headers.collect();
    }
    set(&mut line, "body", record.body.as_deref());
    format!("{line}\n").into_bytes()
}

/// Text goes into `field`, and other bytes into `<field>_base64`.
fn set(object: &mut Value, field: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)) {
        None => object[field] = Value::Null,
        Some(Ok(text)) => object[field] = text.into(),
        Some(Err(bytes)) => object[format!("{field}_base64")] = STANDARD.encode(bytes).into(),
    }
}

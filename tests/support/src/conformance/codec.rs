//! Checks the codec against captured command encodings and corrupt payloads.

use aedile_state::codec::{decode_row, encode_row};
use aedile_state::{DecodeError, Entry};
use serde_json::{Map, Value, json};

use crate::conformance::report::Report;
use crate::conformance::words;

/// Checks a capture in the codec format.
pub fn check(text: &str, report: &mut Report) {
    for (at, line) in text
        .lines()
        .enumerate()
        .filter(|(_, line)| !line.trim().is_empty())
    {
        let what = format!("line {}", at + 1);
        let Ok(Value::Object(line)) = serde_json::from_str(line) else {
            report.fail(format!("{what}: no JSON object"));
            continue;
        };
        if let Some(name) = line.get("corrupt") {
            corrupt(&format!("{what} ({name})"), &line, report);
        } else if let Some(stated) = line.get("command") {
            encodings(&what, &line, std::slice::from_ref(stated), report);
        } else if let Some(Value::Array(stated)) = line.get("commands") {
            encodings(&what, &line, stated, report);
        } else {
            report.fail(format!(
                "{what}: neither a command, nor commands, nor corrupt"
            ));
        }
    }
}

fn payload(
    what: &str,
    line: &Map<String, Value>,
    key: &str,
    report: &mut Report,
) -> Option<Vec<u8>> {
    let payload = line
        .get(key)?
        .as_str()
        .and_then(|text| hex::decode(text).ok());
    if payload.is_none() {
        report.fail(format!("{what}: {key} is no hex text"));
    }
    // The single-command encoding is a one-command row without the count.
    match payload?.as_slice() {
        [version, body @ ..] if key == "single_hex" => {
            Some([&[*version, 1, 0, 0, 0], body].concat())
        }
        row => Some(row.to_vec()),
    }
}

/// Checks that each encoding decodes to the expected commands and encodes back unchanged.
fn encodings(what: &str, line: &Map<String, Value>, stated: &[Value], report: &mut Report) {
    let batch = payload(what, line, "batch_hex", report);
    let single = payload(what, line, "single_hex", report);
    if batch.is_none() && single.is_none() {
        return report.fail(format!("{what}: no encoding"));
    }
    for (form, row) in [("batch", batch), ("single", single)] {
        let Some(row) = row else { continue };
        match decode_row(report.dialect, &row) {
            Ok(entries) => {
                words::same_commands(what, &entries, &Value::from(stated), report);
                report.same(
                    format!("{what}: {form}"),
                    &encode_row(report.dialect, &entries),
                    &Ok(row),
                );
            }
            Err(error) => report.fail(format!("{what}: {error}")),
        }
    }
}

fn class(error: &DecodeError) -> Value {
    match error {
        DecodeError::UnsupportedVersion(v) => json!({"error": "UnsupportedVersion", "v": v}),
        DecodeError::UnknownCommand(v) => json!({"error": "UnknownCommand", "v": v}),
        DecodeError::Corrupt { .. } => json!({"error": "Corrupt"}),
        other => json!({"error": format!("{other:?}")}),
    }
}

fn corrupt(what: &str, line: &Map<String, Value>, report: &mut Report) {
    let row = payload(what, line, "batch_hex", report)
        .or_else(|| payload(what, line, "single_hex", report));
    let Some(row) = row else {
        return report.fail(format!("{what}: no payload"));
    };
    let decoded = decode_row(report.dialect, &row);
    let stated = line.get("expect").unwrap_or(&Value::Null);
    let fails = stated.get("error").is_some();
    match decoded {
        Err(error) => {
            report.corrupt += 1;
            report.same(format!("{what}: class"), &class(&error), stated);
        }
        Ok(commands) if fails => {
            report.fail(format!("{what}: decodes to {commands:?}, stated {stated}"));
        }
        Ok(commands) => still_decodes(what, &commands, stated, report),
    }
}

/// Checks a damaged payload that is still valid. The capture gives either the expected
/// commands or their count.
fn still_decodes(what: &str, commands: &[Entry], stated: &Value, report: &mut Report) {
    if let Some(canonical) = stated.get("reencodes_to") {
        let ours = encode_row(report.dialect, commands).ok().map(hex::encode);
        return report.same(format!("{what}: canonical form"), &json!(ours), canonical);
    }
    let values = match stated {
        Value::Object(fields) => fields.values().collect(),
        other => vec![other],
    };
    for value in &values {
        match value {
            Value::Array(_) => return words::same_commands(what, commands, value, report),
            Value::Number(_) => {
                report.decoded += commands.len();
                let count = Value::from(commands.len());
                return report.same(format!("{what}: number of commands"), &count, value);
            }
            _ => {}
        }
    }
    report.fail(format!(
        "{what}: no class and no commands are stated, but {stated}"
    ));
}

//! Runs one case of `sdk/behaviours.json`, and rejects the tick in which a result differs.
//!
//! Its unit test checks the Rust SDK's fake host, and `tests/behaviours.rs` checks the real one.

mod calls;
#[cfg(test)]
mod tests;

use aedile_plugin::{Error, Host, Plugin, Report};
use serde::Deserialize;
use serde_json::Value;

const TABLE: &str = include_str!("../../../../../sdk/behaviours.json");

/// The plugin.
pub struct Behaviours;

/// The index of the case to run.
#[derive(Deserialize)]
pub struct Config {
    case: usize,
}

impl Plugin for Behaviours {
    type Config = Config;
    const MANIFEST: &'static str = r#"{
        "name": "behaviours",
        "version": "0.1.0",
        "grants": ["state", "commands.put-kv", "commands.put-kv-if-absent", "commands.delete-kv",
                   "run.input", "streams.usage", "streams.describe", "records.read", "records.append",
                   "bucket.put", "bucket.get", "bucket.entries", "bucket.delete", "bucket.copy",
                   "bucket.compose", "commands.trim-stream", "streams.delete", "streams.delete-at",
                   "sql.query", "sql.execute"],
        "schedule": { "interval": "1h" }
    }"#;

    fn run(host: &mut impl Host, config: &Config) -> Result<Report, Error> {
        let table: Value = TABLE.parse()?;
        let case = &table["cases"][config.case];
        let tick: usize = host.get_json("tick")?.unwrap_or(0);
        let mut report = Report::idle();
        let Some(steps) = case["ticks"][tick].as_array() else {
            report.summary = format!("ticks passed: {tick}");
            return Ok(report);
        };
        let mut caller = calls::Caller::new(host);
        for step in steps {
            let function = step["call"].as_str().ok_or("a step has no call")?;
            let result = caller.call(function, &expand(&step["args"]));
            let actual = result.unwrap_or_else(|error| error.0);
            if !agrees(&actual, &expand(&step["returns"])) {
                return Err(
                    format!("{}: {step} gave {:.500}", case["name"], actual.to_string()).into(),
                );
            }
        }
        host.set_json("tick", &(tick + 1))?;
        report.more = true;
        Ok(report)
    }
}

/// Replaces each `{repeat, times}` by the text or list that it stands for.
fn expand(value: &Value) -> Value {
    if let Some(times) = value["times"].as_u64() {
        return match expand(&value["repeat"]) {
            Value::String(text) => text.repeat(times as usize).into(),
            Value::Array(items) => (0..times).flat_map(|_| items.clone()).collect(),
            other => panic!("{other} cannot be repeated"),
        };
    }
    match value {
        Value::Array(items) => items.iter().map(expand).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name, expand(field)))
            .collect(),
        other => other.clone(),
    }
}

fn agrees(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len() && actual.iter().zip(expected).all(|(a, b)| agrees(a, b))
        }
        (Value::Object(_), Value::Object(fields)) => fields
            .iter()
            .all(|(name, field)| agrees(&actual[name], field)),
        _ => actual == expected,
    }
}

aedile_plugin::export!(Behaviours);

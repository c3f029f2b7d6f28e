//! What the probes that sleep have in common. Only a component can import WASI's timers.

use serde_json::Value;

/// Builds a component whose text has the placeholders `manifest`, `common` and `exports`.
pub(crate) fn build(text: &str, manifest: &Value) -> Vec<u8> {
    let text = text
        .replace("(;manifest;)", &format!("{:?}", manifest.to_string()))
        .replace("(;common;)", include_str!("common.wat"))
        .replace("(;exports;)", include_str!("exports.wat"));
    aedile_tests_support::guests::module("a probe", &text)
}

//! The fuzz targets, with one module per decoder.

pub(crate) mod apply;
pub(crate) mod archive;
pub(crate) mod composite;
pub(crate) mod config;
pub(crate) mod control;
pub(crate) mod dialect;
pub(crate) mod module;
pub(crate) mod row;
pub(crate) mod schedule;
pub(crate) mod snapshot;
pub(crate) mod uri;

/// Converts strings to seed inputs.
fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

/// Parses the JSON lines of a capture in `tests/fixtures`.
fn capture(name: &str) -> Vec<serde_json::Value> {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures");
    let bytes = aedile_tests_support::conformance::captures::read(&folder.join(name));
    let lines = bytes.split(|&byte| byte == b'\n');
    let lines = lines.filter(|line| !line.is_empty());
    lines
        .map(|line| serde_json::from_slice(line).expect("a capture is JSON"))
        .collect()
}

/// Decodes the hex payload under `key` in a capture line.
fn payload(line: &serde_json::Value, key: &str) -> Option<Vec<u8>> {
    line[key].as_str().and_then(|text| hex::decode(text).ok())
}

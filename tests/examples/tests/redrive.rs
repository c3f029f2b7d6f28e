//! The dead-letter redrive passes the test that its README describes.

use std::fs;

use aedile_tests_examples::{Language, build, root};
use aedile_tests_support::binary;

const PROJECT: &str = "examples/rust-dead-letter-redrive";

#[test]
fn no_interrupted_or_repeated_tick_changes_the_result() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let module = folder.path().join("redrive.wasm").display().to_string();
    let bytes = build(Language::Rust, PROJECT, "dead-letter-redrive");
    fs::write(&module, bytes).expect("a file can be written");
    let path = |name: &str| root().join(PROJECT).join(name).display().to_string();
    let (settings, records) = (path("dead-letter-redrive.toml"), path("records.jsonl"));
    let mut args = vec!["plugin", "test", &module, "--json"];
    args.extend(["--settings", &settings, "--records", &records]);
    let report = binary::json_for(0, &args);
    assert_eq!(report["ticks"][0]["text"], "records copied: 2");
    assert!(report["tried"].as_u64() > Some(1), "{report}");
}

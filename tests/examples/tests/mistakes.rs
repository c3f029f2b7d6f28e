//! A guest's mistake fails its tick, and the nearest ordinary case does not.
//!
//! A guest's input is `GROUP.CASE`, or `GROUP` for the names of its cases.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::process::Command;

use aedile_tests_examples::{Language, build, root, run};
use aedile_tests_support::databases::{Database, Kind};
use serde_json::{Value, json};

use crate::site::aedile;

const GUEST: &str = "tests/examples/guests/mistakes";
const SETTINGS: &str = r#"grants = ["run.input", "sql.query", "sql.execute"]"#;

async fn check(language: Language) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    fs::write(path.join("guest.wasm"), build(language, GUEST, "mistakes")).unwrap();
    fs::write(path.join("guest.toml"), SETTINGS).unwrap();
    let database = Database::create(Kind::Sqlite).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.run("CREATE TABLE notes (id INT)").await.unwrap();
    let listed = format!("app={}", database.url());
    let test = |input: &str| -> Value {
        let mut command = aedile(path, &["plugin", "test", "guest.wasm", "--json"]);
        command.env("AEDILE_COMPILE_TIMEOUT", "10m");
        command.args(["--attacks", "0", "--cache-dir", "cache"]);
        command.args(["--database", &listed, "--input", &json!(input).to_string()]);
        let output = command.output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
    };

    for group in ["lost", "refused", "ordinary"] {
        let listing = test(group);
        assert_eq!(listing["passed"], true, "{listing}");
        let names = listing["ticks"][0]["text"].as_str().unwrap();
        for name in names.split_whitespace() {
            let report = test(&format!("{group}.{name}"));
            assert_eq!(report["passed"], group == "ordinary", "{name}: {report}");
            let has_own_error = report["ticks"][0]["text"] == "lost";
            assert_eq!(has_own_error, group == "lost", "{name}: {report}");
            assert_eq!(report["sql"]["changed_rows"], 0, "{name}: {report}");
            let text = report["ticks"][0]["text"].as_str().unwrap_or_default();
            assert_eq!(text.ends_with("after 0 items"), name == "paused", "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn javascript() {
    check(Language::JavaScript).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn python() {
    check(Language::Python).await;
}

#[test]
fn the_fake_javascript_host_agrees() {
    run(Command::new("node")
        .arg("--import")
        .arg(root().join("sdk/js/testing.mjs"))
        .args(["--test", "--test-force-exit", "--test-timeout=60000"])
        .arg(root().join(GUEST).join("fake.test.js")));
}

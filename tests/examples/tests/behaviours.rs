//! The real host follows `sdk/behaviours.json`, the table that the SDKs' fake hosts are held to.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;

use aedile_tests_examples::{Language, build, engine, root};
use aedile_tests_support::binary;
use serde_json::{Value, json};

/// The grants and key prefixes that the table assumes.
fn settings(table: &Value, module: &[u8]) -> String {
    let requested = engine().inspect(module).unwrap().manifest.grants;
    let mut grants: Vec<_> = requested.iter().map(ToString::to_string).collect();
    grants.retain(|grant| grant != "records.append");
    for prefix in table["append-prefixes"].as_array().unwrap() {
        grants.push(format!("records.append:{}", prefix.as_str().unwrap()));
    }
    format!(
        "grants = {grants:?}\nkv-prefixes = {}\n",
        table["kv-prefixes"]
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn the_real_host_follows_the_table() {
    let table = fs::read_to_string(root().join("sdk/behaviours.json")).unwrap();
    let table: Value = table.parse().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (module, records, cache) = (path("behaviours.wasm"), path("records"), path("cache"));
    let bytes = build(
        Language::Rust,
        "tests/examples/guests/behaviours",
        "behaviours",
    );
    fs::write(&module, &bytes).unwrap();
    let settings = settings(&table, &bytes);
    fs::write(path("app.db"), "").unwrap();
    let database = format!("app=sqlite://{}", path("app.db"));

    for (index, case) in table["cases"].as_array().unwrap().iter().enumerate() {
        let settings = format!("{settings}config.case = {index}\n");
        fs::write(path("behaviours.toml"), settings).unwrap();
        let lines = case["records"].as_array().into_iter().flatten();
        let lines: Vec<_> = lines.map(Value::to_string).collect();
        fs::write(&records, lines.join("\n")).unwrap();
        let mut args = vec!["plugin", "test", &module, "--json", "--attacks", "0"];
        args.extend(["--records", &records, "--cache-dir", &cache]);
        args.extend(["--database", &database]);
        if let Some(input) = case["input"].as_str() {
            args.extend(["--input", input]);
        }
        let report = binary::json_for(0, &args);
        let ticks = case["ticks"].as_array().unwrap().len();
        let passed = json!(format!("ticks passed: {ticks}"));
        assert_eq!(report["ticks"][ticks]["text"], passed, "{}", case["name"]);
    }
}

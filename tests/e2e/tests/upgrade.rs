//! Data written by Aedile 4f33a1e (format version 1) opens whole and keeps working.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_state::{Command, Dialect};
use aedile_tests_e2e::binary::{json_for, run_for};
use aedile_tests_e2e::captured::fixture;
use aedile_tests_e2e::outside;
use aedile_tests_e2e::picomq::{Picomq, assert_says};
use aedile_tests_support::databases::Kind;
use serde_json::Value;

/// Asserts that `now` has everything that `then` had.
fn assert_superset(now: &Value, then: &Value) {
    match then {
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, _)| *key != "now")
            .for_each(|(key, value)| assert_superset(&now[key], value)),
        Value::Array(items) => {
            assert_eq!(now.as_array().unwrap().len(), items.len());
            items
                .iter()
                .enumerate()
                .for_each(|(at, item)| assert_superset(&now[at], item));
        }
        _ => assert_eq!(now, then),
    }
}

pub(crate) fn unpack(into: &std::path::Path) {
    tar::Archive::new(&fixture("upgrade/format-1.tar")[..])
        .unpack(into)
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_1_keeps_its_holds_history_and_plugin() {
    let dir = tempfile::tempdir().unwrap();
    unpack(dir.path());
    let url = format!("sqlite:{}/meta.db", dir.path().display());
    let storage = format!("-2@file://{}/objects", dir.path().display());
    for command in [
        "hold list",
        "runs",
        "lease history",
        "plugin history kv-ttl",
    ] {
        let then = std::fs::read(
            dir.path()
                .join(format!("{}.json", command.replace(' ', "-"))),
        )
        .unwrap();
        let args: Vec<_> = command
            .split(' ')
            .chain(["--json", "--meta-url", &url])
            .collect();
        assert_superset(&json_for(0, &args), &serde_json::from_slice(&then).unwrap());
    }
    let mut raw = outside::connect(&url).await;
    assert!(outside::state(&mut raw).await.kv_get("tmp/old").is_some());
    run_for(
        0,
        &[
            "run",
            "--until-idle",
            "--meta-url",
            &url,
            "--storage",
            &storage,
        ],
    );
    let state = outside::state(&mut raw).await;
    assert_eq!(
        state.kv_get("tmp/old"),
        None,
        "the old plugin acts on its old notes"
    );
    assert_eq!(state.counts().marks, 1, "the hold is kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_and_a_plugin_of_format_1_work_on_the_newest_dialect() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::NEWEST, 1).await;
    unpack(&pico.dir().join("old"));
    pico.send(vec![Command::PutKv {
        key: "tmp/new".to_owned(),
        value: vec![1],
    }])
    .await;
    let config = r#"--kv-prefix tmp/ --plugin-config {"rules":[{"prefix":"tmp/","ttl":"1s"}]}"#;
    assert_says(
        &pico.aedile(
            0,
            &format!("plugin test DIR/old/kv_ttl.wasm --state DIR/old/state --at +1h --attacks 0 {config}"),
        ),
        "tmp/old",
    );
    pico.aedile(0, "plugin import DIR/old/bundle");
    let last = pico.last().await;
    pico.aedile(0, "run --until-idle");
    assert!(
        pico.accepted_after(0).await.0 > last,
        "the plugin wrote its notes"
    );
}

//! Data written by Aedile 4f33a1e (format version 1), c876ba0 (2) and 946db57 (3) opens whole and
//! keeps working.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use aedile_log::Reader;
use aedile_state::{Command, Dialect};
use aedile_tests_support::binary::{json_for, json_with, run_for};
use aedile_tests_support::captured::fixture;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::{inspect, wait};
use serde_json::{Value, json};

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

pub(crate) fn unpack(format: u32, into: &Path) {
    tar::Archive::new(&fixture(&format!("upgrade/format-{format}.tar"))[..])
        .unpack(into)
        .unwrap();
}

/// Asserts that these commands still show all that the release recorded for them in `dir`.
fn assert_outputs_kept(dir: &Path, url: &str, commands: &[&str]) {
    for command in commands {
        let then = std::fs::read(dir.join(format!("{}.json", command.replace(' ', "-")))).unwrap();
        let args: Vec<_> = command
            .split(' ')
            .chain(["--json", "--meta-url", url])
            .collect();
        assert_superset(&json_for(0, &args), &serde_json::from_slice(&then).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_1_keeps_its_holds_history_and_plugin() {
    let dir = tempfile::tempdir().unwrap();
    unpack(1, dir.path());
    let url = format!("sqlite:{}/meta.db", dir.path().display());
    let storage = format!("-2@file://{}/objects", dir.path().display());
    let commands = [
        "hold list",
        "runs",
        "lease history",
        "plugin history kv-ttl",
    ];
    assert_outputs_kept(dir.path(), &url, &commands);
    let mut raw = inspect::connect(&url).await;
    assert!(inspect::state(&mut raw).await.kv_get("tmp/old").is_some());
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
    let state = inspect::state(&mut raw).await;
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
    unpack(1, &pico.dir().join("old"));
    pico.send(vec![Command::PutKv {
        key: "tmp/new".to_owned(),
        value: vec![1],
    }])
    .await;
    let config = r#"--kv-prefix tmp/ --plugin-config {"rules":[{"prefix":"tmp/","ttl":"1s"}]}"#;
    assert_contains(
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

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_2_keeps_its_records_files_and_plugins() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack(2, dir);
    let url = format!("sqlite:{}/meta.db", dir.display());
    let commands = [
        "status",
        "hold list",
        "runs",
        "lease history",
        "plugin history archive",
        "plugin history retention",
        "plugin history orphans",
    ];
    assert_outputs_kept(dir, &url, &commands);
    let reader = Reader::open(&url.parse().unwrap(), &wait::clock()).await;
    let reader = reader.unwrap();
    let state = reader.view().await.unwrap().state;
    assert!(aedile_runtime::usage::latest(&state).unwrap().complete);

    let storage = format!("-2@file://{}/objects", dir.display());
    let cluster_env = [("AEDILE_META_URL", &*url), ("AEDILE_STORAGE", &*storage)];
    let aedile = |code, line: &str| {
        let args: Vec<_> = line.split(' ').chain(["--json"]).collect();
        json_with(code, &args, &cluster_env)
    };
    // The database has recorded the directory in which it was written.
    aedile(5, "plan");
    aedile(0, "store confirm");
    let plan = aedile(0, "plan");
    let plugins = plan["plugins"].as_array().unwrap().iter();
    let plugins: Vec<_> = plugins.map(|it| it["plugin"].as_str().unwrap()).collect();
    assert_eq!(
        plugins,
        [
            "archive", "backup", "cleaner", "expiry", "orphans", "parts", "scrub"
        ]
    );
    assert_eq!(plan["problems"], json!([]));

    let files = dir.join("objects/aedile/data/archive");
    let archived = inspect::files(&files);
    let lost = archived.keys().find(|key| key.starts_with("index/"));
    std::fs::remove_file(files.join(lost.unwrap())).unwrap();
    let pass = aedile(0, "run --until-idle");
    assert_eq!(inspect::files(&files), archived, "{pass}");
    let state = reader.view().await.unwrap().state;
    assert_eq!(state.counts().marks, 1, "the hold is kept");
    reader.close().await;

    // Only a revision from before `scrub` needed this grant receives it.
    aedile(0, "plugin revoke scrub storage.read");
    let grants = aedile(0, "plugin set scrub --every 2m")["record"]["grants"].to_string();
    assert!(!grants.contains("storage.read"), "{grants}");
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_and_plugins_of_format_2_work_on_the_newest_dialect() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::NEWEST, 1).await;
    unpack(2, &pico.dir().join("old"));
    // This module imports every function that c876ba0 added.
    pico.aedile(0, "plugin inspect DIR/old/contract.wasm");
    let flags = r#"--storage=-2@file://DIR/old/objects --plugin-config {"prefix":"/audit/"}"#;
    pico.aedile(
        0,
        &format!("plugin test DIR/old/archive.wasm --state DIR/old/state --attacks 0 {flags}"),
    );
    pico.aedile(0, "plugin import DIR/old/bundle");
    assert_contains(&pico.json("plan")["plugins"].to_string(), "archive");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_format_3_keeps_its_archive_orphan_ages_and_run_input() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack(3, dir);
    let url = format!("sqlite:{}/meta.db", dir.display());
    let commands = [
        "hold list",
        "runs",
        "lease history",
        "plugin history archive",
        "plugin history echo",
    ];
    assert_outputs_kept(dir, &url, &commands);
    let storage = format!("-2@file://{}/objects", dir.display());
    let aedile = |url: &str, line: &str| {
        let args: Vec<_> = line.split(' ').chain(["--json"]).collect();
        let cluster_env = [("AEDILE_META_URL", url), ("AEDILE_STORAGE", &*storage)];
        json_with(0, &args, &cluster_env)
    };
    let recorded =
        |name| serde_json::from_slice::<Value>(&std::fs::read(dir.join(name)).unwrap()).unwrap();
    assert_superset(&aedile(&url, "backup list"), &recorded("backup-list.json"));
    let empty = format!("sqlite:{}/empty.db", dir.display());
    let (preview, then) = (aedile(&empty, "restore"), recorded("restore.json"));
    assert_superset(&preview["base"], &then["base"]);
    assert_superset(&preview["streams"], &then["streams"]);

    // A grace period that started again would keep the orphan.
    aedile(&url, "store confirm");
    let pass = aedile(&url, "run --until-idle --orphan-grace 1m");
    assert_eq!(pass["totals"]["deleted"], 1, "{pass}");
    let reader = Reader::open(&url.parse().unwrap(), &wait::clock()).await;
    let reader = reader.unwrap();
    let state = reader.view().await.unwrap().state;
    reader.close().await;
    let input = state.kv_get("aedile/kv/echo/input").unwrap();
    assert_eq!(input, br#"{"from":"946db57"}"#);
    assert_eq!(state.counts().marks, 1, "the hold is kept");

    let bundle = dir.join("bundle");
    aedile(&url, "plugin remove echo");
    aedile(&url, &format!("plugin import {}", bundle.display()));
}

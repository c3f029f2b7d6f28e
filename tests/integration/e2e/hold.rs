//! What operators hold, and what is too young: it stays on every node, counts as
//! neither failed nor parked, and goes once nothing keeps it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_storage::{Contents, Store, StoreOptions, object_key};
use aedile_tests_support::captured::Captured;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, drained};
use aedile_tests_support::wait::until;
use aedile_tests_support::{binary, inspect};
use serde_json::json;

fn has(env: &Environment, id: u64) -> bool {
    env.objects().join(object_key(id)).exists()
}

async fn marks(env: &Environment) -> BTreeSet<u64> {
    let mut raw = env.raw().await;
    let marks = inspect::marks(&inspect::state(&mut raw).await);
    raw.close().await.unwrap();
    marks
}

fn hold(env: &Environment, code: i32, what: &[&str]) -> String {
    binary::run_for(
        code,
        &[&["hold"], what, &["--meta-url", env.url()]].concat(),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_report_a_held_object_until_it_is_released() {
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let held = env.catalog.marked[7];
    let name = held.to_string();
    hold(
        &env,
        0,
        &["add", &name, "--who", "ann", "--reason", "OPS-7"],
    );
    let storage = env.storage();
    let place = ["--meta-url", env.url(), "--storage", &storage];
    let plan = binary::json_for(0, &[&["plan", "--json"], &place[..]].concat());
    assert_eq!(plan["held"][0]["id"], held, "{plan}");
    assert_eq!(plan["totals"]["deletes"], 19);
    assert_eq!(plan["totals"]["refused"], 0);

    let mut node = env.node("first", &["--heartbeat", "1s"]);
    until("the others' end", BOUND, async || {
        (marks(&env).await == BTreeSet::from([held])).then_some(())
    })
    .await;
    until("a status that says so", BOUND, async || {
        let status = binary::run_for(0, &["status", "--meta-url", env.url()]);
        status.contains("held     1 mark;").then_some(())
    })
    .await;
    assert_eq!(node.stop(), Some(0));
    assert!(has(&env, held));
    // It is no failure, and no work that is left.
    let pass = binary::json_for(
        0,
        &[&["run", "--until-idle", "--json"], &place[..]].concat(),
    );
    assert_eq!(
        (&pass["outcome"], &pass["totals"]["held"]),
        (&json!("idle"), &json!(1))
    );
    let runs = binary::json_for(0, &["runs", "--all", "--json", "--meta-url", env.url()]);
    for run in runs["runs"].as_array().unwrap() {
        assert!(!run["summary"].as_str().unwrap().contains("left"), "{run}");
    }
    let told = binary::json_for(0, &["explain", &name, "--json", "--meta-url", env.url()]);
    assert!(
        told["held"]
            .as_str()
            .unwrap()
            .contains("held by ann: OPS-7"),
        "{told}"
    );

    // Mistakes are reported, and a release allows the deletion.
    hold(&env, 2, &["rm", &(held + 1).to_string()]);
    hold(&env, 2, &["add", "999"]);
    hold(&env, 2, &["add", &name, "--until", "2001-01-01T00:00:00Z"]);
    hold(&env, 2, &["add", "strem:0"]);
    assert!(hold(&env, 0, &["list"]).contains("OPS-7"));
    let released = hold(&env, 0, &["rm", &name]);
    let text = format!("ann no longer holds object {name} (\"OPS-7\")");
    assert!(released.contains(&text), "{released}");
    assert!(hold(&env, 0, &["list"]).contains("nothing is held"));
    binary::run_for(0, &[&["run", "--until-idle"], &place[..]].concat());
    assert!(marks(&env).await.is_empty() && !has(&env, held));
}

/// The end of an object with data of one stream.
fn of_stream(stream: u64) -> Vec<u8> {
    let mut bytes = vec![7; 100];
    bytes.extend(stream.to_be_bytes());
    bytes.extend([0; 28]);
    bytes.extend(100_u64.to_be_bytes());
    bytes.extend(36_u32.to_be_bytes());
    bytes.extend([0; 28]);
    bytes.extend(0x88E2_41B7_85F4_CFF7_u64.to_be_bytes());
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_hold_protects_all_its_objects() {
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let mut kept = BTreeSet::new();
    for (place, &id) in env.catalog.marked.iter().enumerate() {
        // The last one's end is damaged: nobody can tell whose it was.
        let stream = if place % 3 == 0 { 0 } else { 5 };
        let mut bytes = of_stream(stream);
        if place == 19 {
            bytes.pop();
        }
        if stream == 0 || place == 19 {
            kept.insert(id);
        }
        std::fs::write(env.objects().join(object_key(id)), bytes).unwrap();
    }
    hold(&env, 0, &["add", "stream:0", "--until", "1h"]);
    let mut node = env.node("anna", &["--heartbeat", "1s"]);
    until("the others' end", BOUND, async || {
        (marks(&env).await == kept).then_some(())
    })
    .await;
    assert!(kept.iter().all(|&id| has(&env, id)));
    let name = kept.first().unwrap().to_string();
    until("a node that says why", BOUND, async || {
        let told = binary::run_for(0, &["explain", &name, "--meta-url", env.url()]);
        told.contains("it contains data from stream 0")
            .then_some(())
    })
    .await;
    hold(&env, 0, &["rm", "stream:0"]);
    let mut raw = env.raw().await;
    drained(&mut raw, BOUND).await;
    assert_eq!(node.stop(), Some(0));
    raw.close().await.unwrap();
}

#[tokio::test]
async fn plan_counts_marks_within_the_undelete_window() {
    let env = Environment::new(Kind::Sqlite, 4, 10).await;
    let place = [
        "--meta-url",
        env.url(),
        "--storage",
        &env.storage(),
        "--min-age",
        "1h",
        "--json",
    ];
    binary::json_for(0, &[&["run", "--until-idle"], &place[..]].concat());
    assert_eq!(marks(&env).await.len(), 10);
    let totals = &binary::json_for(0, &[&["plan"], &place[..]].concat())["totals"];
    assert_eq!(
        (&totals["deletes"], &totals["waiting"]),
        (&json!(0), &json!(10))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn object_indexes_match_the_catalog() {
    let captured = Captured::unpack("node-a");
    let uri = captured.storage().parse().unwrap();
    let store = Store::open(
        &uri,
        StoreOptions::default(),
        Arc::new(aedile_clock::SystemClock),
    );
    let store = store.unwrap();
    let mut raw = inspect::connect(&captured.meta_url()).await;
    let state = inspect::state(&mut raw).await;
    raw.close().await.unwrap();
    let mut looked = 0;
    for object in state.objects_after(None) {
        let expected = object.ranges.iter().map(|range| range.stream.0).collect();
        let found = store.contents(object.id.0).await.unwrap();
        assert_eq!(found, Contents::Streams(expected), "object {}", object.id);
        looked += 1;
    }
    assert!(looked > 20, "only {looked} objects");
}

//! What operators hold, and what is too young: it stays on every node, counts as
//! neither failed nor parked, and goes once nothing keeps it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_storage::{Contents, Store, StoreOptions};
use aedile_tests_support::captured::Captured;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::{binary, inspect};
use serde_json::json;

async fn marks(env: &Environment) -> BTreeSet<u64> {
    let mut raw = env.raw().await;
    let marks = inspect::marks(&inspect::state(&mut raw).await);
    raw.close().await.unwrap();
    marks
}

#[tokio::test]
async fn plan_counts_marks_within_the_undelete_window() {
    let env = Environment::new(Kind::Sqlite, 4, 10).await;
    let cluster_flags = [
        "--meta-url",
        env.url(),
        "--storage",
        &env.storage(),
        "--min-age",
        "1h",
        "--json",
    ];
    binary::json_for(0, &[&["run", "--until-idle"], &cluster_flags[..]].concat());
    assert_eq!(marks(&env).await.len(), 10);
    let totals = &binary::json_for(0, &[&["plan"], &cluster_flags[..]].concat())["totals"];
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

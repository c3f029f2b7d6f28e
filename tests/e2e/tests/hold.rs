//! What operators hold, and what is too young: it stays on every node, counts as
//! neither failed nor parked, and goes once nothing keeps it.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends there")]

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_storage::{Contents, Store, StoreOptions, object_key};
use aedile_tests_e2e::captured::Captured;
use aedile_tests_e2e::site::{BOUND, SHORT_TTL, Site, drained};
use aedile_tests_e2e::wait::{clock, until};
use aedile_tests_e2e::{binary, cluster, outside};
use aedile_tests_support::databases::Kind;
use serde_json::json;

fn has(site: &Site, id: u64) -> bool {
    site.objects().join(object_key(id)).exists()
}

async fn marks(site: &Site) -> BTreeSet<u64> {
    let mut raw = site.raw().await;
    let marks = outside::marks(&outside::state(&mut raw).await);
    raw.close().await.unwrap();
    marks
}

fn hold(site: &Site, code: i32, what: &[&str]) -> String {
    binary::run_for(
        code,
        &[&["hold"], what, &["--meta-url", site.url()]].concat(),
    )
}

async fn a_held_object_outlives_every_node_until_it_is_released(kind: Kind) {
    let site = Site::new(kind, 4, 20).await;
    let held = site.made.marked[7];
    let name = held.to_string();
    hold(
        &site,
        0,
        &["add", &name, "--who", "ann", "--reason", "OPS-7"],
    );
    let storage = site.storage();
    let place = ["--meta-url", site.url(), "--storage", &storage];
    let plan = binary::json_for(0, &[&["plan", "--json"], &place[..]].concat());
    assert_eq!(plan["held"][0]["id"], held, "{plan}");
    assert_eq!(plan["totals"]["deletes"], 19);
    assert_eq!(plan["totals"]["refused"], 0);

    for node in ["first", "second"] {
        let mut node = site.node(node, &["--heartbeat", "1s"]);
        until("the others' end", BOUND, async || {
            (marks(&site).await == BTreeSet::from([held])).then_some(())
        })
        .await;
        until("a status that says so", BOUND, async || {
            let status = binary::run_for(0, &["status", "--meta-url", site.url()]);
            status.contains("held     1 mark;").then_some(())
        })
        .await;
        assert_eq!(node.stop(), Some(0));
        assert!(has(&site, held));
    }
    // It is no failure, and no work that is left.
    let pass = binary::json_for(
        0,
        &[&["run", "--until-idle", "--json"], &place[..]].concat(),
    );
    assert_eq!(
        (&pass["outcome"], &pass["totals"]["held"]),
        (&json!("idle"), &json!(1))
    );
    let runs = binary::json_for(0, &["runs", "--all", "--json", "--meta-url", site.url()]);
    for run in runs["runs"].as_array().unwrap() {
        assert!(!run["summary"].as_str().unwrap().contains("left"), "{run}");
    }
    let told = binary::json_for(0, &["explain", &name, "--json", "--meta-url", site.url()]);
    assert!(
        told["held"]
            .as_str()
            .unwrap()
            .contains("held by ann: OPS-7"),
        "{told}"
    );

    // Slips are told, and a release lets it go.
    hold(&site, 2, &["rm", &(held + 1).to_string()]);
    hold(&site, 2, &["add", "999"]);
    hold(&site, 2, &["add", "strem:0"]);
    assert!(hold(&site, 0, &["list"]).contains("OPS-7"));
    let released = hold(&site, 0, &["rm", &name]);
    let text = format!("ann no longer holds object {name} (\"OPS-7\")");
    assert!(released.contains(&text), "{released}");
    binary::run_for(0, &[&["run", "--until-idle"], &place[..]].concat());
    assert!(marks(&site).await.is_empty() && !has(&site, held));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_object_outlives_every_node_on_sqlite() {
    a_held_object_outlives_every_node_until_it_is_released(Kind::Sqlite).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_object_outlives_every_node_on_postgres() {
    a_held_object_outlives_every_node_until_it_is_released(Kind::Postgres).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_object_outlives_every_node_on_mariadb() {
    a_held_object_outlives_every_node_until_it_is_released(Kind::Mariadb).await;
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
async fn of_a_held_stream_everything_stays_that_holds_a_part_of_it() {
    let site = Site::new(Kind::Sqlite, 4, 20).await;
    let mut kept = BTreeSet::new();
    for (place, &id) in site.made.marked.iter().enumerate() {
        // The last one's end is damaged: nobody can tell whose it was.
        let stream = if place % 3 == 0 { 0 } else { 5 };
        let mut bytes = of_stream(stream);
        if place == 19 {
            bytes.pop();
        }
        if stream == 0 || place == 19 {
            kept.insert(id);
        }
        std::fs::write(site.objects().join(object_key(id)), bytes).unwrap();
    }
    hold(&site, 0, &["add", "stream:0", "--until", "1h"]);
    let mut node = site.node("anna", &["--heartbeat", "1s"]);
    until("the others' end", BOUND, async || {
        (marks(&site).await == kept).then_some(())
    })
    .await;
    assert!(kept.iter().all(|&id| has(&site, id)));
    let name = kept.first().unwrap().to_string();
    until("a node that says why", BOUND, async || {
        let told = binary::run_for(0, &["explain", &name, "--meta-url", site.url()]);
        told.contains("it contains data from stream 0")
            .then_some(())
    })
    .await;
    hold(&site, 0, &["rm", "stream:0"]);
    let mut raw = site.raw().await;
    drained(&mut raw, BOUND).await;
    assert_eq!(node.stop(), Some(0));
    raw.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_ends_by_itself_when_its_time_is_over() {
    let site = Site::new(Kind::Sqlite, 2, 1).await;
    let name = site.made.marked[0].to_string();
    hold(&site, 0, &["add", &name, "--until", "3s"]);
    hold(&site, 2, &["add", &name, "--until", "2001-01-01T00:00:00Z"]);
    let mut node = site.node("anna", &[]);
    let mut raw = site.raw().await;
    drained(&mut raw, BOUND).await;
    assert!(hold(&site, 0, &["list"]).contains("nothing is held"));
    assert_eq!(node.stop(), Some(0));
    raw.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_young_mark_waits_across_a_handover() {
    let site = Site::new(Kind::Sqlite, 4, 10).await;
    let window = ["--min-age", "8s"];
    let began = clock().boot();
    let mut first = site.node("first", &[window, ["--ttl", SHORT_TTL]].concat());
    until("marks that are noted", BOUND, async || {
        let mut raw = site.raw().await;
        let state = outside::state(&mut raw).await;
        raw.close().await.unwrap();
        state.kv_get("aedile/marks/seen").map(|_| ())
    })
    .await;
    let noted = clock().boot();
    first.crash();
    assert_eq!(marks(&site).await.len(), 10);
    let storage = site.storage();
    let place = ["--meta-url", site.url(), "--storage", &storage];
    let plan = [&["plan", "--json"], &place[..], &window[..]].concat();
    let plan = binary::json_for(0, &plan);
    assert_eq!(
        (&plan["totals"]["deletes"], &plan["totals"]["waiting"]),
        (&json!(0), &json!(10))
    );

    let mut second = site.node("second", &window);
    let mut raw = site.raw().await;
    drained(&mut raw, BOUND).await;
    let ended = clock().boot();
    assert!(
        ended.since(began).as_secs() >= 8,
        "{:?}",
        ended.since(began)
    );
    // The successor has not begun anew.
    assert!(
        ended.since(noted).as_secs() < 30,
        "{:?}",
        ended.since(noted)
    );
    // A later mark waits for itself.
    let late = site.made.live[0];
    let marked = clock().boot();
    cluster::destroyed(&mut raw, &[late]).await;
    drained(&mut raw, BOUND).await;
    assert!(clock().boot().since(marked).as_secs() >= 8);
    assert_eq!(second.stop(), Some(0));
    raw.close().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_each_object_names_the_streams_that_the_catalog_has() {
    let captured = Captured::unpack("node-a");
    let uri = captured.storage().parse().unwrap();
    let store = Store::open(
        &uri,
        StoreOptions::default(),
        Arc::new(aedile_clock::SystemClock),
    );
    let store = store.unwrap();
    let mut raw = outside::connect(&captured.meta_url()).await;
    let state = outside::state(&mut raw).await;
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

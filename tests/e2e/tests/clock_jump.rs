//! The clock of a machine that runs both the node and its SQLite database jumps.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends there")]

use aedile_storage::object_key;
use aedile_tests_e2e::binary::{self, Node};
use aedile_tests_e2e::chaos::nodes::offset_by;
use aedile_tests_e2e::site::{BOUND, Site, said};
use aedile_tests_e2e::wait::until;
use aedile_tests_e2e::{cluster, outside};
use aedile_tests_support::databases::Kind;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_outlasts_a_clock_jump_and_a_restart_until_the_time_is_accepted() {
    let site = Site::new(Kind::Sqlite, 6, 2).await;
    let held = site.made.marked[0];
    let exists = |id| site.objects().join(object_key(id)).exists();
    let deleted =
        async |id| until("it is deleted", BOUND, async || (!exists(id)).then_some(())).await;
    let offset = site.dir().join("offset");
    let set_offset = |text: &str| {
        let next = offset.with_extension("next");
        std::fs::write(&next, text).unwrap();
        std::fs::rename(next, &offset).unwrap();
    };
    set_offset("+0");
    let [(_, library), ..] = offset_by("+0");
    let variables = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_TIMESTAMP_FILE", offset.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let storage = site.storage();
    let place = ["--meta-url", site.url(), "--storage", &storage];
    let run = |code, command: &[&str], place: &[&str]| {
        binary::json_with(code, &[command, place, &["--json"]].concat(), &variables).to_string()
    };
    run(
        0,
        &["hold", "add", &held.to_string(), "--until", "90d"],
        &place[..2],
    );
    let mut node = Node::start_with("a", site.dir(), &place, &variables);
    deleted(site.made.marked[1]).await;

    set_offset("+365d");
    said(&node, "age-based decisions are paused").await;
    let mut raw = site.raw().await;
    until("the jump is recorded", BOUND, async || {
        let state = outside::state(&mut raw).await;
        state.kv_get("aedile/clock/jump").map(drop)
    })
    .await;
    // Cleaning does not depend on age, so it continues.
    cluster::destroyed(&mut raw, &site.made.live[..1]).await;
    deleted(site.made.live[0]).await;
    assert_eq!(node.stop(), Some(0));

    let pass = ["run", "--until-idle"];
    for (code, command) in [(3, &["check"][..]), (6, &["plan"]), (6, &pass)] {
        let output = run(code, command, &place);
        assert!(output.contains("aedile clock accept"), "{output}");
    }
    assert!(exists(held));
    run(0, &["clock", "accept"], &place[..2]);
    run(0, &pass, &place);
    assert!(!exists(held));
}

//! The clock of a machine that runs both the node and its SQLite database jumps.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_storage::object_key;
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::chaos::nodes::offset_by;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, logged};
use aedile_tests_support::wait::until;
use aedile_tests_support::{catalog, inspect};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_outlasts_a_clock_jump_and_a_restart_until_the_time_is_accepted() {
    let env = Environment::new(Kind::Sqlite, 6, 2).await;
    let held = env.catalog.marked[0];
    let exists = |id| env.objects().join(object_key(id)).exists();
    let deleted =
        async |id| until("it is deleted", BOUND, async || (!exists(id)).then_some(())).await;
    let offset = env.dir().join("offset");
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
    let storage = env.storage();
    let cluster_flags = ["--meta-url", env.url(), "--storage", &storage];
    let run = |code, command: &[&str], cluster_flags: &[&str]| {
        binary::json_with(
            code,
            &[command, cluster_flags, &["--json"]].concat(),
            &variables,
        )
        .to_string()
    };
    run(
        5,
        &["hold", "add", &held.to_string(), "--until", "90d"],
        &cluster_flags[..2],
    );
    let mut node = Node::start_with("a", env.dir(), &cluster_flags, &variables);
    deleted(env.catalog.marked[1]).await;

    set_offset("+365d");
    logged(&node, "backups and nearly all jobs are paused").await;
    let mut raw = env.raw().await;
    until("the jump is recorded", BOUND, async || {
        let state = inspect::state(&mut raw).await;
        state.kv_get("aedile/clock/jump").map(drop)
    })
    .await;
    // Cleaning does not depend on age, so it continues.
    catalog::destroyed(&mut raw, &env.catalog.live[..1]).await;
    deleted(env.catalog.live[0]).await;
    assert_eq!(node.stop(), Some(0));

    let pass = ["run", "--until-idle"];
    for (code, command) in [(3, &["check"][..]), (6, &["plan"]), (6, &pass)] {
        let output = run(code, command, &cluster_flags);
        assert!(output.contains("aedile clock accept"), "{output}");
    }
    assert!(exists(held));
    run(0, &["clock", "accept"], &cluster_flags[..2]);
    run(0, &pass, &cluster_flags);
    assert!(!exists(held));
}

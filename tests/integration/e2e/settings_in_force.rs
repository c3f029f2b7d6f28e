//! What the operator configured is what runs, and commands say whose settings they describe.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_state::{Dialect, StreamId};
use aedile_tests_support::binary::{Node, unwrapped};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::name;
use aedile_tests_support::picomq::{Picomq, assert_says};
use aedile_tests_support::wait::until;
use serde_json::json;

const OVERRIDES: &str = "of retention overrides `config` under [plugins.retention]";

/// A cluster whose stream `/logs/a` has five records from 1970.
async fn cluster() -> Picomq {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 5).await;
    pico.send(vec![name("/logs/a", 0)]).await;
    pico
}

fn configure(pico: &Picomq, age: &str) {
    let rules = format!("config.rules = [{{ streams = '/logs/', max-age = '{age}' }}]");
    let text = format!("[plugins.retention]\nenabled = true\n{rules}");
    std::fs::write(pico.dir().join("nodes.toml"), text).unwrap();
}

#[track_caller]
fn with_file(pico: &Picomq, line: &str) -> String {
    unwrapped(&pico.aedile(0, &format!("{line} --config DIR/nodes.toml")))
}

/// Starts a node with the configuration file, and waits for its first heartbeat.
async fn start(pico: &Picomq, name: &str, flags: &[&str]) -> Node {
    let config = format!("--config={}/nodes.toml", pico.dir().display());
    let node = pico.node(name, &[&[&*config], flags].concat());
    until("a heartbeat", BOUND, async || {
        let status = pico.json("status");
        let mut nodes = status["nodes"].as_array()?.iter();
        nodes.any(|node| node["node"] == name).then_some(())
    })
    .await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_disabling_and_rolling_back_leave_the_file_in_force() {
    let mut pico = cluster().await;
    configure(&pico, "7d");
    with_file(&pico, "plugin disable retention");
    with_file(&pico, "plugin enable retention");
    with_file(&pico, "plugin set retention --every 1h");
    with_file(&pico, "plugin rollback retention");
    for (age, start) in [("100y", 0), ("7d", 5)] {
        configure(&pico, age);
        assert!(!with_file(&pico, "run --until-idle").contains("overrides"));
        let stream = pico.state().await.stream(StreamId(0)).unwrap();
        assert_eq!(stream.start_offset, start, "{age}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_that_overrides_the_file_is_reported() {
    let pico = cluster().await;
    configure(&pico, "99y");
    with_file(&pico, "plugin set retention --every 1h");
    assert!(!with_file(&pico, "check").contains("overrides"));
    configure(&pico, "100y");
    with_file(&pico, "plugin disable retention");
    with_file(&pico, "plugin enable retention");
    for command in ["check", "status", "plan", "run --until-idle"] {
        assert_says(&with_file(&pico, command), OVERRIDES);
    }
    assert_says(&with_file(&pico, "check"), r#""max-age":"99y""#);
    let _node = start(&pico, "a", &[]).await;
    let status = unwrapped(&pico.aedile(0, "status"));
    assert_says(
        &status,
        &format!("{OVERRIDES} in the configuration of node a"),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_never_copies_settings_that_may_be_stale() {
    let pico = cluster().await;
    configure(&pico, "99y");
    with_file(&pico, "plugin enable retention");
    configure(&pico, "100y");
    let set = "plugin set retention --every 1h";
    assert_says(&pico.aedile(2, set), "pass that file with --config");
    let _node = start(&pico, "a", &[]).await;
    let rules = &pico.json(set)["record"]["config"]["rules"];
    assert_eq!(rules[0]["max-age"], "100y");
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_and_usage_take_the_leaders_settings_unless_they_are_given() {
    let mut pico = cluster().await;
    pico.destroy(&[0]).await;
    configure(&pico, "100y");
    for command in ["plan", "usage", "check"] {
        assert_says(&pico.aedile(0, command), "no node is running");
    }
    let flags = ["--min-age=1d", "--orphan-grace=3d"];
    let _node = start(&pico, "a", &flags).await;
    let plan = pico.json("plan");
    assert_eq!(plan["settings"], json!(["as on node a"]));
    assert_eq!(plan["totals"]["deletes"], 0);
    assert_says(&plan["plugins"].to_string(), "retention");
    let plan = pico.json("plan --min-age 0s");
    assert_eq!(plan["totals"]["deletes"], 1);
    let own = "uses its own --min-age (0s here, 1d there)";
    assert_says(&plan["settings"].to_string(), own);
    assert_says(&pico.aedile(0, "check"), own);
    pico.abandon(b"leaked").await;
    let usage = pico.json("usage");
    assert_says(
        &usage["categories"]["orphaned"]["note"].to_string(),
        "waits 3d",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_differ_are_reported() {
    let mut pico = cluster().await;
    configure(&pico, "100y");
    let _a = start(
        &pico,
        "a",
        &["--heartbeat=1h", "--min-age=1d", "--version-grace=35d"],
    )
    .await;
    let _observer = start(&pico, "c", &["--no-lease"]).await;
    assert_eq!(pico.json("status")["warnings"], json!([]));
    let _b = start(&pico, "b", &["--orphan-grace=2d", "--upload-grace=2h"]).await;
    // The heartbeat of a node that runs version 0.1.0.
    let old = "INSERT INTO aedile_node SELECT 'old', started_ms, seen_ms, '0.1.0', applied_idx, \
               '{\"role\":\"follower\",\"heartbeat_ms\":3600000}' FROM aedile_node WHERE node = 'a'";
    pico.raw.run(old).await.unwrap();
    for command in ["status", "check"] {
        let output = unwrapped(&pico.aedile(0, command));
        for difference in [
            "version: 0.1.0 on old",
            "--min-age: 0s on b and old, 1d on a",
            "--orphan-grace: 1d on a, 2d on b",
            "--upload-grace: 1d on a, 2h on b",
            "--version-grace: 35d on a, unset on b",
        ] {
            assert_says(&output, &format!("nodes differ in {difference}"));
        }
    }
}

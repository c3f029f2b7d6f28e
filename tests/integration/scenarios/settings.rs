//! What the operator configured is what runs, and commands say whose settings they describe.

use aedile_state::Dialect::Base;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, STREAM};

const FILE: &str = "--config DIR/nodes.toml";
const OVERRIDES: &str = "of retention overrides `config` under [plugins.retention]";

/// A cluster with one named stream, and a configuration file for `retention`.
fn cluster(age: &str) -> Cluster {
    let mut cluster = Cluster::new(Base, 5);
    cluster.name(STREAM);
    configure(&cluster, age);
    cluster
}

fn configure(cluster: &Cluster, age: &str) {
    let rules = format!("config.rules = [{{ streams = '/logs/', max-age = '{age}' }}]");
    cluster.write(
        "nodes.toml",
        format!("[plugins.retention]\nenabled = true\n{rules}"),
    );
}

#[track_caller]
fn with_file(cluster: &mut Cluster, line: &str) -> String {
    cluster.aedile(0, &format!("{line} {FILE}"))
}

#[test]
fn revision_that_overrides_the_file_is_reported() {
    let mut cluster = cluster("99y");
    with_file(&mut cluster, "plugin set retention --every 1h");
    assert!(!with_file(&mut cluster, "check").contains("overrides"));
    configure(&cluster, "100y");
    with_file(&mut cluster, "plugin disable retention");
    with_file(&mut cluster, "plugin enable retention");
    for command in ["check", "status", "plan", "run --until-idle"] {
        assert_contains(&with_file(&mut cluster, command), OVERRIDES);
    }
    assert_contains(&with_file(&mut cluster, "check"), r#""max-age":"99y""#);
    cluster.node("a", FILE);
    assert_contains(
        &cluster.aedile(0, "status"),
        &format!("{OVERRIDES} in the configuration of node a"),
    );
}

#[test]
fn change_never_copies_settings_that_may_be_stale() {
    let mut cluster = cluster("99y");
    with_file(&mut cluster, "plugin enable retention");
    configure(&cluster, "100y");
    let set = "plugin set retention --every 1h";
    assert_contains(&cluster.aedile(2, set), "pass that file with --config");
    cluster.node("a", FILE);
    assert_eq!(
        cluster.json(0, set)["record"]["config"]["rules"][0]["max-age"],
        "100y"
    );
}

#[test]
fn plan_and_usage_take_the_leaders_settings_unless_they_are_given() {
    let mut cluster = cluster("100y");
    cluster.mark([0]);
    for command in ["plan", "usage", "check"] {
        assert_contains(&cluster.aedile(0, command), "no node is running");
    }
    cluster.node("a", &format!("{FILE} --min-age=1d --orphan-grace=3d"));
    let plan = cluster.json(0, "plan");
    assert_eq!(plan["settings"], json!(["as on node a"]));
    assert_eq!(plan["totals"]["deletes"], 0);
    assert_contains(&plan["plugins"].to_string(), "retention");
    let plan = cluster.json(0, "plan --min-age 0s");
    assert_eq!(plan["totals"]["deletes"], 1);
    let own = "uses its own --min-age (0s here, 1d there)";
    assert_contains(&plan["settings"].to_string(), own);
    let unset = "uses its own --min-age (unset here, 1d there)";
    assert_contains(&cluster.aedile(0, "check"), unset);
    cluster.abandon(STREAM, 0..1);
    let usage = cluster.json(0, "usage");
    assert_contains(
        &usage["categories"]["orphaned"]["note"].to_string(),
        "waits 3d",
    );
}

#[test]
fn nodes_that_differ_are_reported() {
    let mut cluster = cluster("100y");
    cluster.node(
        "a",
        &format!("{FILE} --min-age=1d --version-grace=35d --wal-version-grace=2d"),
    );
    cluster.node("c", &format!("{FILE} --no-lease"));
    assert_eq!(cluster.json(0, "status")["warnings"], json!([]));
    cluster.node("b", &format!("{FILE} --orphan-grace=2d --upload-grace=2h"));
    for command in ["status", "check"] {
        let output = cluster.aedile(0, command);
        for difference in [
            "--min-age: 1d on a, unset on b",
            "--orphan-grace: 1d on a, 2d on b",
            "--upload-grace: 1d on a, 2h on b",
            "--version-grace: 35d on a, unset on b",
            "--wal-version-grace: 2d on a, unset on b",
        ] {
            assert_contains(&output, &format!("nodes differ in {difference}"));
        }
    }
}

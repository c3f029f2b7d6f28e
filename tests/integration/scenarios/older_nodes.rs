//! Commands and nodes beside the running nodes of earlier releases.

use aedile_log::{Log, NodeRecord};
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// A cluster with the job `job`, and the heartbeat of a node `elder` of this version and role.
fn beside(version: &str, role: &str) -> Cluster {
    let mut cluster = Cluster::new(Base, 4);
    cluster.deploy(&Module::noter("job", "1.0.0", "key", "1"), |_| {});
    let elder = NodeRecord {
        node: "elder".to_owned(),
        started: cluster.now(),
        seen: cluster.now(),
        version: version.to_owned(),
        applied_index: 0,
        status: json!({"role": role, "heartbeat_ms": 600_000, "config": {"contends": true}}),
    };
    let written = cluster.operate(async move |log: Log, _| log.records().heartbeat(&elder).await);
    written.unwrap();
    cluster
}

#[test]
fn a_node_of_the_previous_release_is_named_if_it_would_not_honour_a_change() {
    let mut cluster = beside("0.1.5", "follower");
    cluster.leading("a", "");
    let warnings = cluster.json(0, "status")["warnings"].to_string();
    assert!(warnings.contains("0.1.5 on elder"), "{warnings}");
    let report = cluster.json(0, "plugin set job --on-demand --attempts 2");
    assert_eq!(report["notes"], Value::Null);
    let notes = cluster.json(0, "plugin grant job state.read:other/")["notes"].to_string();
    assert!(notes.contains("node elder runs Aedile 0.1.5"), "{notes}");
}

#[test]
fn beside_an_unsupported_node_a_job_can_only_be_disabled() {
    let mut cluster = beside("0.1.4", "follower");
    let rows = cluster.last_row();
    for command in [
        "run --until-idle",
        "check",
        "plugin set job --every 2s",
        "plugin remove job",
    ] {
        assert_contains(&cluster.aedile(2, command), "elder runs Aedile 0.1.4");
    }
    assert_eq!(cluster.last_row(), rows);
    assert_eq!(cluster.json(0, "plugin disable job")["outcome"], "written");
}

#[test]
fn an_unsupported_node_is_no_obstacle_once_it_has_stopped_or_is_replaced() {
    beside("0.1.0", "stopped").leading("a", "");
    beside("0.1.4", "follower").leading("elder", "");
}

//! `attempts` and `deadline` behave like every other setting, also beside older releases.

use aedile_control::{Action, revision_key};
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::Cluster;

fn deploy_line(cluster: &Cluster, version: &str, flags: &str) -> String {
    let file = cluster.module(&Module::noter("job", version, "ran", version));
    format!("plugin deploy {file} --grant commands.put-kv {flags}")
}

#[track_caller]
fn deploy(cluster: &mut Cluster, version: &str, flags: &str) -> Value {
    let line = deploy_line(cluster, version, flags);
    cluster.json(0, &line)
}

fn limited() -> Cluster {
    let mut cluster = Cluster::new(Base, 4);
    deploy(
        &mut cluster,
        "1.0.0",
        "--cron @daily --attempts 3 --deadline 2h",
    );
    cluster
}

fn limits(attempts: u32, hours: u64) -> Value {
    json!({"attempts": attempts, "deadline_ms": hours * 3_600_000})
}

fn shown(cluster: &mut Cluster, version: &str) -> Value {
    cluster.json(0, "plugin show job")[version]["run_limits"].take()
}

/// Runs a command, and leaves its revisions as release 0.1.3 writes them.
fn as_released(cluster: &mut Cluster, line: &str) {
    let before = cluster.newest("job").unwrap().number;
    cluster.aedile(0, line);
    for number in before + 1..=cluster.newest("job").unwrap().number {
        let key = revision_key("job", number);
        let mut stored: Value = cluster.get(&key).unwrap().parse().unwrap();
        stored
            .as_object_mut()
            .unwrap()
            .remove("run_limits")
            .unwrap();
        cluster.put(&key, &stored.to_string());
    }
}

#[test]
fn a_limit_alone_is_a_change_that_can_be_rolled_back() {
    let mut cluster = limited();
    let changes = json!([{"key": "schedule.attempts", "before": 3, "after": 5}]);
    let set = "plugin set job --attempts 5";
    let report = cluster.json(0, set);
    assert_eq!(report["live_changes"], changes);
    assert_eq!(
        report["notes"],
        Value::Null,
        "it has no failed run to repeat"
    );
    assert_eq!(cluster.json(0, set)["outcome"], "unchanged");
    assert_eq!(deploy(&mut cluster, "1.0.0", "")["outcome"], "unchanged");
    assert_eq!(cluster.json(0, "plugin diff job")["changes"], changes);
    assert_eq!(cluster.json(0, "plugin rollback job")["record"]["of"], 1);
    assert_eq!(shown(&mut cluster, "live"), limits(3, 2));
    let history = cluster.json(0, "plugin history job");
    assert_eq!(history["revisions"][1]["run_limits"], limits(5, 2));
    cluster.leading("a", "");
    cluster.prints("plugin list", "attempts 3, deadline 2h");
}

#[test]
fn limits_end_when_cleared_or_without_their_schedule() {
    for (command, left) in [
        ("set job --attempts none --deadline None", json!({})),
        ("set job --every 1h", json!({"attempts": 3})),
        ("set job --on-demand", json!({"attempts": 3})),
        ("remove job", json!({})),
    ] {
        let mut cluster = limited();
        cluster.aedile(0, &format!("plugin {command}"));
        deploy(&mut cluster, "2.0.0", "--cron @daily");
        assert_eq!(shown(&mut cluster, "live"), left, "{command}");
    }
}

#[test]
fn bad_limits_change_nothing() {
    let mut cluster = limited();
    for flags in [
        "--attempts 0",
        "--attempts=-1",
        "--attempts 1.5",
        "--attempts 10001",
        "--attempts 4294967297",
        "--deadline 0s",
        "--deadline 999ms",
        "--deadline 30",
        "--deadline=-1h",
        "--deadline 366d",
        "--deadline 1h --every 1h",
    ] {
        cluster.aedile(2, &format!("plugin set job {flags}"));
    }
    for schedule in [
        "attempts = 0",
        "attempts = 2.5",
        "attempts = true",
        "deadline = '1h'",
        "deadline = 60, cron = '@daily'",
    ] {
        cluster.write("bad.toml", format!("schedule = {{ {schedule} }}"));
        let line = deploy_line(&cluster, "2.0.0", "--settings DIR/bad.toml");
        cluster.aedile(2, &line);
    }
    assert_eq!(cluster.newest("job").unwrap().number, 1);
}

#[test]
fn each_version_keeps_its_limits_whichever_release_changes_it() {
    let as_current: fn(&mut Cluster, &str) = |cluster, line| drop(cluster.aedile(0, line));
    for run in [as_current, as_released] {
        for (decision, attempts) in [("promote", 7), ("withdraw", 3), ("rollback", 3)] {
            let mut cluster = limited();
            deploy(&mut cluster, "2.0.0", "--canary 5 --attempts 7");
            cluster.aedile(0, "plugin set job --deadline 1h");
            for command in ["disable job", "enable job", "set job --fenced"] {
                run(&mut cluster, &format!("plugin {command}"));
                assert_eq!(shown(&mut cluster, "live"), limits(3, 1), "{command}");
                assert_eq!(shown(&mut cluster, "candidate"), limits(7, 1), "{command}");
            }
            run(&mut cluster, &format!("plugin {decision} job"));
            assert_eq!(shown(&mut cluster, "live"), limits(attempts, 1));
            run(&mut cluster, "plugin set job --every 1h");
            run(&mut cluster, "plugin set job --cron @daily");
            assert_eq!(shown(&mut cluster, "live"), json!({"attempts": attempts}));
        }
    }
}

#[test]
fn an_embedders_revision_inherits_the_limits() {
    let mut cluster = limited();
    cluster.revise("job", Action::Set, |record| record.spec.fenced = true);
    let stored = cluster.newest("job").unwrap().record.spec.run_limits;
    assert_eq!(json!(stored), limits(3, 2));
}

#[test]
fn files_and_bundles_replace_the_limits() {
    let mut cluster = limited();
    cluster.aedile(0, "plugin export job DIR/job.tar");
    for (keys, expected) in [
        ("attempts = 4\ndeadline = '1 hour'", limits(4, 1)),
        ("", json!({})),
    ] {
        cluster.write("own.toml", format!("[schedule]\ncron = '@daily'\n{keys}"));
        deploy(&mut cluster, "1.0.0", "--settings DIR/own.toml");
        assert_eq!(shown(&mut cluster, "live"), expected);
    }
    cluster.aedile(0, "plugin import DIR/job.tar");
    assert_eq!(shown(&mut cluster, "live"), limits(3, 2));
}

#[test]
fn a_builtins_revisions_start_from_its_configured_limits() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.write("nodes.toml", "plugins.cleaner.schedule.attempts = 4");
    for command in [
        "set cleaner --every 1h --config DIR/nodes.toml",
        "reset cleaner",
    ] {
        let report = cluster.json(0, &format!("plugin {command}"));
        assert_eq!(report["run_limits"], json!({"attempts": 4}));
    }
}

#[test]
fn a_node_reports_the_configured_limits_of_a_builtin() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.write("nodes.toml", "plugins.cleaner.schedule.attempts = 4");
    cluster.leading("a", "--config DIR/nodes.toml");
    cluster.prints("plugin list", "attempts 4");
    let report = cluster.json(0, "plugin set cleaner --every 1h");
    assert_eq!(report["run_limits"], json!({"attempts": 4}));
}

#[test]
fn a_prune_keeps_the_revision_that_limits_are_inherited_from() {
    let mut cluster = limited();
    for version in ["2.0.0", "3.0.0", "4.0.0"] {
        let line = deploy_line(&cluster, version, "");
        as_released(&mut cluster, &line);
    }
    cluster.aedile(0, "plugin prune job --keep-last 1");
    assert_eq!(shown(&mut cluster, "live"), limits(3, 2));
}

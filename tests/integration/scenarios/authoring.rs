//! `plugin run --wait`, `plugin logs`, and built-in plugins that are enabled by command.

use aedile_control::Action;
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, secs};

#[test]
fn run_waits_for_its_tick_and_logs_follows_it() {
    let mut cluster = Cluster::new(Base, 4);
    let broken = Module::dying("broken", "1.0.0", "out of range");
    cluster.deploy(&broken, |record| record.spec.schedule.on_demand = true);
    let file = cluster.module(&Module::noter("night-watch", "1.0.0", "seen", "x"));
    cluster.aedile(
        0,
        &format!("plugin deploy {file} --grant commands.put-kv --on-demand"),
    );
    assert_eq!(
        cluster.json(6, "plugin run expiry --wait 100ms")["outcome"],
        "timed-out"
    );
    assert_contains(
        &cluster.aedile(2, "plugin logs nothing"),
        "no job `nothing`",
    );
    let follower = cluster.spawn("plugin logs night-watch --follow --json");
    cluster.leading("a", "");

    let runs = [
        "plugin run night-watch --wait",
        "plugin run --wait night-watch",
    ]
    .map(|line| cluster.json(0, line)["run"].take());
    assert_eq!(runs[0]["outcome"], "done");
    assert!(runs[0]["id"].as_i64() < runs[1]["id"].as_i64());
    assert_eq!(
        cluster.json(0, "plugin logs night-watch")["runs"],
        json!(runs)
    );
    let failed = cluster.json(6, "plugin run broken --wait");
    assert_eq!(failed["outcome"], "failed");
    assert_eq!(failed["run"]["log"][0]["text"], "out of range");

    cluster.advance(secs(10));
    cluster.terminate(&follower);
    assert_eq!(follower.stdout(), format!("{}\n{}\n", runs[0], runs[1]));
}

#[test]
fn kv_ttl_and_retention_are_configured_and_enabled_by_command() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    cluster.put("sessions/a", "1");
    cluster.put("kept/a", "1");
    for (name, rule) in [
        ("kv-ttl", json!({"prefix": "sessions/", "ttl": "10s"})),
        ("retention", json!({"streams": "/logs/", "max-age": "7d"})),
    ] {
        assert_contains(
            &cluster.aedile(2, &format!("plugin enable {name}")),
            "--plugin-config",
        );
        let set = |rule| {
            format!(
                "plugin set {name} --plugin-config {}",
                json!({"rules": [rule]})
            )
        };
        cluster.aedile(6, &set(json!({})));
        assert_eq!(cluster.json(0, &set(rule))["record"]["enabled"], false);
    }
    for change in [
        "grant kv-ttl kv-prefix=sessions/",
        "enable kv-ttl",
        "enable retention",
    ] {
        cluster.aedile(0, &format!("plugin {change}"));
    }
    cluster.until("the key has expired", |cluster| {
        !cluster.has_key("sessions/a")
    });
    assert!(cluster.has_key("kept/a"));
    assert_eq!(
        cluster.json(0, "plugin run retention --wait")["run"]["outcome"],
        "done"
    );

    // A revision that relied on the node's configuration does not start without it.
    cluster.revise("retention", Action::Set, |record| record.version.clear());
    cluster.until("the revision is refused", |cluster| {
        let problems = cluster.status(node.machine).unwrap().problems;
        problems
            .iter()
            .any(|problem| problem.text.contains("not enabled"))
    });
}

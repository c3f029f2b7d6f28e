//! A plugin's own keys, and the version of its state.

use aedile_control::JobReport;
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::module;
use aedile_tests_support::guests::modules::{Module, noter};
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};

use crate::cluster::{Cluster, key, secs};
use crate::rollbacks::{assert_silent, deploy};

/// A plugin `job` that writes its version, and then runs `then`.
fn job(version: &str, state_version: u32, then: &str) -> Module {
    let manifest = json!({
        "name": "job",
        "version": version,
        "state-version": state_version,
        "grants": ["commands.put-kv"],
        "schedule": {"interval": "1s"},
    });
    let end = "(i32.const 1024))";
    let code = noter("job", "ran", version).replace(end, &format!("{then} {end}"));
    Module {
        bytes: module("job", &format!(";; manifest: {manifest}\n{code}")).into(),
        ..Module::noter("job", version, "ran", version)
    }
}

fn state_version(cluster: &mut Cluster) -> Value {
    cluster.json(0, "plugin keys list job")["state_version"].take()
}

fn refuses_the_state(plugin: &JobReport) -> bool {
    let error = plugin.error.as_deref().unwrap_or_default();
    error.contains("the stored state has version 2")
}

#[test]
fn operator_lists_reads_sets_and_deletes_keys() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.deploy(&job("1.0.0", 0, ""), |record| {
        record.spec.limits.kv_bytes = Some(4096)
    });
    cluster.put(&key("job-two", "cursor/a"), "other");
    for change in ["cursor/a -7", "cursor/b größe", "z 1"] {
        cluster.aedile(0, &format!("plugin keys set job {change}"));
    }
    assert_eq!(
        cluster.json(0, "plugin keys list job cursor/")["keys"],
        json!([{"key": "cursor/a", "bytes": 2}, {"key": "cursor/b", "bytes": 7}])
    );
    assert_eq!(
        cluster.json(0, "plugin keys get job cursor/a"),
        json!({"key": "cursor/a", "text": "-7", "base64": "LTc="})
    );
    cluster.aedile(0, "plugin keys delete job cursor/a");
    assert_contains(&cluster.aedile(0, "plugin keys list job"), "2 keys");

    let rows = cluster.rows().len();
    assert_eq!(
        cluster.json(0, "plugin keys set job z 1")["outcome"],
        "unchanged"
    );
    let long = "x".repeat(4096);
    for (command, reason) in [
        ("get job cursor/a", "has no key"),
        ("delete job cursor/a", "has no key"),
        ("list jbo", "no job"),
        ("set jbo z 1", "no job"),
        ("set job/cursor z 1", "not a valid job name"),
        ("set job aedile/kv/job/z 1", "omit that prefix"),
        ("set-version job two", "invalid value"),
        (&format!("set job {long} 1"), "1 to 1010 bytes"),
        (&format!("set job z {long}"), "kv-bytes"),
    ] {
        assert_contains(
            &cluster.aedile(2, &format!("plugin keys {command}")),
            reason,
        );
    }
    assert_eq!(cluster.rows().len(), rows);
}

#[test]
fn older_module_runs_only_after_the_operator_has_converted_the_state() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    let old = job("1.0.0", 1, "");
    deploy(&mut cluster, &old);
    let new = cluster.module(&job("2.0.0", 2, ""));
    let output = cluster.aedile(0, &format!("plugin deploy {new} --canary 10000"));
    assert_contains(&output, "from 1 to 2");
    cluster.advance(secs(5));
    assert_eq!(state_version(&mut cluster), 1);
    cluster.aedile(0, "plugin promote job --wait");
    assert_eq!(state_version(&mut cluster), 2);

    for change in ["rollback job", &format!("deploy {}", cluster.module(&old))] {
        assert_contains(
            &cluster.aedile(6, &format!("plugin {change}")),
            "has version 2",
        );
    }
    let storage = cluster.variables.remove("AEDILE_STORAGE").unwrap();
    assert_contains(&cluster.aedile(2, "plugin rollback job"), "has version 2");
    assert_contains(
        &cluster.aedile(0, "plugin rollback job --force"),
        "has version 2",
    );
    cluster.plugin_on(&node, "job", refuses_the_state);
    assert_silent(&mut cluster);
    cluster.aedile(0, "plugin keys set-version job 1");
    cluster.aedile(0, "plugin run job --wait");
    assert_eq!(cluster.get(&key("job", "ran")).unwrap(), "1.0.0");

    cluster.aedile(0, "plugin remove job --wait");
    cluster.aedile(
        0,
        &format!("plugin prune job --purge --yes --storage={storage}"),
    );
    assert_eq!(state_version(&mut cluster), 0);
}

#[test]
fn automatic_rollback_restores_only_a_module_that_knows_the_state() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    deploy(&mut cluster, &job("1.0.0", 0, ""));
    let broken = job("2.0.0", 2, "(unreachable)");
    cluster.deploy(&broken, |_| {});
    cluster.logged(&node, "cannot be rolled back");
    assert_eq!(cluster.newest("job").unwrap().number, 2);

    deploy(&mut cluster, &job("2.0.1", 2, ""));
    cluster.deploy(&broken, |_| {});
    cluster.plugin_on(&node, "job", |plugin| {
        plugin.revision == Some(5) && plugin.version == "2.0.1"
    });
}

#[test]
fn older_plugin_file_does_not_run_on_newer_state() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(&job("2.0.0", 2, ""), "");
    let node = cluster.leading("a", "--plugin-dir DIR/plugins");
    cluster.wait_for_value(&key("job", "ran"), "2.0.0");
    cluster.install(&job("1.0.10", 1, ""), "");
    cluster.plugin_on(&node, "job", refuses_the_state);
    assert_silent(&mut cluster);
}

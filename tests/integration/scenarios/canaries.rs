//! A canary counts runs, and the leader promotes one with effects only if they were seen and matched.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Process, key, secs};

const GRANTS: &str = "--grant commands.put-kv,commands.delete-kv --kv-prefix aedile/kv/files/";
/// While this key exists, a run asks for further ticks.
const BACKLOG: &str = "backlog";

/// A version that writes and deletes a key in each tick.
fn deleting(version: &str, victim: &str) -> Module {
    let backlog = key("job", BACKLOG);
    let source = format!(
        r#"(import "aedile:maintenance/commands@0.1.0" "delete-kv" (func $delete (param i32 i32 i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{victim}")
(data (i32.const 64) "{backlog}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (i32.store (i32.const 772) (i32.const {}))
    (i32.store (i32.const 780) (i32.const 1))
    (call $put (i32.const 768) (i32.const 1) (i32.const 2112))
    (call $delete (i32.const 768) (i32.const 1) (i32.const 2112))
    (call $get (i32.const 64) (i32.const {}) (i32.const 2064))
    (i64.store (i32.const 1040) (i64.const 1))
    (i32.store8 (i32.const 1056) (i32.load8_u (i32.const 2064)))
    (i32.const 1024))"#,
        victim.len(),
        backlog.len(),
    );
    let grants = ["state", "commands.put-kv", "commands.delete-kv"];
    Module::of("job", version, &grants, &source)
}

fn deploy(cluster: &mut Cluster, module: &Module, flags: &str) -> Value {
    let file = cluster.module(module);
    cluster.json(0, &format!("plugin deploy {file} {GRANTS} {flags}"))
}

fn running(victim: &str, schedule: &str) -> (Cluster, Process) {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    let flags = format!("{schedule} --wait");
    deploy(&mut cluster, &deleting("1.0.0", victim), &flags);
    (cluster, node)
}

/// The live version, and the canary's progress.
fn versions(cluster: &mut Cluster) -> (Value, Value) {
    let mut shown = cluster.json(0, "plugin show job");
    let live = shown["live"]["record"]["version"].take();
    (live, shown["candidate"]["canary"].clone())
}

fn end_backlog(cluster: &mut Cluster) {
    cluster.aedile(0, &format!("plugin keys delete job {BACKLOG}"));
    cluster.advance(secs(5));
}

#[test]
fn a_canary_whose_effects_match_is_promoted() {
    let (mut cluster, _) = running("aedile/kv/files/old", "--every 1s");
    let next = deleting("2.0.0", "aedile/kv/files/old");
    let report = deploy(&mut cluster, &next, "--canary 3 --wait");
    assert_eq!(report["verdict"]["state"], "accepted");
    assert_eq!(versions(&mut cluster), (json!("2.0.0"), Value::Null));
}

#[test]
fn a_run_of_many_ticks_counts_once_at_its_end() {
    let (mut cluster, _) = running("aedile/kv/files/old", "--every 1h");
    cluster.put(&key("job", BACKLOG), "1");
    cluster.aedile(0, "plugin run job");
    cluster.advance(secs(2));
    deploy(
        &mut cluster,
        &deleting("2.0.0", "aedile/kv/files/old"),
        "--canary 2",
    );
    cluster.advance(secs(10));
    assert_eq!(versions(&mut cluster).1["done"], 0);
    end_backlog(&mut cluster);
    assert_eq!(versions(&mut cluster).1["done"], 1);
    cluster.advance(secs(3600));
    assert_eq!(versions(&mut cluster), (json!("2.0.0"), Value::Null));
}

#[test]
fn a_canary_that_differs_waits_for_its_promotion_and_says_why() {
    let (mut cluster, _) = running("aedile/kv/files/old", "--every 1s");
    cluster.put("aedile/kv/files/kept", "1");
    let started = cluster.now();
    let next = deleting("2.0.0", "aedile/kv/files/kept");
    let verdict = deploy(&mut cluster, &next, "--canary 3 --wait 10m")["verdict"].take();
    assert!(cluster.now().0 - started.0 < 60_000);
    assert_eq!(verdict["state"], "awaits-promotion");

    cluster.advance(secs(120));
    let (live, canary) = versions(&mut cluster);
    assert_eq!([&live, &canary["done"]], [&json!("1.0.0"), &json!(3)]);
    let reason = canary["awaits_promotion"].as_str().unwrap();
    assert!(reason.contains("aedile/kv/files/kept"), "{reason}");
    assert!(verdict["detail"].as_str().unwrap().contains(reason));
    for command in ["plugin show job", "plugin history job", "status"] {
        assert!(cluster.aedile(0, command).contains(reason), "{command}");
    }
    let history = cluster.json(0, "plugin history job");
    assert_eq!(history["revisions"][0]["awaits_promotion"], reason);
    let runs = cluster.runs().into_iter();
    assert_eq!(runs.filter(|run| run.outcome == "canary").count(), 2);

    cluster.aedile(0, "plugin run job --wait");
    assert!(cluster.get("aedile/kv/files/kept").is_some());
    cluster.aedile(0, "plugin promote job --wait");
    cluster.until("the new version deletes", |cluster| {
        cluster.get("aedile/kv/files/kept").is_none()
    });
}

#[test]
fn a_canary_that_only_keeps_its_books_has_shown_no_effects() {
    let cursor = key("job", "cursor");
    let (mut cluster, _) = running(&cursor, "--every 1s");
    let report = deploy(
        &mut cluster,
        &deleting("2.0.0", &cursor),
        "--canary 2 --wait",
    );
    assert_eq!(report["verdict"]["state"], "awaits-promotion");
    assert_eq!(versions(&mut cluster).1["differing"], 0);
}

#[test]
fn the_wait_outlasts_its_leader_and_a_disable_but_not_its_canary() {
    let (mut cluster, node) = running("aedile/kv/files/old", "--every 1s");
    let next = deleting("2.0.0", "aedile/kv/files/old");
    let number = deploy(&mut cluster, &next, "--canary 60")["revision"].take();
    // As if an earlier run had differed.
    let mark = format!(
        "aedile/plugin-unproven/job/{:010}",
        number.as_u64().unwrap()
    );
    cluster.terminate(&node);
    cluster.put(&mark, "it differed");
    cluster.leading("b", "");
    for change in ["enable", "disable", "enable"] {
        cluster.aedile(0, &format!("plugin {change} job"));
        cluster.advance(secs(100));
        let (live, canary) = versions(&mut cluster);
        assert_eq!(
            [&live, &canary["awaits_promotion"]],
            ["1.0.0", "it differed"]
        );
    }
    let fixed = deleting("3.0.0", "aedile/kv/files/old");
    let report = deploy(&mut cluster, &fixed, "--canary 2 --wait");
    assert_eq!(report["verdict"]["state"], "accepted");
    cluster.aedile(0, "plugin prune job --keep-last 1");
    cluster.aedile(0, "plugin remove job --wait");
    cluster.aedile(0, "plugin prune job");
    assert_eq!(cluster.get(&mark), None);
}

#[test]
fn a_request_names_the_promotion_if_no_version_is_live() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.deploy(&deleting("1.0.0", &key("job", "old")), |record| {
        (record.spec.schedule.on_demand, record.canary) = (true, 3);
    });
    cluster.leading("a", "");
    let request = cluster.json(6, "plugin run job --wait 1m")["request"].take();
    let reason = request["waits_for"]["text"].as_str().unwrap();
    assert!(reason.contains("aedile plugin promote job"), "{reason}");
    assert_eq!(versions(&mut cluster).1["done"], 3);
    cluster.aedile(0, "plugin promote job");
    let id = request["id"].as_str().unwrap();
    cluster.until("the request has run", |cluster| {
        let mut runs = cluster.runs().into_iter();
        runs.any(|run| run.detail.to_string().contains(id))
    });
}

//! A change reaches the version that is live, whatever its candidate does.

use aedile_control::Role;
use aedile_state::Dialect::Base;
use aedile_storage::MODULE_PREFIX;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Process, key, secs};

const GRANTS: &str = "--grant commands.put-kv,run.input";
const SHARED: &str = "aedile/kv/shared/";

/// Writes its version and configuration to its key `ran` and to a shared key, and then runs `rest`.
/// It refuses a configuration whose JSON has `refused` bytes.
fn job_with(version: &str, grants: &[&str], refused: usize, rest: &str) -> Module {
    let (own, shared) = (key("job", "ran"), format!("{SHARED}x"));
    let source = format!(
        r#"(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
(import "aedile:maintenance/job@0.1.0" "config" (func $config (param i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{own}")
(data (i32.const 64) "{shared}")
(data (i32.const 512) "{version}")
(func $write (param $key i32) (param $length i32)
    (i32.store (i32.const 768) (local.get $key))
    (i32.store (i32.const 772) (local.get $length))
    (i32.store (i32.const 776) (i32.const 512))
    (i32.store (i32.const 780) (i32.add (i32.load (i32.const 2084)) (i32.const 5)))
    (call $put (i32.const 768) (i32.const 1) (i32.const 2112)))
(func (export "aedile:maintenance/maintenance@0.1.0#validate-config") (param i32 i32) (result i32)
    (i32.store8 (i32.const 1536) (i32.eq (local.get 1) (i32.const {refused})))
    (i32.const 1536))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $input (i32.const 2048))
    (call $config (i32.const 2080))
    (memory.copy (i32.const 517) (i32.load (i32.const 2080)) (i32.load (i32.const 2084)))
    (call $write (i32.const 64) (i32.const {}))
    (call $write (i32.const 0) (i32.const {}))
    {rest}
    (i64.store (i32.const 1040) (i64.const 1))
    (i32.const 1024))"#,
        shared.len(),
        own.len(),
    );
    let grants = [&["commands.put-kv", "run.input"], grants].concat();
    Module::of("job", version, &grants, &source)
}

fn job(version: &str) -> Module {
    job_with(version, &[], 0, "")
}

/// A cluster whose leader runs `live` with the configuration `{"a":1}`.
fn running(live: &Module) -> (Cluster, Process) {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    let flags = format!(r#"--kv-prefix {SHARED} --every 1s --plugin-config {{"a":1}} --wait"#);
    deploy(&mut cluster, live, &flags);
    (cluster, node)
}

fn deploy(cluster: &mut Cluster, module: &Module, flags: &str) -> Value {
    let file = cluster.module(module);
    cluster.json(0, &format!("plugin deploy {file} {GRANTS} {flags}"))
}

/// Asserts what the live ticks write from now on.
#[track_caller]
fn assert_runs(cluster: &mut Cluster, expected: &str) {
    cluster.put(&key("job", "ran"), "nothing");
    cluster.advance(secs(3));
    assert_eq!(cluster.get(&key("job", "ran")).unwrap(), expected);
}

fn writes_shared_key(cluster: &mut Cluster) -> bool {
    cluster.put(&format!("{SHARED}x"), "nothing");
    cluster.advance(secs(3));
    cluster.get(&format!("{SHARED}x")).unwrap() != "nothing"
}

/// Both kinds of candidate: a canary, and a module that waits for a grant.
fn candidates() -> [(Module, &'static str); 2] {
    [
        (job("2.0.0"), "--canary 10000"),
        (job_with("2.0.0", &["bucket.get"], 0, ""), ""),
    ]
}

#[test]
fn edits_reach_both_versions_and_outlast_either_decision() {
    for (candidate, flags) in candidates() {
        let accept = if flags.is_empty() {
            "grant job bucket.get"
        } else {
            "promote job"
        };
        for (decision, version) in [
            (accept, "2.0.0"),
            ("withdraw job", "1.0.0"),
            ("rollback job", "1.0.0"),
        ] {
            let (mut cluster, _) = running(&job("1.0.0"));
            deploy(&mut cluster, &candidate, flags);
            let set = cluster.json(0, r#"plugin set job --plugin-config {"a":2} --wait"#);
            assert_eq!(
                set["live_changes"],
                json!([{"key": "config.a", "before": 1, "after": 2}])
            );
            assert_eq!([&set["live_revision"], &set["revision"]], [3, 4]);
            assert_eq!(set["verdict"]["state"], "accepted");
            assert_runs(&mut cluster, r#"1.0.0{"a":2}"#);
            assert!(writes_shared_key(&mut cluster));
            cluster.aedile(
                0,
                &format!("plugin revoke job metrics,kv-prefix={SHARED} --wait"),
            );
            assert!(!writes_shared_key(&mut cluster));

            cluster.aedile(0, &format!("plugin {decision} --wait"));
            assert_runs(&mut cluster, &format!(r#"{version}{{"a":2}}"#));
            assert!(!writes_shared_key(&mut cluster), "{decision}");
            assert_eq!(cluster.json(0, "plugin show job")["candidate"], Value::Null);
        }
    }
}

#[test]
fn waiting_for_a_grant_hinders_neither_enable_nor_a_later_rollback() {
    let (mut cluster, _) = running(&job("1.0.0"));
    deploy(&mut cluster, &job_with("2.0.0", &["bucket.get"], 0, ""), "");
    for change in [
        "disable job",
        "enable job",
        "grant job bucket.get",
        "rollback job",
    ] {
        cluster.aedile(0, &format!("plugin {change} --wait"));
    }
    assert_runs(&mut cluster, r#"1.0.0{"a":1}"#);
}

#[test]
fn settings_go_to_the_version_that_accepts_them() {
    let (mut cluster, _) = running(&job_with("1.0.0", &[], 8, ""));
    deploy(
        &mut cluster,
        &job_with("2.0.0", &[], 9, ""),
        "--canary 10000",
    );
    let set = cluster.json(0, r#"plugin set job --plugin-config {"a":22}"#);
    assert_eq!(set["refused_by"]["version"], "live");
    assert_eq!(set["live_changes"], json!([]));
    assert_runs(&mut cluster, r#"1.0.0{"a":1}"#);
    let differences = &cluster.json(0, "plugin show job")["candidate"]["differences"];
    assert_eq!(
        differences[0],
        json!({"key": "config.a", "before": 1, "after": 22})
    );

    let set = cluster.json(0, r#"plugin set job --plugin-config {"a":333} --wait"#);
    assert_eq!(set["refused_by"]["version"], "candidate");
    assert_runs(&mut cluster, r#"1.0.0{"a":333}"#);
    assert_eq!(cluster.json(0, "plugin show job")["candidate"], Value::Null);

    deploy(
        &mut cluster,
        &job_with("3.0.0", &[], 8, ""),
        "--canary 10000",
    );
    let latest = cluster.newest("job").unwrap().number;
    cluster.aedile(6, r#"plugin set job --plugin-config {"a":22}"#);
    assert_eq!(cluster.newest("job").unwrap().number, latest);
}

#[test]
fn a_candidates_own_settings_go_live_only_with_its_module() {
    for (next, expected) in [("1.0.0", 1), ("3.0.0", 1), ("2.0.0", 2)] {
        let (mut cluster, _) = running(&job("1.0.0"));
        let canary = deploy(
            &mut cluster,
            &job("2.0.0"),
            r#"--canary 10000 --plugin-config {"a":2}"#,
        );
        assert_eq!(canary["live_changes"], json!([]));
        deploy(&mut cluster, &job(next), "");
        if next == "2.0.0" {
            cluster.aedile(0, "plugin promote job");
        }
        assert_runs(&mut cluster, &format!(r#"{next}{{"a":{expected}}}"#));
    }
}

#[test]
fn a_revocation_that_leaves_its_prefix_covered_fails() {
    let (mut cluster, _) = running(&job("1.0.0"));
    let missed = cluster.json(6, "plugin revoke job metrics kv-prefix=aedile/kv/shared");
    assert_eq!(
        missed["still_granted"],
        json!([format!("kv-prefix={SHARED}")])
    );
    assert_eq!(missed["outcome"], "written");
    cluster.aedile(6, &format!("plugin revoke job kv-prefix={SHARED}x"));
    assert_eq!(
        cluster.json(0, "plugin revoke job kv-prefix=other/")["outcome"],
        "unchanged"
    );
}

#[test]
fn a_revoked_function_stops_the_plugin_and_no_rollback_returns_it() {
    let (mut cluster, _) = running(&job("1.0.0"));
    deploy(
        &mut cluster,
        &job_with("2.0.0", &["bucket.get"], 0, ""),
        "--grant bucket.get --wait",
    );
    cluster.aedile(
        0,
        &format!("plugin revoke job bucket.get,kv-prefix={SHARED} --wait"),
    );
    assert_runs(&mut cluster, "nothing");
    cluster.aedile(0, "plugin remove job --wait");
    cluster.aedile(0, "plugin rollback job --to 1 --wait");
    assert_runs(&mut cluster, r#"1.0.0{"a":1}"#);
    assert!(!writes_shared_key(&mut cluster));
}

#[test]
fn a_canary_gets_the_input_and_fails_only_where_the_live_version_does_not() {
    let traps = "(if (i32.load8_u (i32.const 2048)) (then unreachable))";
    for (live, code, has_candidate) in [("", 0, false), (traps, 6, true)] {
        let (mut cluster, _) = running(&job_with("1.0.0", &[], 0, live));
        deploy(
            &mut cluster,
            &job_with("2.0.0", &[], 0, traps),
            "--canary 10000",
        );
        cluster.aedile(code, "plugin run job --input 1 --wait");
        let shown = cluster.json(0, "plugin show job");
        assert_eq!(shown["candidate"].is_object(), has_candidate);
        assert_eq!(shown["live"]["record"]["version"], "1.0.0");
    }
}

#[test]
fn an_automatic_rollback_skips_a_version_whose_module_is_missing() {
    let (mut cluster, _) = running(&job("1.0.0"));
    let lost = job("2.0.0");
    deploy(&mut cluster, &lost, "--wait");
    cluster.alter(&format!("{MODULE_PREFIX}{}", lost.digest()), |bytes| {
        bytes[100] ^= 1
    });
    cluster.deploy(&Module::trapping("job", "3.0.0"), |_| {});
    cluster.wait_for_value(&key("job", "ran"), r#"1.0.0{"a":1}"#);
}

#[test]
fn check_fails_without_the_live_module_and_a_deploy_repairs_it() {
    let module = job("1.0.0");
    let (mut cluster, node) = running(&module);
    cluster.alter(&format!("{MODULE_PREFIX}{}", module.digest()), |bytes| {
        bytes[100] ^= 1
    });
    cluster.aedile(5, "check");
    cluster.terminate(&node);
    cluster.leading("a", "");
    cluster.advance(secs(100));
    assert_eq!(
        deploy(&mut cluster, &module, "--wait 10s")["verdict"]["state"],
        "accepted"
    );
    cluster.aedile(0, "check");
    assert_eq!(deploy(&mut cluster, &module, "")["outcome"], "unchanged");
}

#[test]
fn wait_includes_the_end_of_a_tick_that_the_change_forbids() {
    let slow = "(call $write (i32.const 0) (i32.const 17)) ".repeat(20);
    for change in ["remove job", "revoke job run.input", "disable job"] {
        let (mut cluster, node) = running(&job_with("1.0.0", &[], 0, &slow));
        cluster.set_latency(node.machine, Server::Database, secs(1) / 8);
        cluster.advance(secs(8));
        cluster.aedile(0, &format!("plugin {change} --wait"));
        assert_runs(&mut cluster, "nothing");
    }
}

#[test]
fn a_superseded_deploy_does_not_wait_for_a_crashed_node() {
    let (mut cluster, _) = running(&job("1.0.0"));
    let other = cluster.node("b", "");
    cluster.wait_for_role(&other, Role::Follower);
    cluster.advance(secs(3));
    cluster.crash(other.machine);
    let removal = cluster.spawn("plugin remove job");
    cluster.set_latency(removal.machine, Server::Database, secs(1));
    let waited = deploy(&mut cluster, &job("2.0.0"), "--on-demand --wait 25s");
    assert_eq!(waited["verdict"]["state"], "superseded");
    cluster.wait_for_exit(&removal, 0);
}

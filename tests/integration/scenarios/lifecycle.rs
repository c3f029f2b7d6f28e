//! A plugin's life cycle: rollbacks under `--wait`, schedules across leaders, and pruning.

use aedile_control as control;
use aedile_control::{Action, WriteOutcome};
use aedile_log::Log;
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::Value;

use crate::cluster::{Cluster, key, secs};

/// Code that ends a tick with the reason `no luck`, and the text to expect for it.
const TRAP: (&str, &str) = ("(unreachable)", "unreachable");
const REJECT: (&str, &str) = ("(return (i32.const 64))", "no luck");
const RETRY: (&str, &str) = ("(return (i32.const 128))", "5 retries in a row: no luck");
const EXCEPTION: (&str, &str) = (
    "(call $log (i32.const 3) (i32.const 0) (i32.const 23)) (return (i32.const 128))",
    "uncaught exception: no luck: run@job.js:7:3",
);

/// The plugin `job`. It runs `code` only under a lease, so it passes a deploy's dry run.
fn job(version: &str, code: &str) -> Module {
    let text = format!(
        r#"(import "aedile:maintenance/job@0.1.0" "epoch" (func $epoch (result i64)))
(import "aedile:maintenance/logging@0.1.0" "log" (func $log (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "no luck: run@job.js:7:3")
(data (i32.const 64) "\01") (data (i32.const 72) "\01") (data (i32.const 84) "\07")
(data (i32.const 128) "\01") (data (i32.const 156) "\07")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (if (i64.ne (call $epoch) (i64.const 0)) (then {code}))
    (i32.const 1024))"#
    );
    Module::of("job", version, &[], &text)
}

/// Deploys with a bare `--wait`, and returns the verdict.
#[track_caller]
fn deploy(cluster: &mut Cluster, code: u8, module: &Module, flags: &str) -> Value {
    let line = format!("plugin deploy --wait {} {flags}", cluster.module(module));
    cluster.json(code, &line)["verdict"].take()
}

#[track_caller]
fn assert_rolled_back(cluster: &mut Cluster, (code, reason): (&str, &str), flags: &str) {
    let verdict = deploy(cluster, 6, &job("2.0.0", code), flags);
    assert_eq!(verdict["state"], "rolled-back", "{verdict}");
    assert_contains(verdict["detail"].as_str().unwrap(), reason);
}

#[test]
fn wait_reports_the_rollback_of_a_failing_revision() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.leading("a", "");
    assert_eq!(
        deploy(&mut cluster, 0, &job("1.0.0", ""), "--every 24h")["state"],
        "accepted"
    );
    for failure in [REJECT, EXCEPTION] {
        assert_rolled_back(&mut cluster, failure, "");
    }
}

#[test]
fn every_kind_of_failure_ends_a_canary_without_waiting_for_the_schedule() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.leading("a", "");
    assert_eq!(
        deploy(&mut cluster, 0, &job("1.0.0", ""), "--on-demand")["state"],
        "undecided"
    );
    for failure in [TRAP, REJECT, EXCEPTION, RETRY] {
        assert_rolled_back(&mut cluster, failure, "--canary 3");
    }
    let mut runs = cluster.runs().into_iter();
    let retried = runs.find(|run| run.summary.contains("will be retried: no luck"));
    assert_eq!(retried.unwrap().plugin, "job");
}

#[test]
fn canary_can_replace_a_version_that_is_backing_off() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "--roll-back-after 0");
    cluster.deploy(&job("1.0.0", REJECT.0), |_| {});
    cluster.plugin_on(&node, "job", |job| job.failures > 0);
    cluster.advance(secs(3));
    assert_eq!(
        cluster.json(6, "plugin enable job --wait 1ms")["verdict"]["state"],
        "failing"
    );
    assert_eq!(
        deploy(&mut cluster, 0, &job("2.0.0", ""), "--canary 3")["state"],
        "accepted"
    );
}

#[test]
fn single_pass_runs_a_plugin_that_is_not_due() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(
        &Module::noter("daily", "1.0.0", "ran", "1"),
        "interval = '24h'",
    );
    let node = cluster.leading("a", "--plugin-dir DIR/plugins --enable orphans");
    for name in ["daily", "orphans"] {
        cluster.wait_for_key(&format!("aedile/plugin-interval/{name}"));
    }
    cluster.terminate(&node);
    cluster.put(&key("daily", "ran"), "0");
    cluster.aedile(0, "run --until-idle --plugin-dir DIR/plugins");
    assert_eq!(cluster.get(&key("daily", "ran")).unwrap(), "1");
}

#[test]
fn pruning_keeps_the_rollback_target_and_never_reuses_a_number() {
    let (mut cluster, module) = (Cluster::new(Base, 4), job("1.0.0", ""));
    cluster.deploy(&module, |_| {});
    let stale = cluster.newest("job").unwrap().record;
    for ms in 102..=120 {
        cluster.revise("job", Action::Set, |job| {
            job.spec.schedule.interval_ms = Some(ms)
        });
    }
    cluster.put("aedile/plugin-good/job/0000000015", "1");
    let prune = |cluster: &mut Cluster, flags: &str| {
        let pruned = cluster.json(0, &format!("plugin prune job {flags}"));
        ["revisions", "first"].map(|field| pruned[field].as_u64().unwrap())
    };
    assert_eq!(prune(&mut cluster, "--dry-run"), [10, 11]);
    assert_eq!(prune(&mut cluster, "--keep-last 1"), [14, 15]);
    assert_eq!(prune(&mut cluster, ""), [0, 15]);
    for previous in [0, 1, 14] {
        let stale = stale.clone();
        let write = async move |log: Log, _| control::write(&log, "job", previous, stale).await;
        let outcome = cluster.operate(write);
        assert!(
            matches!(outcome, Ok(WriteOutcome::Lost { .. })),
            "{outcome:?}"
        );
    }

    cluster.aedile(0, "plugin remove job");
    assert_eq!(prune(&mut cluster, ""), [6, 21]);
    let state = cluster.state();
    assert_eq!(
        state
            .kv_scan("aedile/plugin", None)
            .map(|(key, _)| key)
            .collect::<Vec<_>>(),
        [
            "aedile/plugin-pruned/job/0000000021",
            "aedile/plugin/job/rev/0000000021"
        ]
    );
    cluster.aedile(0, "plugin diff job");
    assert_eq!(cluster.deploy(&module, |_| {}), 22);
    cluster.leading("a", "");
    cluster.wait_for_key("aedile/plugin-good/job/0000000022");
}

#[test]
fn cron_records_its_start_and_ignores_a_run_in_the_future() {
    let mut cluster = Cluster::new(Base, 4);
    let noter = |name| Module::noter(name, "1.0.0", "ran", "1");
    cluster.install(&noter("new"), "cron = '0 0 29 2 *'");
    cluster.install(&noter("missed"), "cron = '0 0 29 2 *'");
    cluster.install(&noter("future"), "cron = '* * * * * *'");
    cluster.put("aedile/plugin-cron/missed", "0");
    let future = (cluster.now().0 * 2).to_string();
    cluster.put("aedile/plugin-cron/future", &future);
    cluster.leading("a", "--plugin-dir DIR/plugins");
    for key in [
        "aedile/plugin-cron/new",
        &key("missed", "ran"),
        &key("future", "ran"),
    ] {
        cluster.wait_for_key(key);
    }
    assert_eq!(cluster.get(&key("new", "ran")), None);
}

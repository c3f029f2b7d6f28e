//! Requested runs: their ids, attempts, cancellation and outcomes.

use aedile_control::{Action, run_now, suspend_runs};
use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use serde_json::Value;

use crate::cluster::{Cluster, Process, key, secs};

/// Returns its input. While it has a key of that name, its value decides the result: 1 is
/// `reject`, 2 is `retry` and 3 is `more`.
fn job(version: &str) -> Module {
    let source = r#"(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "aedile/kv/job/")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $mode i32)
    (call $input (i32.const 2048))
    (memory.copy (i32.const 14) (i32.load (i32.const 2052)) (i32.load (i32.const 2056)))
    (call $get (i32.const 0) (i32.add (i32.const 14) (i32.load (i32.const 2056))) (i32.const 2064))
    (if (i32.load8_u (i32.const 2064)) (then
        (local.set $mode (i32.sub (i32.load8_u (i32.load (i32.const 2068))) (i32.const 48)))))
    (if (i32.eq (local.get $mode) (i32.const 1)) (then
        (i32.store8 (i32.const 1024) (i32.const 1))
        (i32.store8 (i32.const 1032) (i32.const 1))
        (i64.store (i32.const 1040) (i64.load (i32.const 2052)))
        (return (i32.const 1024))))
    (if (i32.eq (local.get $mode) (i32.const 2)) (then
        (i32.store8 (i32.const 1024) (i32.const 1))
        (i64.store (i32.const 1048) (i64.load (i32.const 2052)))
        (return (i32.const 1024))))
    (i64.store (i32.const 1032) (i64.load (i32.const 2052)))
    (i64.store (i32.const 1040) (i64.const 1))
    (i32.store8 (i32.const 1056) (i32.eq (local.get $mode) (i32.const 3)))
    (i32.const 1024))"#;
    Module::of("job", version, &["run.input", "state"], source)
}

const SUCCEED: &str = "0";
const REJECT: &str = "1";
const RETRY: &str = "2";
const MORE: &str = "3";

fn deploy(cluster: &mut Cluster, module: &Module) -> String {
    let file = cluster.module(module);
    cluster.aedile(
        0,
        &format!("plugin deploy {file} --grant run.input --on-demand"),
    )
}

/// A cluster with the plugin and without nodes.
fn deployed() -> Cluster {
    let mut cluster = Cluster::new(Base, 4);
    deploy(&mut cluster, &job("1.0.0"));
    cluster
}

fn running() -> (Cluster, Process) {
    let mut cluster = deployed();
    let node = cluster.leading("a", "");
    cluster.aedile(0, "plugin run job --input 0 --wait");
    (cluster, node)
}

fn request(cluster: &mut Cluster, input: &str, mode: &str) -> String {
    cluster.put(&key("job", input), mode);
    let asked = cluster.json(0, &format!("plugin run job --input {input}"));
    asked["request"]["id"].as_str().unwrap().to_owned()
}

fn show(cluster: &mut Cluster, id: &str) -> Value {
    cluster.json(0, &format!("runs show {id}"))["request"].take()
}

#[track_caller]
fn wait_for(cluster: &mut Cluster, id: &str, state: &str) -> Value {
    cluster.until(state, |cluster| show(cluster, id)["state"] == state);
    show(cluster, id)
}

/// The input of each recorded run; empty for a run without one.
fn inputs(cluster: &Cluster) -> Vec<String> {
    let runs = cluster.runs().into_iter().filter(|run| run.plugin == "job");
    // A summary can have totals before the input, and a cancellation after it.
    let input = |summary: &str| {
        let latest = summary.rsplit("latest: ").next().unwrap();
        latest.split("; ").next().unwrap().to_owned()
    };
    runs.map(|run| input(&run.summary)).collect()
}

#[track_caller]
fn assert_no_keys(cluster: &mut Cluster) {
    cluster.advance(secs(5));
    for prefix in ["aedile/plugin/job/run/", "aedile/plugin-run/"] {
        assert_eq!(cluster.state().kv_scan(prefix, None).count(), 0, "{prefix}");
    }
}

#[test]
fn concurrent_waits_report_their_own_runs() {
    let (mut cluster, _) = running();
    cluster.put(&key("job", "2"), REJECT);
    let waits = [("1", 0), ("2", 6), ("3", 0)].map(|(input, code)| {
        (
            input,
            code,
            cluster.spawn(&format!("plugin run job --input {input} --wait --json")),
        )
    });
    for (input, code, process) in waits {
        cluster.wait_for_exit(&process, code);
        let result: Value = serde_json::from_str(&process.stdout()).unwrap();
        assert_eq!(result["run"]["summary"], input);
        assert_ne!(result["run"]["id"], 0);
    }
    assert_no_keys(&mut cluster);
    assert_eq!(
        cluster.json(0, "runs requested")["requests"]
            .as_array()
            .unwrap()
            .len(),
        4
    );
    assert!(!cluster.aedile(0, "runs").contains("request:"));
}

#[test]
fn retries_keep_input_backoff_and_count_across_a_failover() {
    let (mut cluster, leader) = running();
    cluster.node("b", "");
    let id = request(&mut cluster, "7", RETRY);
    cluster.advance(secs(17));
    assert_eq!(wait_for(&mut cluster, &id, "retrying")["attempts"], 5);
    cluster.crash(leader.machine);
    let failed = cluster.json(6, &format!("runs show {id} --wait"))["request"].take();
    assert_eq!(failed["attempts"], 7);
    assert!(failed["ended"].as_i64().unwrap() - failed["at"].as_i64().unwrap() >= 63_000);
    cluster.advance(secs(120));
    assert_eq!(inputs(&cluster)[1..], ["7"; 7]);

    cluster.put(&key("job", "7"), SUCCEED);
    let repeated = cluster.json(0, &format!("runs repeat {id} --wait"));
    assert_eq!(repeated["run"]["summary"], "7");
    assert_eq!(show(&mut cluster, &id), failed);
}

#[test]
fn cancelling_stops_running_retrying_and_waiting_runs() {
    for (mode, state) in [(MORE, "running"), (RETRY, "retrying")] {
        let (mut cluster, _) = running();
        let first = request(&mut cluster, "1", mode);
        let second = request(&mut cluster, "2", SUCCEED);
        wait_for(&mut cluster, &first, state);
        let cancelled = cluster.json(0, &format!("runs cancel {second} --who ann --why typo"));
        assert_eq!(cancelled["request"]["state"], "cancelled");
        assert_eq!(cancelled["request"]["reason"], "cancelled by ann: typo");
        cluster.aedile(0, &format!("runs cancel {first}"));
        assert_eq!(
            cluster.json(6, &format!("runs show {first} --wait"))["outcome"],
            "cancelled"
        );
        assert_no_keys(&mut cluster);
        let mut inputs = inputs(&cluster);
        inputs.dedup();
        assert_eq!(inputs, ["0", "1"]);
    }
}

#[test]
fn a_run_continues_after_a_disable_a_swap_and_a_lease_change() {
    let (mut cluster, _) = running();
    let id = request(&mut cluster, "1", MORE);
    wait_for(&mut cluster, &id, "running");
    cluster.aedile(0, "plugin disable job");
    wait_for(&mut cluster, &id, "waiting");
    assert!(deploy(&mut cluster, &job("2.0.0")).contains("1 requested run waiting"));
    cluster.revise("job", Action::Set, |record| {
        record.spec.lease = Some("jobs".to_owned())
    });
    cluster.aedile(0, "plugin enable job");
    wait_for(&mut cluster, &id, "running");
    cluster.put(&key("job", "1"), SUCCEED);
    assert_eq!(
        wait_for(&mut cluster, &id, "succeeded")["last_run"]["version"],
        "2.0.0"
    );
    assert_no_keys(&mut cluster);
}

#[test]
fn a_version_that_would_ignore_the_input_fails_the_run() {
    let mut cluster = deployed();
    let id = request(&mut cluster, "1", SUCCEED);
    deploy(&mut cluster, &Module::of("job", "2.0.0", &[], ""));
    cluster.leading("a", "");
    assert!(
        cluster
            .aedile(6, &format!("runs show {id} --wait"))
            .contains("would ignore the input")
    );
}

#[test]
fn a_removal_cancels_requests_even_if_only_its_revision_is_written() {
    let mut cluster = deployed();
    let first = request(&mut cluster, "1", SUCCEED);
    assert!(
        cluster
            .aedile(0, "plugin remove job")
            .contains("cancels 1 requested run")
    );
    assert_eq!(show(&mut cluster, &first)["state"], "cancelled");
    deploy(&mut cluster, &job("1.0.0"));
    let second = request(&mut cluster, "2", SUCCEED);
    let earlier_format = run_now("job", "ann", cluster.now().0, 0);
    cluster.propose(vec![earlier_format]);
    cluster.revise("job", Action::Remove, |record| record.removed = true);
    deploy(&mut cluster, &job("1.0.0"));
    cluster.leading("a", "");
    wait_for(&mut cluster, &second, "cancelled");
    assert_no_keys(&mut cluster);
    assert!(inputs(&cluster).is_empty());
}

#[test]
fn removing_a_file_cancels_its_requests() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.install(&job("1.0.0"), "on-demand = true");
        let node = cluster.leading("a", "--plugin-dir DIR/plugins");
        let id = request(&mut cluster, "1", MORE);
        wait_for(&mut cluster, &id, "running");
        std::fs::remove_file(cluster.path("plugins/job.wasm")).unwrap();
        if restarts {
            cluster.crash(node.machine);
            cluster.leading("a", "--plugin-dir DIR/plugins");
            cluster.advance(secs(120));
        }
        cluster.advance(secs(5));
        assert_eq!(show(&mut cluster, &id)["state"], "cancelled");
    }
}

#[test]
fn a_request_of_the_previous_release_is_served_once() {
    let mut cluster = deployed();
    let stored = r#"{"v":1,"who":"ann","at_ms":5,"input":"9"}"#;
    cluster.put(
        "aedile/plugin/job/run/00000000000000000005-00000000000000ab",
        stored,
    );
    let listed = cluster.json(0, "runs requested --plugin job");
    cluster.three_nodes();
    let served = wait_for(
        &mut cluster,
        listed["requests"][0]["id"].as_str().unwrap(),
        "succeeded",
    );
    assert_eq!(served["who"], "ann");
    assert_no_keys(&mut cluster);
    assert_eq!(inputs(&cluster), ["9"]);
}

#[test]
fn a_single_pass_serves_requests_and_reports_those_left() {
    let mut cluster = deployed();
    let first = request(&mut cluster, "1", SUCCEED);
    let second = request(&mut cluster, "2", RETRY);
    assert!(
        cluster
            .aedile(6, "run --until-idle")
            .contains("left for the next pass: 1")
    );
    assert_eq!(show(&mut cluster, &first)["state"], "succeeded");
    cluster.put(&key("job", "2"), SUCCEED);
    cluster.advance(secs(2));
    cluster.aedile(0, "run --until-idle");
    assert_eq!(show(&mut cluster, &second)["state"], "succeeded");
    assert_no_keys(&mut cluster);
}

#[test]
fn bad_ids_and_a_full_queue_change_nothing() {
    let (mut cluster, node) = running();
    let ended = request(&mut cluster, "1", SUCCEED);
    assert_no_keys(&mut cluster);
    cluster.terminate(&node);
    let waiting = request(&mut cluster, "2", SUCCEED);
    let now = cluster.now().0;
    cluster.propose(
        (1..1000)
            .map(|nonce| run_now("job", "ann", now, nonce))
            .collect(),
    );
    let rows = cluster.rows().len();
    for verb in ["show", "cancel", "repeat"] {
        for id in ["job-0123456789abcdef", "job-%", "99999", "-", "é-é"] {
            assert!(
                cluster
                    .aedile(2, &format!("runs {verb} {id}"))
                    .contains("there is no")
            );
        }
    }
    for (command, error) in [
        (format!("runs cancel {ended}"), "already succeeded"),
        (format!("runs repeat {waiting}"), "still waiting"),
        (format!("runs repeat {ended}"), "is full"),
        ("plugin run job".to_owned(), "is full"),
        (
            "runs requested --plugin %".to_owned(),
            "not a valid job name",
        ),
    ] {
        assert!(cluster.aedile(2, &command).contains(error), "{command}");
    }
    assert_eq!(cluster.rows().len(), rows);
    cluster.aedile(0, &format!("runs cancel {waiting}"));
    cluster.aedile(0, "plugin run job");
}

#[test]
fn finished_ticks_are_recorded_while_a_long_one_runs() {
    let source = r#"(import "aedile:maintenance/bucket@0.1.0" "put" (func $put (param i32 i32 i32 i32 i32)))
(data (i32.const 0) "file")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $puts i32)
    (loop $next
        (call $put (i32.const 0) (i32.const 4) (i32.const 0) (i32.const 0) (i32.const 2048))
        (local.set $puts (i32.add (local.get $puts) (i32.const 1)))
        (br_if $next (i32.lt_u (local.get $puts) (i32.const 15))))
    (i64.store (i32.const 1040) (i64.const 1))
    (i32.store8 (i32.const 1056) (i32.const 1))
    (i32.const 1024))"#;
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    cluster.deploy(&Module::of("job", "1.0.0", &["bucket.put"], source), |_| {});
    cluster.plugin_on(&node, "job", |plugin| plugin.ticks >= 2);
    cluster.inject(Fault::Slow(node.machine, Server::Bucket, secs(60)));
    cluster.advance(secs(2));
    for _ in 0..20 {
        let finished = cluster.plugin("job")[0].ticks;
        cluster.advance(secs(1));
        let runs = cluster.runs().into_iter().filter(|run| run.plugin == "job");
        assert!(
            runs.filter_map(|run| run.detail["ticks"].as_u64())
                .sum::<u64>()
                >= finished
        );
    }
}

#[test]
fn rejected_inputs_neither_delay_the_schedule_nor_roll_back() {
    let (mut cluster, node) = running();
    deploy(&mut cluster, &job("2.0.0"));
    cluster.put(&key("job", "2"), REJECT);
    for _ in 0..6 {
        cluster.aedile(6, "plugin run job --input 2 --wait");
    }
    assert_eq!(cluster.newest("job").unwrap().record.action, Action::Deploy);
    assert!(!cluster.output(&node).contains("quarantined"));

    cluster.aedile(0, "plugin set job --every 2s");
    cluster.aedile(6, "plugin run job --input 2 --wait");
    cluster.advance(secs(1));
    let before = inputs(&cluster).len();
    cluster.advance(secs(10));
    assert!(inputs(&cluster).len() >= before + 3);
}

#[test]
fn suspended_runs_wait_for_an_operator_and_hold_up_no_other() {
    let mut cluster = deployed();
    let [resumed, cancelled] = ["1", "2"].map(|input| request(&mut cluster, input, SUCCEED));
    for (key, value) in suspend_runs(&cluster.state())
        .into_iter()
        .flat_map(|suspended| suspended.1)
    {
        cluster.put(&key, std::str::from_utf8(&value).unwrap());
    }
    cluster.leading("a", "");
    cluster.aedile(0, "plugin run job --input 3 --wait");
    cluster.advance(secs(120));
    assert_eq!(inputs(&cluster), ["3"]);
    assert_eq!(show(&mut cluster, &resumed)["waits_for"]["kind"], "resume");

    cluster.aedile(0, &format!("runs cancel {cancelled}"));
    cluster.aedile(2, &format!("runs resume {cancelled}"));
    cluster.aedile(0, &format!("runs resume {resumed} --wait"));
    cluster.aedile(2, &format!("runs resume {resumed}"));
    assert_no_keys(&mut cluster);
    assert_eq!(inputs(&cluster), ["3", "1"]);
}

#[test]
fn a_restored_request_reports_its_new_outcome() {
    let mut cluster = deployed();
    let id = request(&mut cluster, "1", SUCCEED);
    let backup = cluster.state();
    let queue = backup.kv_scan("aedile/plugin/job/run/", None);
    let mut restored: Vec<_> = suspend_runs(&backup)
        .into_iter()
        .flat_map(|suspended| suspended.1)
        .collect();
    restored.extend(queue.map(|(key, value)| (key.to_owned(), value.to_vec())));
    let assert_state = |cluster: &mut Cluster, state: &str| {
        assert_eq!(show(cluster, &id)["state"], state);
        let listed = cluster.json(0, "runs requested")["requests"].take();
        assert_eq!(listed.as_array().unwrap().len(), 1);
        assert_eq!(listed[0]["state"], state);
    };
    let mut node = cluster.leading("a", "");
    let first = wait_for(&mut cluster, &id, "succeeded");
    assert_no_keys(&mut cluster);

    for (round, (action, mode, at_once, outcome, code)) in [
        ("resume", REJECT, "waiting", "failed", 6),
        ("resume", SUCCEED, "waiting", "succeeded", 0),
        ("cancel", SUCCEED, "cancelled", "cancelled", 6),
    ]
    .into_iter()
    .enumerate()
    {
        cluster.crash(node.machine);
        cluster.put(&key("job", "1"), mode);
        for (key, value) in &restored {
            cluster.put(key, std::str::from_utf8(value).unwrap());
        }
        cluster.aedile(0, &format!("runs {action} {id}"));
        assert_state(&mut cluster, at_once);
        node = cluster.leading(&format!("n{round}"), "");
        cluster.aedile(code, &format!("runs show {id} --wait"));
        assert_no_keys(&mut cluster);
        assert_state(&mut cluster, outcome);
    }

    // A late writer still cannot change it.
    let key = format!("aedile/plugin-run/outcome/{id}");
    cluster.put(&key, &first.to_string());
    assert_state(&mut cluster, "cancelled");
    assert_no_keys(&mut cluster);
    assert_state(&mut cluster, "cancelled");
}

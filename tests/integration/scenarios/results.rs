//! A run has one result with its totals, and a pause is neither a success nor a failure.

use aedile_state::Dialect::Base;
use aedile_tests_sim::script::Site;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::alerts::serve;
use crate::cluster::{Cluster, plan, secs};
use crate::health::get;
use crate::repeats::daily_in;

/// The key that tells [`job`] what to do, and its values, which differ in length.
const MODE: &str = "aedile/kv/job/mode";
const END: &str = "end";
const WORK: &str = "work";
const PAUSE: &str = "pause";
const REJECT: &str = "reject";
const WORK_AND_PAUSE: &str = "one by one";
const HOUR: u64 = 3600;

/// Each working tick does one item, and the last tick finds nothing left.
fn job(version: &str) -> Module {
    let source = format!(
        r#"(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(import "aedile:maintenance/run@0.1.0" "pause" (func $pause (param i32 i32)))
(memory (export "memory") 4)
(data (i32.const 64) "{MODE}")
(data (i32.const 16) "deleted 0 files")
(data (i32.const 32) "deleted 1 file")
(data (i32.const 48) "office hours")
(func $is (param $length i32) (result i32) (i32.eq (i32.load (i32.const 2056)) (local.get $length)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $get (i32.const 64) (i32.const {}) (i32.const 2048))
    (if (call $is (i32.const {}))
        (then (call $pause (i32.const 48) (i32.const 12)) (return (i32.const 1024))))
    (if (call $is (i32.const {}))
        (then (call $pause (i32.const 48) (i32.const 12))
            (i32.store (i32.const 1040) (i32.const 1))
            (return (i32.const 1024))))
    (if (call $is (i32.const {}))
        (then (i32.store8 (i32.const 1024) (i32.const 1))
            (i32.store8 (i32.const 1032) (i32.const 1))
            (i32.store (i32.const 1040) (i32.const 78))
            (i32.store (i32.const 1044) (i32.const 4))
            (return (i32.const 1024))))
    (i32.store (i32.const 1032) (i32.const 16))
    (i32.store (i32.const 1036) (i32.const 15))
    (if (call $is (i32.const {}))
        (then (i32.store (i32.const 1032) (i32.const 32))
            (i32.store (i32.const 1036) (i32.const 14))
            (i32.store (i32.const 1040) (i32.const 1))
            (i32.store8 (i32.const 1056) (i32.const 1))))
    (i32.const 1024))"#,
        MODE.len(),
        PAUSE.len(),
        WORK_AND_PAUSE.len(),
        REJECT.len(),
        WORK.len(),
    );
    Module::of("job", version, &["state"], &source)
}

fn deploy(cluster: &mut Cluster, mode: &str, flags: &str) {
    cluster.put(MODE, END);
    let module = cluster.module(&job("1.0.0"));
    cluster.json(0, &format!("plugin deploy {module} {flags} --wait"));
    cluster.put(MODE, mode);
}

fn request(cluster: &mut Cluster) -> String {
    let queued = cluster.json(0, "plugin run job");
    queued["request"]["id"].as_str().unwrap().to_owned()
}

fn finish(cluster: &mut Cluster, id: &str) -> Value {
    cluster.put(MODE, END);
    cluster.json(0, &format!("runs show {id} --wait 5m"))
}

fn entries(cluster: &mut Cluster) -> Vec<Value> {
    let listed = cluster.json(0, "runs --plugin job --all");
    listed["runs"].as_array().unwrap().clone()
}

fn health(cluster: &mut Cluster) -> Value {
    cluster.json(0, "plugin show job")["health"].take()
}

fn state_after(cluster: &mut Cluster, seconds: u64) -> Value {
    cluster.advance(secs(seconds));
    health(cluster)["state"].take()
}

#[test]
fn a_long_run_has_one_entry_and_the_same_totals_everywhere() {
    let mut cluster = Cluster::new(Base, 1);
    let node = serve(&mut cluster, "a", "");
    deploy(&mut cluster, WORK, "--on-demand");
    let id = request(&mut cluster);
    for _ in 0..12 {
        cluster.advance(secs(5));
        get(&mut cluster, &node, 200, "/api/v1/runs?plugin=job");
    }
    let result = finish(&mut cluster, &id);
    let done = result["request"]["done_items"].as_u64().unwrap();
    assert!(done > 150, "{result}");
    let totals = json!({"done": done, "failed": 0, "changed_rows": 0, "at_least": false});
    assert_eq!(result["run"]["totals"], totals);
    let summary = result["run"]["summary"].as_str().unwrap();
    assert!(summary.contains(&done.to_string()), "{summary}");

    let listed = get(&mut cluster, &node, 200, "/api/v1/runs?plugin=job");
    for runs in [&entries(&mut cluster), listed["runs"].as_array().unwrap()] {
        assert_eq!(runs.len(), 1, "{runs:?}");
        assert_eq!(runs[0]["totals"], totals);
        assert_eq!(runs[0]["summary"], summary);
    }
    assert_eq!(health(&mut cluster)["last_attempt"]["summary"], summary);
    let shown = cluster.json(0, &format!("runs show {}", result["run"]["id"]));
    assert_eq!(shown["detail"]["ticks"], done + 1);
}

#[test]
fn totals_outlast_a_handover_and_become_a_lower_bound_in_a_crash() {
    for is_crash in [false, true] {
        let mut cluster = Cluster::new(Base, 1);
        let first = cluster.leading("a", "");
        deploy(&mut cluster, WORK, "--on-demand");
        let id = request(&mut cluster);
        cluster.advance(secs(33));
        if is_crash {
            cluster.crash(first.machine);
        } else {
            cluster.terminate(&first);
        }
        let before = entries(&mut cluster)[0]["totals"]["done"].as_u64().unwrap();
        cluster.leading("b", "");
        cluster.advance(secs(20));
        let result = finish(&mut cluster, &id);
        let last = cluster.json(0, &format!("runs show {}", result["run"]["id"]));
        let after = last["detail"]["done"].as_u64().unwrap();
        assert!(before > 0 && after > 0);
        assert_eq!(last["totals"]["done"], before + after);
        assert_eq!(last["totals"]["at_least"], is_crash);
        let summary = last["summary"].as_str().unwrap();
        assert_eq!(summary.contains("at least"), is_crash, "{summary}");
        assert_eq!(entries(&mut cluster).len(), 2);
    }
}

#[test]
fn a_run_that_fails_or_is_cancelled_accounts_for_its_work() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    deploy(&mut cluster, WORK, "--on-demand");
    for is_cancelled in [true, false] {
        let id = request(&mut cluster);
        cluster.advance(secs(8));
        if is_cancelled {
            cluster.json(0, &format!("runs cancel {id}"));
        } else {
            cluster.put(MODE, REJECT);
        }
        let request = cluster.json(6, &format!("runs show {id} --wait"))["request"].take();
        let (done, last) = (&request["done_items"], &request["last_run"]);
        assert_eq!(last["totals"]["done"], *done);
        let summary = last["summary"].as_str().unwrap();
        assert!(summary.contains(&format!(" {done} ")), "{request}");
        let entry = &entries(&mut cluster)[0];
        assert_eq!(entry["totals"]["done"], *done);
        let outcome = if is_cancelled { "cancelled" } else { "reject" };
        assert_eq!(entry["outcome"], outcome);
    }
}

#[test]
fn work_is_no_recovery_for_a_job_that_was_rejected_after_work() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    deploy(&mut cluster, WORK, "--on-demand");
    for _ in 0..2 {
        request(&mut cluster);
        cluster.advance(secs(5));
        cluster.put(MODE, REJECT);
        assert_eq!(state_after(&mut cluster, 5), "failing");
        cluster.put(MODE, WORK);
    }
    let id = request(&mut cluster);
    assert_eq!(state_after(&mut cluster, 10), "failing");
    finish(&mut cluster, &id);
    assert_eq!(state_after(&mut cluster, 1), "ok");
}

#[test]
fn a_pause_pages_nobody_until_it_has_lasted_four_days() {
    let mut cluster = Cluster::new(Base, 1);
    let first = cluster.leading("a", "");
    deploy(&mut cluster, PAUSE, "--every 1m");
    let success = health(&mut cluster)["last_success"].take();
    assert_eq!(state_after(&mut cluster, 600), "ok");
    let rows = cluster.rows().len();
    assert_eq!(state_after(&mut cluster, HOUR), "ok");
    assert!(
        cluster.rows().len() < rows + 20,
        "a check writes to the log"
    );
    assert_eq!(health(&mut cluster)["last_success"], success);
    let shown = cluster.json(0, "plugin show job");
    assert_eq!(shown["cluster"]["waits_for"]["kind"], "pause");
    let outcomes: Vec<_> = (entries(&mut cluster).iter())
        .map(|entry| entry["outcome"].clone())
        .collect();
    assert_eq!(outcomes, ["waiting"]);

    // The pause does not hide that no node is running.
    cluster.crash(first.machine);
    assert_eq!(state_after(&mut cluster, 300), "late");
    assert_eq!(state_after(&mut cluster, 94 * HOUR), "late");
    cluster.leading("b", "");
    assert_eq!(state_after(&mut cluster, 60), "ok");
    assert_eq!(state_after(&mut cluster, HOUR), "late");
    cluster.put(MODE, END);
    assert_eq!(state_after(&mut cluster, 20), "ok");
}

#[test]
fn a_pause_is_no_recovery_and_uses_no_attempt() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    deploy(&mut cluster, REJECT, "--every 1m --attempts 2");
    assert_eq!(state_after(&mut cluster, 90), "failing");
    cluster.put(MODE, PAUSE);
    cluster.advance(secs(120));
    let failures = cluster.json(0, "runs --failed")["runs"].take();
    assert_eq!(state_after(&mut cluster, 400), "failing");
    assert_eq!(cluster.json(0, "runs --failed")["runs"], failures);
    cluster.put(MODE, END);
    assert_eq!(state_after(&mut cluster, 20), "ok");
}

#[test]
fn a_request_waits_through_pauses_in_one_entry() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    deploy(&mut cluster, PAUSE, "--on-demand");
    let id = request(&mut cluster);
    let waiting = cluster.json(6, &format!("runs show {id} --wait 30s"));
    assert_eq!(waiting["request"]["waits_for"]["kind"], "pause");
    assert_eq!(health(&mut cluster)["state"], "new");
    for mode in [WORK, PAUSE].repeat(10) {
        cluster.put(MODE, mode);
        cluster.advance(secs(20));
    }
    let result = finish(&mut cluster, &id);
    assert_eq!(result["request"]["attempts"], 1);
    assert_eq!(
        result["run"]["totals"]["done"],
        result["request"]["done_items"]
    );
    assert_eq!(entries(&mut cluster).len(), 1);
}

#[test]
fn neither_a_deploy_nor_a_pass_fails_for_a_pause() {
    let mut cluster = Cluster::new(Base, 1);
    let node = cluster.leading("a", "");
    cluster.put(MODE, PAUSE);
    let module = cluster.module(&job("1.0.0"));
    cluster.json(0, &format!("plugin deploy {module} --every 1m --wait"));
    assert_eq!(state_after(&mut cluster, 300), "new");
    cluster.terminate(&node);
    cluster.aedile(0, "run --until-idle --only job");
    let id = request(&mut cluster);
    cluster.aedile(0, "run --until-idle");
    let shown = cluster.json(0, &format!("runs show {id}"));
    assert_eq!(shown["request"]["state"], "waiting");
    assert_eq!(health(&mut cluster)["last_success"], Value::Null);
}

#[test]
fn a_crash_costs_a_request_that_has_only_paused_no_attempt() {
    let mut cluster = Cluster::new(Base, 1);
    let first = cluster.leading("a", "");
    deploy(&mut cluster, PAUSE, "--on-demand --attempts 1");
    let id = request(&mut cluster);
    cluster.advance(secs(40));
    cluster.crash(first.machine);
    cluster.leading("b", "");
    assert_eq!(finish(&mut cluster, &id)["request"]["attempts"], 1);
}

#[test]
fn a_job_that_pauses_after_each_item_is_healthy_and_lets_a_pass_end() {
    let mut cluster = Cluster::new(Base, 1);
    let node = cluster.leading("a", "");
    deploy(&mut cluster, REJECT, "--every 10s");
    assert_eq!(state_after(&mut cluster, 15), "failing");
    cluster.terminate(&node);
    cluster.put(MODE, WORK_AND_PAUSE);
    let pass = cluster.spawn("run --until-idle --only job");
    cluster.advance(secs(400));
    cluster.wait_for_exit(&pass, 0);
    let done = entries(&mut cluster)[0]["totals"]["done"].as_u64().unwrap();
    assert!((200..=400).contains(&done), "{done}");
    assert_eq!(health(&mut cluster)["state"], "ok");
}

#[test]
fn a_canary_is_not_promoted_by_a_pause() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("a", "");
    deploy(&mut cluster, PAUSE, "--every 10s");
    cluster.advance(secs(30));
    let module = cluster.module(&job("2.0.0"));
    cluster.json(0, &format!("plugin deploy {module} --canary 2"));
    let live = |cluster: &mut Cluster| {
        cluster.json(0, "plugin show job")["cluster"]["status"]["version"].take()
    };
    assert_eq!(state_after(&mut cluster, 200), "ok");
    assert_eq!(live(&mut cluster), "1.0.0");
    cluster.put(MODE, END);
    cluster.advance(secs(90));
    assert_eq!(live(&mut cluster), "2.0.0");
}

#[test]
fn a_paused_run_continues_after_a_restore_and_claims_no_exact_count() {
    for is_requested in [true, false] {
        let mut cluster = Cluster::stopped(plan(Base));
        let first = cluster.leading("a", "--standalone");
        let schedule = if is_requested {
            "--on-demand".to_owned()
        } else {
            daily_in(&cluster, 200)
        };
        deploy(&mut cluster, WORK, &schedule);
        cluster.advance(secs(190));
        let id = is_requested.then(|| request(&mut cluster));
        cluster.advance(secs(40));
        cluster.put(MODE, PAUSE);
        cluster.advance(secs(30));
        cluster.aedile(0, "plugin run backup --wait");
        let run_id = entries(&mut cluster)[0]["run_id"].take();
        // The backup lacks this work.
        cluster.put(MODE, WORK);
        cluster.advance(secs(5));
        cluster.crash(first.machine);

        cluster.use_database(Site::Second);
        cluster.aedile(0, "restore --yes");
        cluster.put(MODE, PAUSE);
        cluster.aedile(0, "store confirm");
        cluster.leading("b", "--standalone");
        if let Some(id) = &id {
            let shown = cluster.json(6, &format!("runs show {id} --wait 30s"));
            assert_eq!(shown["request"]["suspended"], true);
            cluster.json(0, &format!("runs resume {id}"));
        }
        // A restore forgets the job's health, and a pause is no success.
        assert_eq!(state_after(&mut cluster, 600), "new");
        let shown = cluster.json(0, "plugin show job");
        assert_eq!(shown["cluster"]["waits_for"]["kind"], "pause");

        cluster.put(MODE, WORK);
        cluster.advance(secs(30));
        cluster.put(MODE, END);
        assert_eq!(state_after(&mut cluster, 20), "ok");
        let last = &entries(&mut cluster)[0];
        assert_eq!(last["outcome"], "done");
        assert_eq!(last["run_id"], run_id);
        assert_eq!(last["totals"]["at_least"], true, "{last}");
        assert_eq!(cluster.json(0, "runs --failed")["runs"], json!([]));
    }
}

#[test]
fn a_restored_request_claims_no_exact_count_unlike_a_new_one() {
    let mut cluster = Cluster::stopped(plan(Base));
    let first = cluster.leading("a", "--standalone");
    deploy(&mut cluster, WORK, "--on-demand");
    cluster.terminate(&first);
    let id = request(&mut cluster);
    cluster.aedile(0, "backup now");
    cluster.use_database(Site::Second);
    cluster.aedile(0, "restore --yes");
    cluster.aedile(0, "store confirm");
    cluster.leading("b", "--standalone");
    cluster.json(0, &format!("runs resume {id}"));
    cluster.advance(secs(5));
    assert_eq!(finish(&mut cluster, &id)["run"]["totals"]["at_least"], true);

    cluster.put(MODE, WORK);
    let id = request(&mut cluster);
    cluster.advance(secs(5));
    assert_eq!(
        finish(&mut cluster, &id)["run"]["totals"]["at_least"],
        false
    );
}

//! Every tick has a reason: how schedules and requests combine, and what commands say about it.

use aedile_state::Dialect::Base;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Process, key, secs};

/// Returns its input. Its key named after the input, or `mode` without one, selects a [`Mode`].
fn job(version: &str) -> Module {
    let own_key = key("job", "mode");
    let source = format!(
        r#"(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{own_key}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $mode i32)
    (call $input (i32.const 2048))
    (if (i32.load8_u (i32.const 2048))
        (then
            (i64.store (i32.const 1032) (i64.load (i32.const 2052)))
            (memory.copy (i32.const {prefix}) (i32.load (i32.const 2052)) (i32.load (i32.const 2056)))
            (call $get (i32.const 0) (i32.add (i32.const {prefix}) (i32.load (i32.const 2056))) (i32.const 2064)))
        (else (call $get (i32.const 0) (i32.const {length}) (i32.const 2064))))
    (if (i32.load8_u (i32.const 2064)) (then
        (local.set $mode (i32.sub (i32.load8_u (i32.load (i32.const 2068))) (i32.const 48)))))
    (if (i32.eq (local.get $mode) (i32.const 1)) (then unreachable))
    (if (i32.and (i32.ge_u (local.get $mode) (i32.const 2)) (i32.le_u (local.get $mode) (i32.const 3)))
        (then
            (i32.store8 (i32.const 1024) (i32.const 1))
            (i64.store (i32.const 1032) (i64.extend_i32_u (i32.eq (local.get $mode) (i32.const 3))))
            (return (i32.const 1024))))
    (i64.store (i32.const 1040) (i64.extend_i32_u
        (i32.and (i32.ne (local.get $mode) (i32.const 5)) (i32.ne (local.get $mode) (i32.const 6)))))
    (if (i32.ge_u (local.get $mode) (i32.const 6)) (then (i64.store (i32.const 1048) (i64.const 5))))
    (i32.store8 (i32.const 1056)
        (i32.or (i32.eq (local.get $mode) (i32.const 4)) (i32.eq (local.get $mode) (i32.const 5))))
    (i32.const 1024))"#,
        length = own_key.len(),
        prefix = key("job", "").len()
    );
    Module::of("job", version, &["run.input", "state"], &source)
}

#[derive(Clone, Copy, Debug)]
enum Mode {
    Succeed,
    Trap,
    Retry,
    Reject,
    More,
    MoreWithoutWork,
    FailAllItems,
    FailSomeItems,
}

const YEARLY: &str = "--cron @yearly";

fn deployed(schedule: &str) -> Cluster {
    let mut cluster = Cluster::new(Base, 4);
    let file = cluster.module(&job("1.0.0"));
    let deploy = format!("plugin deploy {file} --grant run.input {schedule}");
    cluster.aedile(0, &deploy);
    cluster
}

fn running(schedule: &str) -> (Cluster, Process) {
    let mut cluster = deployed(schedule);
    let node = cluster.leading("a", "");
    cluster.advance(secs(2));
    (cluster, node)
}

/// Sets what the ticks with this input do.
fn set_mode(cluster: &mut Cluster, input: &str, mode: Mode) {
    cluster.put(&key("job", input), &(mode as u8).to_string());
}

fn request(cluster: &mut Cluster, input: &str, mode: Mode) -> String {
    set_mode(cluster, input, mode);
    let asked = cluster.json(0, &format!("plugin run job --input {input}"));
    asked["request"]["id"].as_str().unwrap().to_owned()
}

fn show(cluster: &mut Cluster, id: &str) -> Value {
    cluster.json(0, &format!("runs show {id}"))["request"].take()
}

/// The recorded ticks with this trigger.
fn ticks(cluster: &Cluster, trigger: &str) -> u64 {
    let runs = cluster.runs().into_iter();
    runs.filter(|run| run.plugin == "job" && run.detail["trigger"] == trigger)
        .map(|run| run.detail["ticks"].as_u64().unwrap())
        .sum()
}

#[test]
fn a_request_that_has_ended_causes_no_further_tick() {
    for schedule in ["--on-demand", YEARLY, "--every 1h"] {
        for (mode, code) in [
            (Mode::Trap, 6),
            (Mode::Reject, 6),
            (Mode::MoreWithoutWork, 0),
        ] {
            let (mut cluster, node) = running(schedule);
            let before = cluster.plugin_on(&node, "job", |_| true).ticks;
            set_mode(&mut cluster, "1", mode);
            set_mode(&mut cluster, "mode", mode);
            cluster.aedile(code, "plugin run job --input 1 --wait");
            cluster.aedile(code, "plugin run job --wait");
            cluster.advance(secs(90));
            let after = cluster.plugin_on(&node, "job", |_| true).ticks;
            assert_eq!(after - before, 2, "{schedule}, {mode:?}");
        }
    }
}

#[test]
fn failed_requests_do_not_bring_back_an_earlier_schedule() {
    let newer = "plugin deploy DIR/job-2.0.0.wasm";
    for (change, action) in [
        ("plugin set job --on-demand".to_owned(), "set"),
        (format!("plugin set job {YEARLY}"), "set"),
        (format!("{newer} --on-demand"), "deploy"),
        (format!("{newer} {YEARLY}"), "rollback"),
    ] {
        let (mut cluster, _) = running("--every 3s");
        cluster.module(&job("2.0.0"));
        cluster.aedile(0, &change);
        set_mode(&mut cluster, "1", Mode::Trap);
        for _ in 0..3 {
            cluster.aedile(6, "plugin run job --input 1 --wait");
        }
        cluster.advance(secs(5));
        let newest = cluster.newest("job").unwrap().record.action;
        assert_eq!(newest.to_string(), action, "{change}");
    }
}

#[test]
fn requests_with_an_input_leave_the_schedule_alone() {
    for mode in [Mode::Succeed, Mode::Trap, Mode::Retry] {
        let (mut cluster, _) = running("--every 4s");
        let (before, began) = (ticks(&cluster, "schedule"), cluster.now().0);
        for _ in 0..24 {
            request(&mut cluster, "1", mode);
            cluster.advance(secs(1));
        }
        let intervals = (cluster.now().0 - began) as u64 / 4000;
        let scheduled = ticks(&cluster, "schedule") - before;
        assert!(scheduled.abs_diff(intervals) <= 1, "{mode:?}: {scheduled}");
    }
}

#[test]
fn only_a_request_without_an_input_postpones_the_run_of_the_next_leader() {
    for (flags, expected) in [("--input 1", 2), ("", 1)] {
        let (mut cluster, node) = running("--every 2m");
        cluster.advance(secs(80));
        cluster.aedile(0, &format!("plugin run job --wait {flags}"));
        cluster.terminate(&node);
        cluster.leading("b", "");
        cluster.advance(secs(50));
        assert_eq!(ticks(&cluster, "schedule"), expected, "{flags}");
    }
}

#[test]
fn a_scheduled_backlog_lets_requests_through_and_then_continues() {
    let mut cluster = deployed("--every 1h");
    set_mode(&mut cluster, "mode", Mode::More);
    cluster.leading("a", "");
    cluster.aedile(0, "plugin run job --input 1 --wait 2s");
    let before = ticks(&cluster, "schedule");
    cluster.advance(secs(12));
    assert!(ticks(&cluster, "schedule") > before + 50);
}

/// Its only tick writes a file fifteen times.
const WRITER: &str = r#"(import "aedile:maintenance/bucket@0.1.0" "put" (func $put (param i32 i32 i32 i32 i32)))
(data (i32.const 0) "file")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $puts i32)
    (loop $next
        (call $put (i32.const 0) (i32.const 4) (i32.const 0) (i32.const 0) (i32.const 2048))
        (local.set $puts (i32.add (local.get $puts) (i32.const 1)))
        (br_if $next (i32.lt_u (local.get $puts) (i32.const 15))))
    (i32.const 1024))"#;

#[test]
fn only_a_crash_makes_an_interrupted_tick_use_up_an_attempt() {
    for (interruption, code) in [("step-down", 0), ("freeze", 0), ("stop", 0), ("crash", 6)] {
        let mut cluster = Cluster::new(Base, 4);
        let module = Module::of("job", "1.0.0", &["bucket.put"], WRITER);
        cluster.deploy(&module, |record| record.spec.schedule.on_demand = true);
        let mut node = cluster.leading("a", "");
        cluster.set_latency(node.machine, Server::Bucket, secs(1));
        let asked = cluster.json(0, "plugin run job");
        let id = asked["request"]["id"].as_str().unwrap();
        for attempt in 1..=7 {
            cluster.until("it has started", |cluster| {
                show(cluster, id)["attempts"] == attempt
            });
            match interruption {
                "step-down" => drop(cluster.aedile(0, "lease step-down --cool-down 1s")),
                "freeze" => {
                    cluster.aedile(0, "lease freeze");
                    cluster.advance(secs(10));
                    cluster.aedile(0, "lease unfreeze");
                }
                "stop" => cluster.terminate(&node),
                _ => cluster.crash(node.machine),
            }
            if !cluster.is_up(node.machine) {
                node = cluster.leading("a", "");
            }
        }
        cluster.aedile(code, &format!("runs show {id} --wait"));
        cluster.advance(secs(5));
        let left = cluster.state().kv_scan("aedile/plugin-run/", None).count();
        assert_eq!(left, 0, "{interruption}");
    }
}

#[test]
fn failed_items_are_shown_and_fail_a_run_that_has_no_others() {
    let (mut cluster, node) = running("--on-demand");
    for (mode, code, state, done) in [
        (Mode::FailSomeItems, 0, "succeeded", 1),
        (Mode::FailAllItems, 6, "failed", 0),
    ] {
        set_mode(&mut cluster, "1", mode);
        let result = cluster.json(code, "plugin run job --input 1 --wait");
        let (request, run) = (&result["request"], &result["run"]);
        assert_eq!(request["state"], state);
        assert_eq!(
            [&request["done_items"], &request["failed_items"]],
            [done, 5]
        );
        assert_eq!(run["failed"], done == 0);
        assert_eq!(run["failed_items"], 5);
        assert_eq!(run["trigger"], "request");
    }
    let failed = cluster.json(0, "runs --plugin job --failed");
    assert_eq!(failed["runs"].as_array().unwrap().len(), 1);

    cluster.terminate(&node);
    let id = request(&mut cluster, "1", Mode::FailAllItems);
    cluster.aedile(6, "run --until-idle");
    assert_eq!(show(&mut cluster, &id)["state"], "failed");
    cluster.aedile(0, "plugin set job --every 1h");
    set_mode(&mut cluster, "mode", Mode::FailAllItems);
    cluster.aedile(0, "run --until-idle");
    let latest = &cluster.json(0, "runs --plugin job --failed")["runs"][0];
    assert_eq!(latest["trigger"], "pass");
    assert_eq!(latest["failed_items"], 5);
}

#[test]
fn a_waiting_request_says_what_it_waits_for() {
    let mut cluster = deployed("--on-demand");
    let id = request(&mut cluster, "1", Mode::Retry);
    let second = request(&mut cluster, "2", Mode::Succeed);
    let waits_for = |cluster: &mut Cluster, id: &str, kind: &str| {
        cluster.until(kind, |cluster| {
            show(cluster, id)["waits_for"]["kind"] == kind
        });
    };
    waits_for(&mut cluster, &id, "leader");
    cluster.leading("a", "");
    waits_for(&mut cluster, &id, "retry");
    waits_for(&mut cluster, &second, "queue");
    for (cause, kind, remedy) in [
        ("plugin disable job", "enable", "plugin enable job"),
        ("lease freeze", "unfreeze", "lease unfreeze"),
        (
            "plugin revoke job run.input",
            "grant",
            "plugin grant job run.input",
        ),
    ] {
        cluster.aedile(0, cause);
        waits_for(&mut cluster, &id, kind);
        let timed_out = cluster.json(6, &format!("runs show {second} --wait 3s"));
        assert_eq!(timed_out["request"]["waits_for"]["kind"], kind);
        let plugin = cluster.json(0, "plugin show job");
        assert_eq!(plugin["cluster"]["waits_for"]["kind"], kind);
        cluster.aedile(0, remedy);
    }
    set_mode(&mut cluster, "1", Mode::Succeed);
    cluster.aedile(0, &format!("runs show {second} --wait"));
    let plugin = cluster.json(0, "plugin show job");
    assert_eq!(plugin["cluster"]["waits_for"]["kind"], "request");
}

#[test]
fn a_plugin_file_says_what_it_waits_for() {
    for (settings, kind) in [
        ("grants = [\"state\"]", "grant"),
        (
            "grants = [\"state\", \"run.input\"]\nenabled = false",
            "enable",
        ),
    ] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.install(&job("1.0.0"), "on-demand = true");
        cluster.leading("a", "--plugin-dir DIR/plugins");
        let id = request(&mut cluster, "1", Mode::Retry);
        cluster.write("plugins/job.toml", settings);
        cluster.until(kind, |cluster| {
            show(cluster, &id)["waits_for"]["kind"] == kind
        });
    }
}

#[test]
fn the_next_run_is_reported_without_waiting_for_a_heartbeat() {
    let (mut cluster, _) = running(YEARLY);
    let listed = cluster.json(0, "plugin list");
    let mut plugins = listed["cluster"].as_array().unwrap().iter();
    let job = plugins
        .find(|plugin| plugin["status"]["name"] == "job")
        .unwrap();
    let expected = aedile_control::next_cron_runs("@yearly", cluster.now(), 1)[0];
    let reported = job["status"]["next"].as_i64().unwrap();
    assert!(reported.abs_diff(expected.0) < 1000, "{job}");
    assert_eq!(job["waits_for"], Value::Null);
}

#[test]
fn a_plugin_resumes_once_its_stored_state_is_repaired() {
    for (damage, repair) in [
        ("plugin keys set job mode 3", "plugin keys delete job mode"),
        (
            "plugin keys set-version job 2",
            "plugin keys set-version job 0",
        ),
    ] {
        let (mut cluster, node) = running("--every 1s");
        cluster.aedile(0, damage);
        let failing = cluster.plugin_on(&node, "job", |job| job.failures > 0);
        cluster.advance(secs(20));
        assert_eq!(
            cluster.plugin_on(&node, "job", |_| true).ticks,
            failing.ticks
        );
        cluster.aedile(0, repair);
        cluster.advance(secs(2));
        assert_eq!(cluster.plugin_on(&node, "job", |_| true).failures, 0);
    }
}

#[test]
fn any_change_of_a_settings_file_ends_a_backoff() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(&job("1.0.0"), "interval = \"1s\"");
    set_mode(&mut cluster, "mode", Mode::Reject);
    let node = cluster.leading("a", "--plugin-dir DIR/plugins");
    cluster.plugin_on(&node, "job", |job| job.failed == 1);
    cluster.install(
        &job("1.0.0"),
        "interval = \"1s\"\n[limits]\nmemory = \"96MiB\"",
    );
    cluster.advance(secs(10));
    assert_eq!(cluster.plugin_on(&node, "job", |_| true).failed, 2);
}

#[test]
fn a_request_outlasts_a_long_canary_without_a_live_version() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.deploy(&job("1.0.0"), |record| {
        record.spec.schedule.on_demand = true;
        record.canary = 12;
    });
    cluster.leading("a", "");
    let result = cluster.json(0, "plugin run job --input 1 --wait");
    assert_eq!(result["request"]["attempts"], 1);
}

#[test]
fn a_single_pass_runs_a_job_that_needs_an_input_only_for_its_request() {
    let mut cluster = deployed("--on-demand");
    assert!(cluster.aedile(0, "run --until-idle").contains("skipping"));
    request(&mut cluster, "1", Mode::Succeed);
    cluster.aedile(0, "run --until-idle");
    assert_eq!(
        [ticks(&cluster, "request"), ticks(&cluster, "pass")],
        [1, 0]
    );
    assert!(
        !cluster.json(0, "plan")["plugins"]
            .to_string()
            .contains("job")
    );
    cluster.aedile(0, &format!("plugin set job {YEARLY}"));
    cluster.aedile(0, "run --until-idle");
    assert!(ticks(&cluster, "pass") > 0);
}

#[test]
fn a_single_pass_can_be_limited_to_some_plugins() {
    let mut cluster = deployed("--every 1s");
    cluster.mark([0]);
    let id = request(&mut cluster, "1", Mode::Succeed);
    let rows = cluster.rows().len();
    for flags in [
        "--until-idle --only scrub",
        "--until-idle --only jbo",
        "--until-idle --only ,",
        "--until-idle --only=",
        "--only job",
    ] {
        cluster.aedile(2, &format!("run {flags}"));
    }
    assert_eq!(cluster.rows().len(), rows);
    cluster.aedile(0, "run --until-idle --enable scrub --only scrub");
    assert_eq!(cluster.marks(), [0]);
    assert_eq!(show(&mut cluster, &id)["state"], "waiting");
    assert_eq!(ticks(&cluster, "pass"), 0);
}

#[test]
fn damaged_records_start_nothing_on_demand() {
    let mut cluster = deployed("--on-demand");
    let records =
        ["interval", "cron", "cron-schedule"].map(|kind| format!("aedile/plugin-{kind}/job"));
    for record in &records {
        cluster.put(record, "?");
    }
    cluster.put(
        "aedile/plugin/job/run/00000000000000000005-00000000000000ab",
        "{",
    );
    let node = cluster.leading("a", "");
    cluster.advance(secs(30));
    let log = cluster.output(&node);
    assert!(records.iter().all(|record| log.contains(record)), "{log}");
    assert_eq!(cluster.plugin_on(&node, "job", |_| true).ticks, 0);
    let requests = cluster.json(0, "runs requested");
    assert_eq!(requests["requests"][0]["state"], json!("failed"));
}

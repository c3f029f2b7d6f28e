//! Runs that a plugin holds, and `aedile approve`.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::{Module, noter};
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};

use crate::cluster::{Cluster, key, secs};

const APPLY: &str = "apply DIR/jobs.toml --yes";

/// Rejects every tick until `job` has an approval. The tests write its key `held`.
fn holder(version: &str) -> Module {
    let approved = key("job", "approved");
    let source = format!(
        r#"(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{approved}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $get (i32.const 0) (i32.const {}) (i32.const 2064))
    (if (i32.eqz (i32.load8_u (i32.const 2064))) (then
        (i32.store8 (i32.const 1024) (i32.const 1))
        (i32.store8 (i32.const 1032) (i32.const 1))))
    (i32.const 1024))"#,
        approved.len()
    );
    Module::of("job", version, &["state"], &source)
}

/// Makes a job hold a run now, and returns the key's value.
fn hold(cluster: &mut Cluster, job: &str) -> String {
    let value = json!({
        "selection": "a", "count": 1234, "since": cluster.now().0 / 1000 * 1000, "own": [1],
        "summary": "would delete\n\u{1b}[2Jeverything",
    });
    let value = format!("{value:#}");
    cluster.put(&key(job, "held"), &value);
    value
}

fn approval(cluster: &Cluster, job: &str) -> Option<String> {
    cluster.get(&key(job, "approved"))
}

/// A cluster without nodes, whose group `shop` has the jobs `job.a` to `job.d`.
fn shop() -> Cluster {
    let mut cluster = Cluster::new(Base, 1);
    cluster.write("job.wasm", &holder("1.0.0").bytes);
    let entry = |suffix| format!("[[job]]\nname = 'job.{suffix}'\nmodule = 'job.wasm'\n");
    let entries = ["a", "b", "c", "d"].map(entry).concat();
    cluster.write("jobs.toml", format!("group = 'shop'\n{entries}"));
    cluster.aedile(0, &format!("{APPLY} --force"));
    cluster
}

fn each(report: &Value, field: &str) -> Value {
    let jobs = report["jobs"].as_array().unwrap().iter();
    jobs.map(|job| job[field].clone()).collect()
}

#[test]
fn an_approval_starts_a_run_at_once_on_any_schedule() {
    for schedule in ["--on-demand", "--every 1d --attempts 1", "--every 1s"] {
        let mut cluster = Cluster::new(Base, 1);
        cluster.leading("anna", "");
        let module = cluster.module(&holder("1.0.0"));
        cluster.aedile(0, &format!("plugin deploy {module} --force {schedule}"));
        let value = hold(&mut cluster, "job");
        cluster.aedile(6, "plugin run job --wait");
        // Long enough for a quarantine.
        cluster.advance(secs(100));

        let report = cluster.json(0, "approve job --yes --who ann --wait 5s");
        assert_eq!(each(&report, "outcome"), json!(["succeeded"]), "{schedule}");
        assert_eq!(each(&report, "who"), json!(["ann"]));
        assert_eq!(approval(&cluster, "job"), Some(value));
    }
}

#[test]
fn only_a_failed_run_without_a_hold_is_offered_for_repeating() {
    let mut cluster = shop();
    cluster.leading("anna", "");
    hold(&mut cluster, "job.a");
    for (job, is_offered) in [("job.a", false), ("job.b", true)] {
        let output = cluster.aedile(6, &format!("plugin run {job} --wait"));
        assert_eq!(
            output.contains("aedile runs repeat"),
            is_offered,
            "{output}"
        );
    }
}

#[test]
fn a_run_that_fails_after_its_approval_fails_the_command() {
    let mut cluster = shop();
    cluster.leading("anna", "");
    hold(&mut cluster, "job.a");
    let report = cluster.json(6, "approve job.a --yes --wait");
    assert_eq!(each(&report, "outcome"), json!(["failed"]));
}

#[test]
fn nothing_is_approved_unless_every_named_job_can_be() {
    let mut cluster = shop();
    let value = hold(&mut cluster, "job.a");
    hold(&mut cluster, "job.b");
    cluster.aedile(0, "plugin disable job.b");
    cluster.put(&key("job.c", "held"), "{\"count\": 3}");
    for rest in [
        "job.a",
        "--yes",
        "job.a --group shop --yes",
        "job.a job.b --yes",
        "job.a job.c --yes",
        "job.a job.d --yes",
        "job.a job.unknown --yes",
        "job.a Job! --yes",
        "--group shop --yes",
        "--group unknown --yes",
    ] {
        cluster.aedile(2, &format!("approve {rest}"));
        for job in ["job.a", "job.b", "job.c", "job.d"] {
            assert_eq!(approval(&cluster, job), None, "{rest}");
        }
    }
    assert_eq!(cluster.json(0, "runs requested")["requests"], json!([]));
    let shown = cluster.json(2, "approve job.a");
    assert_eq!(each(&shown, "outcome"), json!(["held"]));
    assert_eq!(shown["jobs"][0]["held"]["count"], 1234);

    for _ in 0..2 {
        let report = cluster.json(0, "approve job.a job.a --yes");
        assert_eq!(each(&report, "outcome"), json!(["asked"]));
        assert_eq!(approval(&cluster, "job.a").as_ref(), Some(&value));
    }
}

#[test]
fn a_group_is_approved_as_far_as_its_enabled_jobs_are_held() {
    let mut cluster = shop();
    hold(&mut cluster, "job.b");
    cluster.aedile(0, "plugin disable job.b");
    cluster.aedile(2, "approve --group shop --yes");
    hold(&mut cluster, "job.a");
    hold(&mut cluster, "job.c");
    let report = cluster.json(0, "approve --group shop --yes");
    assert_eq!(each(&report, "plugin"), json!(["job.a", "job.c"]));
    let approved =
        ["job.a", "job.b", "job.c", "job.d"].map(|job| approval(&cluster, job).is_some());
    assert_eq!(approved, [true, false, true, false]);
}

#[test]
fn a_held_run_is_shown_with_the_command_to_continue() {
    let mut cluster = shop();
    assert_eq!(cluster.json(0, "status")["held"], json!([]));
    let value = hold(&mut cluster, "job.a");
    cluster.put(&key("job.b", "held"), "another meaning");
    let held = cluster.json(0, "plugin show job.a")["held"].take();
    assert_eq!(held["value"], value);
    assert_eq!(cluster.json(0, "status")["held"], json!([held]));
    for command in ["status", "plugin show job.a"] {
        assert_contains(&cluster.aedile(0, command), "aedile approve job.a");
    }
    for (code, command) in [(0, "plugin show job.a"), (2, "approve job.a")] {
        assert_contains(&cluster.aedile(code, command), "would delete [2Jeverything");
    }

    let mut after = |command: &str| {
        cluster.advance(secs(1));
        cluster.aedile(0, command);
        let held = cluster.json(0, "plugin show job.a")["held"].take();
        [held["approved"].as_bool(), held["outdated"].as_bool()]
    };
    let (yes, no) = (Some(true), Some(false));
    assert_eq!(after("plugin set job.a --every 1h"), [no, no]);
    assert_eq!(after("approve job.a --yes"), [yes, no]);
    let reconfigure = r#"plugin set job.a --plugin-config {"ttl":1}"#;
    assert_eq!(after(reconfigure), [yes, yes]);
    assert_eq!(after("plugin remove job.a"), [None, None]);
}

#[test]
fn a_hold_in_the_second_of_a_change_belongs_to_it() {
    let mut cluster = shop();
    for ttl in 1..4 {
        cluster.aedile(
            0,
            &format!(r#"plugin set job.a --plugin-config {{"ttl":{ttl}}}"#),
        );
        hold(&mut cluster, "job.a");
        assert_eq!(cluster.json(0, "status")["held"][0]["outdated"], false);
    }
}

#[test]
fn a_hold_is_not_rolled_back_but_another_rejection_is() {
    for (is_held, verdict) in [(true, "failing"), (false, "rolled-back")] {
        let mut cluster = Cluster::new(Base, 1);
        cluster.leading("anna", "");
        let first = cluster.module(&Module::noter("job", "1.0.0", "k", "v"));
        let flags = "--grant commands.put-kv --every 1s --wait 10m";
        cluster.aedile(0, &format!("plugin deploy {first} {flags}"));
        if is_held {
            hold(&mut cluster, "job");
        }
        let (second, started) = (cluster.module(&holder("2.0.0")), cluster.now());
        let report = cluster.json(6, &format!("plugin deploy {second} --force {flags}"));
        assert_eq!(report["verdict"]["state"], verdict);
        assert!(cluster.now().0 - started.0 < 60_000);
        cluster.advance(secs(60));
        let shown = cluster.json(0, "plugin show job");
        assert_eq!(shown["live"]["revision"], if is_held { 2 } else { 3 });
    }
}

#[test]
fn a_preflight_announces_a_hold_and_yes_does_not_approve_it() {
    let value = r#"{"selection":"a","count":9,"since":1,"summary":"many","partial":true}"#;
    let escaped = value.replace('"', "\\22");
    let source = noter("job", "held", value);
    let source = source.replace(value, &escaped);
    let announcer = Module::of("job", "1.0.0", &["commands.put-kv"], &source);
    let mut cluster = Cluster::new(Base, 1);
    cluster.write("job.wasm", &announcer.bytes);
    let entry = "[[job]]\nname = 'job'\nmodule = 'job.wasm'\ngrants = ['commands.put-kv']";
    cluster.write("jobs.toml", entry);

    let held = cluster.json(0, APPLY)["jobs"][0]["held"].take();
    assert_eq!(held["value"], value);
    assert_eq!([&held["partial"], &held["approved"]], [true, false]);
    assert_eq!(cluster.get(&key("job", "held")), None);
    assert_eq!(approval(&cluster, "job"), None);

    // It counts even if it repeats the stored value, but a value that is only stored does not.
    cluster.put(&key("job", "held"), value);
    let deploy = "plugin deploy DIR/job.wasm --every 1h";
    assert_contains(&cluster.aedile(0, deploy), "aedile approve job");
    cluster.write("job.wasm", &Module::noter("job", "2.0.0", "k", "v").bytes);
    assert_eq!(cluster.json(0, APPLY)["jobs"][0]["held"], Value::Null);
}

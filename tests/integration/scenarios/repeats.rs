//! Only its schedule or a request starts a run of a job that is not idempotent.

mod losses;
mod renames;

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::{Cluster, plan, secs};

/// The grant that gives a job effects.
const EFFECTS: &str = "--grant commands.put-kv,http.send";
const NEVER: &str = "--cron @yearly";

/// Every tick is recorded, because it reports an item. Its result has this first byte.
fn module(version: &str, result: u8) -> Module {
    let source = format!(
        r#"(import "aedile:maintenance/run@0.1.0" "current" (func $current (param i32)))
(memory (export "memory") 4)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $current (i32.const 2048))
    (i32.store8 (i32.const 1024) (i32.const {result}))
    (i64.store (i32.const 1040) (i64.const {}))
    (i32.const 1024))"#,
        1 - result
    );
    Module::of("job", version, &["commands.put-kv", "http.send"], &source)
}

fn deploy(cluster: &mut Cluster, module: &Module, flags: &str) {
    let file = cluster.module(module);
    cluster.aedile(
        0,
        &format!("plugin deploy {file} --force {EFFECTS} {flags}"),
    );
}

/// One field of each entry in a job's history, oldest first.
fn history(cluster: &mut Cluster, job: &str, field: &str) -> Vec<Value> {
    let listed = cluster.json(0, &format!("runs --plugin {job} --all"));
    let runs = listed["runs"].as_array().unwrap().iter();
    runs.rev().map(|run| run[field].clone()).collect()
}

fn runs(cluster: &mut Cluster) -> usize {
    history(cluster, "job", "outcome").len()
}

/// A daily schedule that is next due in this many seconds.
pub(crate) fn daily_in(cluster: &Cluster, seconds: i64) -> String {
    let time = cluster.now().0 / 1000 + seconds;
    let cron = format!(
        "{} {} {} * * *",
        time % 60,
        time / 60 % 60,
        time / 3600 % 24
    );
    cluster.write("daily.toml", format!("schedule.cron = '{cron}'"));
    "--settings DIR/daily.toml".to_owned()
}

#[test]
fn a_change_starts_a_run_only_if_the_job_is_idempotent() {
    let changes = [
        "set job --limit wall=2m",
        "rollback job --force --yes",
        "disable job; enable job",
        "set job --on-demand; set job --every 10m",
        &format!("set job {NEVER}; set job --every 10m"),
    ];
    for (flag, per_change) in [("", 0), ("--idempotent", 1)] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        deploy(
            &mut cluster,
            &module("1.0.0", 0),
            &format!("--every 10m {flag}"),
        );
        cluster.advance(secs(5));
        for (change, earlier) in changes.iter().zip(0..) {
            assert_eq!(
                runs(&mut cluster),
                1 + earlier * per_change,
                "before {change}"
            );
            for command in change.split("; ") {
                cluster.aedile(0, &format!("plugin {command}"));
                cluster.advance(secs(5));
            }
        }
        cluster.aedile(0, "plugin remove job");
        deploy(
            &mut cluster,
            &module("2.0.0", 0),
            &format!("--every 10m {flag}"),
        );
        cluster.advance(secs(480));
        assert_eq!(runs(&mut cluster), 1 + 6 * per_change);
        assert_ne!(
            cluster.json(0, "plugin show job")["health"]["state"],
            "late"
        );
        cluster.advance(secs(130));
        assert_eq!(runs(&mut cluster), 2 + 6 * per_change);
    }
}

#[test]
fn an_interval_counts_from_a_run_on_another_schedule() {
    for is_requested in [false, true] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        let schedule = if is_requested {
            "--on-demand".to_owned()
        } else {
            daily_in(&cluster, 10)
        };
        deploy(&mut cluster, &module("1.0.0", 0), &schedule);
        if is_requested {
            cluster.aedile(0, "plugin run job");
        }
        cluster.advance(secs(20));
        cluster.aedile(0, "plugin set job --every 5m");
        cluster.advance(secs(260));
        assert_eq!(runs(&mut cluster), 1);
        cluster.advance(secs(40));
        assert_eq!(runs(&mut cluster), 2);
    }
}

#[test]
fn an_unfinished_run_goes_on_under_its_id_or_is_reported() {
    for (change, outcomes) in [
        ("--every 1h", ["retry", "done"]),
        (NEVER, ["retry", "done"]),
        ("--on-demand", ["retry", "failed"]),
    ] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        let schedule = daily_in(&cluster, 5);
        deploy(
            &mut cluster,
            &module("1.0.0", 1),
            &format!("{schedule} --attempts 3"),
        );
        cluster.advance(secs(15));
        deploy(&mut cluster, &module("2.0.0", 0), change);
        cluster.advance(secs(120));
        assert_eq!(
            history(&mut cluster, "job", "outcome"),
            outcomes,
            "{change}"
        );
        let ids = history(&mut cluster, "job", "run_id");
        assert_eq!(ids[0], ids[1]);
    }
}

#[test]
fn a_disable_keeps_a_run_that_was_due_but_adds_none() {
    for (wait_before_disable, expected) in [(20, 1), (0, 0)] {
        let mut cluster = Cluster::new(Base, 4);
        let schedule = daily_in(&cluster, 10);
        deploy(&mut cluster, &module("1.0.0", 0), &schedule);
        cluster.advance(secs(wait_before_disable));
        cluster.aedile(0, "plugin disable job");
        cluster.leading("anna", "");
        cluster.advance(secs(30));
        cluster.aedile(0, "plugin enable job");
        cluster.advance(secs(30));
        assert_eq!(runs(&mut cluster), expected);
    }
}

#[test]
fn a_missed_entry_names_the_cron_times_that_it_stands_for() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.write(
        "hourly.toml",
        "schedule = { cron = '30 * * * *', deadline = '1m' }",
    );
    deploy(
        &mut cluster,
        &module("1.0.0", 0),
        "--settings DIR/hourly.toml",
    );
    // The simulation starts at 08:00.
    cluster.advance(secs(3 * 3600));
    cluster.aedile(6, "run --until-idle");
    let summaries = history(&mut cluster, "job", "summary");
    assert_eq!(summaries.len(), 1);
    for time in ["08:30:00", "10:30:00"] {
        assert!(summaries[0].to_string().contains(time), "{summaries:?}");
    }
}

#[test]
fn a_request_has_the_attempts_of_a_job_that_is_not_idempotent() {
    for (flags, attempts, least_seconds) in [
        (&format!("{NEVER} --attempts 3")[..], 3, 90),
        (&format!("{NEVER} --attempts 3 --idempotent"), 7, 63),
        ("--on-demand --attempts 2 --idempotent", 2, 30),
        ("--on-demand", 7, 63),
    ] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        deploy(&mut cluster, &module("1.0.0", 1), flags);
        let id = cluster.json(0, "plugin run job")["request"]["id"].take();
        cluster.advance(secs(110));
        let request = &cluster.json(0, "runs requested")["requests"][0];
        assert_eq!((&request["id"], &request["state"]), (&id, &json!("failed")));
        assert_eq!(request["attempts"], attempts, "{flags}");
        let took = (request["ended"].as_i64().unwrap() - request["at"].as_i64().unwrap()) / 1000;
        assert!(
            (least_seconds..least_seconds + 8).contains(&took),
            "{flags}: {took}"
        );
    }
}

#[test]
fn a_pass_runs_a_job_only_if_it_is_due_requested_or_named() {
    for (flags, unasked) in [
        (NEVER, 0),
        ("--on-demand", 0),
        ("--on-demand --idempotent", 0),
        (&format!("{NEVER} --idempotent"), 1),
    ] {
        let mut cluster = Cluster::new(Base, 4);
        deploy(&mut cluster, &module("1.0.0", 0), flags);
        cluster.aedile(0, "run --until-idle");
        assert_eq!(runs(&mut cluster), unasked, "{flags}");
        cluster.aedile(0, "run --until-idle --only job");
        assert_eq!(runs(&mut cluster), unasked + 1, "{flags}");
        if unasked == 0 {
            cluster.aedile(0, "plugin run job");
            cluster.aedile(0, "run --until-idle --only job");
            assert_eq!(history(&mut cluster, "job", "trigger"), ["pass", "request"]);
        }
    }
}

#[test]
fn a_pass_carries_out_a_due_run_as_a_node_would() {
    for is_cron in [false, true] {
        let mut cluster = Cluster::new(Base, 4);
        let schedule = if is_cron {
            daily_in(&cluster, 2)
        } else {
            "--every 1h".to_owned()
        };
        deploy(
            &mut cluster,
            &module("1.0.0", 1),
            &format!("{schedule} --attempts 2"),
        );
        cluster.advance(secs(5));
        // The second pass comes before the delay has ended.
        for wait in [0, 0, 30] {
            cluster.advance(secs(wait));
            cluster.aedile(6, "run --until-idle");
        }
        cluster.aedile(0, "run --until-idle");
        cluster.leading("anna", "");
        cluster.advance(secs(60));
        assert_eq!(
            history(&mut cluster, "job", "outcome"),
            ["retry", "retry", "failed"]
        );
        assert_eq!(history(&mut cluster, "job", "trigger"), ["schedule"; 3]);
        let ids = history(&mut cluster, "job", "run_id");
        assert!(
            ids.iter().all(|id| id.is_string() && *id == ids[0]),
            "{ids:?}"
        );
    }
}

#[test]
fn a_request_in_a_pass_takes_the_place_of_a_due_run() {
    let mut cluster = Cluster::new(Base, 4);
    let schedule = daily_in(&cluster, 2);
    deploy(&mut cluster, &module("1.0.0", 0), &schedule);
    cluster.advance(secs(5));
    cluster.aedile(0, "plugin run job");
    cluster.aedile(0, "run --until-idle");
    cluster.leading("anna", "");
    cluster.advance(secs(30));
    assert_eq!(history(&mut cluster, "job", "trigger"), ["request"]);
}

#[test]
fn the_setting_is_exported_and_can_be_taken_back() {
    let mut cluster = Cluster::new(Base, 4);
    deploy(&mut cluster, &module("1.0.0", 0), "--every 1h --idempotent");
    let shown =
        |cluster: &mut Cluster| cluster.json(0, "plugin show job")["live"]["run_limits"].take();
    assert_eq!(shown(&mut cluster), json!({"idempotent": true}));
    let exported = cluster.aedile(0, "export");
    assert!(exported.contains("idempotent = true"), "{exported}");
    cluster.aedile(0, "plugin set job --idempotent=false");
    assert_eq!(shown(&mut cluster), json!({}));
}

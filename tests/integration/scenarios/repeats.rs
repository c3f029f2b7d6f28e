//! Only its schedule or a request starts a run of a job that is not idempotent.

use aedile_log::RunRecord;
use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::{Cluster, key, plan, secs};

/// The grant that gives a job effects.
const EFFECTS: &str = "--grant commands.put-kv,http.send";
const POST: &str = "http.bill";
const ORIGIN: &str = "--http-allow http.*=http://127.0.0.1:8099";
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
fn daily_in(cluster: &Cluster, seconds: i64) -> String {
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
fn a_renamed_job_inherits_the_last_run() {
    for (flags, removal) in [("--prune", None), ("", Some("plugin remove job.old"))] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        let file = cluster.module(&module("1.0.0", 0)).replace("DIR/", "");
        let entry = |name: &str, tenant: u8| {
            format!(
                "[[job]]\nname = 'job.{name}'\nmodule = '{file}'\ngrants = ['commands.put-kv', 'http.send']\n\
                 schedule = {{ interval = '5m' }}\nconfig = {{ tenant = {tenant} }}\n"
            )
        };
        cluster.write("jobs.toml", format!("group = 'g'\n{}", entry("old", 1)));
        cluster.aedile(0, "apply DIR/jobs.toml --yes --wait");
        cluster.advance(secs(60));
        if let Some(removal) = removal {
            cluster.aedile(0, removal);
        }
        cluster.write(
            "jobs.toml",
            format!("group = 'g'\n{}{}", entry("new", 1), entry("other", 2)),
        );
        let applied = cluster.json(0, &format!("apply DIR/jobs.toml --yes {flags}"));
        let next = applied["jobs"][0]["next_runs"][0].as_i64().unwrap();
        assert!(
            (200_000..240_000).contains(&(next - cluster.now().0)),
            "{applied}"
        );
        cluster.advance(secs(200));
        assert!(history(&mut cluster, "job.new", "outcome").is_empty());
        assert_eq!(history(&mut cluster, "job.other", "outcome"), ["done"]);
        cluster.advance(secs(45));
        assert_eq!(history(&mut cluster, "job.new", "outcome"), ["done"]);
    }
}

#[test]
fn a_renamed_job_inherits_a_cron_time_that_is_due() {
    for has_run in [false, true] {
        let mut cluster = Cluster::new(Base, 4);
        let file = cluster.module(&module("1.0.0", 0)).replace("DIR/", "");
        daily_in(&cluster, 10);
        let schedule = std::fs::read_to_string(cluster.path("daily.toml")).unwrap();
        let apply = |cluster: &mut Cluster, name: &str| {
            let entry = format!(
                "group = 'g'\n[[job]]\nname = 'job.{name}'\nmodule = '{file}'\n\
                 grants = ['commands.put-kv', 'http.send']\n{schedule}"
            );
            cluster.write("jobs.toml", entry);
            cluster.aedile(0, "apply DIR/jobs.toml --yes --prune");
        };
        apply(&mut cluster, "a");
        cluster.advance(secs(20));
        if has_run {
            cluster.aedile(0, "run --until-idle");
        }
        apply(&mut cluster, "b");
        apply(&mut cluster, "c");
        cluster.leading("anna", "");
        cluster.advance(secs(30));
        let mut runs = cluster.runs();
        runs.retain(|run| run.plugin.starts_with("job."));
        let jobs: Vec<_> = runs.iter().map(|run| run.plugin.as_str()).collect();
        assert_eq!(jobs, [if has_run { "job.a" } else { "job.c" }]);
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

/// A standalone cluster that backs up only on request, so that it carries on after a failover.
fn standalone() -> Cluster {
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.leading("anna", &format!("--standalone {ORIGIN}"));
    cluster.aedile(0, "plugin set backup --on-demand --wait");
    cluster.aedile(0, "plugin run backup --wait");
    cluster
}

/// Fails over to a standby that lacks the job's second run on an interval of five minutes. Returns that
/// run's id.
fn lose_second_run(cluster: &mut Cluster, job: &str) -> Value {
    cluster.advance(secs(290));
    let standby = cluster.dump();
    cluster.advance(secs(30));
    let mut ids = history(cluster, job, "run_id");
    assert_eq!(ids.len(), 2);
    assert_ne!(ids[0], ids[1]);
    cluster.fail_over_to(&standby);
    cluster.advance(secs(200));
    ids.remove(1)
}

#[test]
fn a_lost_run_on_an_interval_is_replayed_under_its_id() {
    let mut cluster = standalone();
    deploy(&mut cluster, &module("1.0.0", 0), "--every 5m");
    let lost = lose_second_run(&mut cluster, "job");
    assert_eq!(history(&mut cluster, "job", "run_id")[1], lost);
    cluster.advance(secs(300));
    assert_eq!(history(&mut cluster, "job", "outcome"), ["done"; 3]);
    assert_ne!(history(&mut cluster, "job", "run_id")[2], lost);
}

fn deploy_post(cluster: &mut Cluster, schedule: &str) {
    let config = r#"{"method":"POST","url":"http://127.0.0.1:8099/bill"}"#;
    cluster.aedile(
        0,
        &format!(
            "plugin deploy http --instance bill --force --grant state,commands.put-kv,http.send \
             {schedule} --plugin-config {config}"
        ),
    );
}

#[test]
fn a_lost_post_on_an_interval_is_not_sent_again() {
    let mut cluster = standalone();
    deploy_post(&mut cluster, "--every 5m");
    let lost = lose_second_run(&mut cluster, POST);
    assert_eq!(history(&mut cluster, POST, "outcome"), ["done", "missed"]);
    assert_eq!(history(&mut cluster, POST, "run_id")[1], lost);
    let health = &cluster.json(0, "plugin show http.bill")["health"];
    assert_eq!(health["state"], "failing");
    cluster.advance(secs(300));
    assert_eq!(
        history(&mut cluster, POST, "outcome"),
        ["done", "missed", "done"]
    );
}

/// The record that a crashed pass leaves of its run `crashed`.
fn leave_pass_run(cluster: &mut Cluster, job: &str) {
    let record = json!({"id": "crashed", "began": cluster.now().0});
    cluster.put(
        &format!("aedile/plugin-pass-run/{job}"),
        &record.to_string(),
    );
}

#[test]
fn a_confirmed_old_dump_sends_no_post_again() {
    let pass = format!("run --until-idle --standalone {ORIGIN}");
    for kind in ["interval", "short", "cron", "deadline", "request", "pass"] {
        let mut cluster = Cluster::stopped(plan(Base));
        cluster.aedile(0, &pass);
        let schedule = match kind {
            "interval" => "--every 1h".to_owned(),
            "short" => "--every 1m --attempts none".to_owned(),
            "cron" => daily_in(&cluster, 5),
            "deadline" => daily_in(&cluster, 5) + " --deadline 1m",
            _ => "--on-demand".to_owned(),
        };
        deploy_post(&mut cluster, &schedule);
        match kind {
            "request" => drop(cluster.aedile(0, "plugin run http.bill")),
            "pass" => leave_pass_run(&mut cluster, POST),
            _ => {}
        }
        cluster.advance(secs(10));
        let dump = cluster.dump();
        cluster.aedile(0, &format!("{pass} --only {POST}"));
        let outcomes = history(&mut cluster, POST, "outcome");
        assert_eq!(outcomes.last().unwrap(), "done", "{kind}");
        cluster.aedile(0, "backup now");
        cluster.advance(secs(60));

        cluster.load(&dump);
        cluster.aedile(0, "store confirm");
        cluster.aedile(6, &pass);
        let is_sent = |run: &RunRecord| run.plugin == POST && run.outcome == "done";
        assert!(!cluster.runs().iter().any(is_sent), "{kind}");
        let health = &cluster.json(0, "plugin show http.bill")["health"];
        assert_eq!(health["state"], "failing", "{kind}");
        cluster.aedile(2, "plugin run http.bill");

        let in_doubt = history(&mut cluster, POST, "run_id").pop().unwrap();
        cluster.aedile(0, &format!("runs retry {}", in_doubt.as_str().unwrap()));
        cluster.aedile(0, &pass);
        let retried = cluster.runs().into_iter().filter(is_sent);
        let ids: Vec<_> = retried.map(|run| run.detail["run_id"].clone()).collect();
        assert_eq!(ids, [in_doubt], "{kind}");
        cluster.aedile(0, "plugin run http.bill");
    }
}

#[test]
fn an_outdated_version_does_not_judge_the_run_of_a_crashed_pass() {
    let mut cluster = Cluster::new(Base, 4);
    let anna = cluster.leading("anna", "");
    let bert = cluster.node("bert", "");
    deploy(
        &mut cluster,
        &module("1.0.0", 0),
        "--on-demand --idempotent",
    );
    cluster.plugin_on(&bert, "job", |job| job.version == "1.0.0");
    cluster.aedile(0, "lease freeze");
    cluster.terminate(&anna);
    cluster.inject(Fault::Cut(bert.machine, Server::Bucket, secs(20)));
    deploy(&mut cluster, &module("2.0.0", 0), "--idempotent=false");
    leave_pass_run(&mut cluster, "job");
    let mark = json!({"run": "crashed", "phase": "open", "has_effect": true});
    cluster.put(&key("job", "run-mark/0"), &mark.to_string());
    cluster.aedile(0, "lease unfreeze");
    cluster.advance(secs(90));
    assert_eq!(history(&mut cluster, "job", "outcome"), ["failed"]);
    cluster.aedile(2, "plugin run job");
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

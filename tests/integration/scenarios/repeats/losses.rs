//! A run whose record is lost or incomplete is not repeated under another id.

use aedile_log::RunRecord;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::script::Site;
use aedile_tests_sim::world::Server;

use super::*;
use crate::cluster::{Process, key};

const POST: &str = "http.bill";
const ORIGIN: &str = "--http-allow http.*=http://127.0.0.1:8099";

/// A standalone cluster that backs up only on request, so that it carries on after a failover.
fn standalone() -> (Cluster, Process) {
    let mut cluster = Cluster::stopped(plan(Base));
    let node = lead(&mut cluster);
    cluster.aedile(0, "plugin set backup --on-demand --wait");
    cluster.aedile(0, "plugin run backup --wait");
    (cluster, node)
}

fn lead(cluster: &mut Cluster) -> Process {
    cluster.leading("anna", &format!("--standalone {ORIGIN}"))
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
    let (mut cluster, _) = standalone();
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
    let (mut cluster, _) = standalone();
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
fn beside_picomq_a_confirmed_dump_that_lacks_a_backup_sends_no_post_again() {
    let pass = format!("run --until-idle {ORIGIN}");
    let mut cluster = Cluster::new(Base, 4);
    deploy_post(&mut cluster, "--every 1h");
    let dump = cluster.dump();
    cluster.aedile(0, &pass);
    assert_eq!(history(&mut cluster, POST, "outcome"), ["done"]);
    cluster.aedile(0, "backup now");
    let picomq = cluster.picomq();
    cluster.crash(picomq);

    cluster.load(&dump);
    cluster.aedile(0, "store confirm");
    cluster.aedile(6, &pass);
    assert_eq!(history(&mut cluster, POST, "outcome"), ["missed"]);
}

#[test]
fn a_post_from_the_former_database_after_a_restore_is_not_sent_again() {
    for starts_first in [false, true] {
        let (mut cluster, anna) = standalone();
        let schedule = daily_in(&cluster, 30);
        deploy_post(&mut cluster, &schedule);
        cluster.aedile(0, "plugin run backup --wait");
        cluster.use_database(Site::Second);
        cluster.aedile(0, "restore --yes");
        cluster.use_database(Site::First);
        cluster.advance(secs(40));
        assert_eq!(history(&mut cluster, POST, "outcome"), ["done"]);
        cluster.crash(anna.machine);

        cluster.use_database(Site::Second);
        if starts_first {
            cluster.node("bert", ORIGIN);
        }
        cluster.aedile(0, "store confirm");
        if !starts_first {
            lead(&mut cluster);
        }
        cluster.advance(secs(120));
        assert_eq!(history(&mut cluster, POST, "outcome"), ["missed"]);
    }
}

#[test]
fn a_recent_dump_is_not_mistaken_for_the_database_of_running_nodes() {
    let (mut cluster, anna) = standalone();
    let schedule = daily_in(&cluster, 5);
    deploy_post(&mut cluster, &schedule);
    let dump = cluster.dump();
    cluster.advance(secs(7));
    assert_eq!(history(&mut cluster, POST, "outcome"), ["done"]);
    cluster.crash(anna.machine);

    cluster.load(&dump);
    cluster.aedile(0, "store confirm");
    lead(&mut cluster);
    cluster.advance(secs(30));
    assert_eq!(
        history(&mut cluster, POST, "outcome").pop().unwrap(),
        "missed"
    );
}

#[test]
fn confirming_the_database_of_running_nodes_puts_no_run_in_doubt() {
    let (mut cluster, _) = standalone();
    cluster.aedile(0, "lease freeze");
    deploy_post(&mut cluster, "--every 1h");
    cluster.aedile(0, "store confirm");
    cluster.aedile(0, "lease unfreeze");
    cluster.advance(secs(30));
    assert_eq!(history(&mut cluster, POST, "outcome"), ["done"]);
}

#[test]
fn a_request_from_between_a_restore_and_its_confirmation_is_served() {
    let pass = format!("run --until-idle --standalone {ORIGIN}");
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.aedile(0, &pass);
    deploy_post(&mut cluster, "--on-demand");
    cluster.aedile(0, "backup now");
    cluster.use_database(Site::Second);
    for command in ["restore --yes", "plugin run http.bill", "store confirm"] {
        cluster.aedile(0, command);
        cluster.advance(secs(1));
    }
    cluster.aedile(0, &pass);
    assert_eq!(history(&mut cluster, POST, "outcome"), ["done"]);
}

#[test]
fn a_lost_run_that_is_not_replayed_in_time_needs_its_id() {
    let pass = "run --until-idle --standalone";
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.aedile(0, pass);
    let schedule = daily_in(&cluster, 5) + " --deadline 1m";
    deploy(&mut cluster, &module("1.0.0", 0), &schedule);
    cluster.advance(secs(10));
    let dump = cluster.dump();
    cluster.aedile(0, pass);
    let lost = history(&mut cluster, "job", "run_id").remove(0);
    cluster.advance(secs(60));

    cluster.load(&dump);
    cluster.aedile(0, "store confirm");
    cluster.aedile(6, pass);
    cluster.aedile(2, "plugin run job");
    cluster.aedile(0, &format!("runs retry {}", lost.as_str().unwrap()));
    cluster.aedile(0, pass);
    assert_eq!(history(&mut cluster, "job", "outcome"), ["missed", "done"]);
    assert_eq!(history(&mut cluster, "job", "run_id")[1], lost);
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

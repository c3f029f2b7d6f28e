//! A standalone cluster carries on after its database has lost commits that no backup has.

use aedile_control::Role;
use aedile_log::Log;
use aedile_state::Command;
use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::script::Dump;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use serde_json::Value;

use crate::cluster::{Cluster, Process, key, plan, secs};

const DEPLOY_SECOND: &str = "plugin deploy DIR/job-2.0.0.wasm";

/// It writes its version to its key `note`.
fn module(name: &str, version: &str) -> Module {
    Module::noter(name, version, "note", version)
}

fn deploy(cluster: &mut Cluster, name: &str) {
    let module = module(name, "1.0.0");
    let (path, grants) = (cluster.module(&module), module.grants.join(","));
    cluster.aedile(
        0,
        &format!("plugin deploy {path} --grant {grants} --every 1s --wait"),
    );
}

/// A leader and a follower with the jobs `job` and `other`. Backups are taken only on request.
fn running() -> (Cluster, [Process; 2]) {
    let mut cluster = Cluster::stopped(plan(Base));
    let nodes = [
        cluster.leading("anna", "--standalone"),
        cluster.node("ben", ""),
    ];
    cluster.aedile(0, "plugin set backup --on-demand --wait");
    deploy(&mut cluster, "job");
    deploy(&mut cluster, "other");
    cluster.module(&module("job", "2.0.0"));
    cluster.aedile(0, "plugin run backup --wait");
    cluster.advance(secs(3));
    (cluster, nodes)
}

/// Runs a command, lets the nodes read it, and fails over to a standby that lacks it.
fn lose(cluster: &mut Cluster, line: &str) {
    let standby = cluster.dump();
    cluster.aedile(0, line);
    cluster.advance(secs(3));
    cluster.fail_over_to(&standby);
}

fn losses(cluster: &Cluster) -> usize {
    cluster
        .state()
        .kv_scan("aedile/lost-commits/", None)
        .count()
}

fn until_recorded(cluster: &mut Cluster, records: usize) {
    cluster.until("the loss is recorded", |cluster| losses(cluster) == records);
}

fn ticks(cluster: &Cluster, name: &str) -> u64 {
    cluster.plugin(name).iter().map(|status| status.ticks).sum()
}

#[track_caller]
fn assert_runs(cluster: &mut Cluster, name: &str) {
    cluster.put(&key(name, "note"), "");
    cluster.wait_for_value(&key(name, "note"), "1.0.0");
}

fn health(cluster: &mut Cluster, name: &str) -> Value {
    let status = cluster.json(0, "status");
    let mut jobs = status["jobs"].as_array().unwrap().iter();
    jobs.find(|job| job["plugin"] == name).unwrap()["state"].clone()
}

fn warnings(cluster: &mut Cluster, topic: &str) -> usize {
    let report = cluster.json(0, "check");
    let findings = report["items"].as_array().unwrap().iter();
    findings
        .filter(|finding| finding["what"] == topic && finding["state"] == "warn")
        .count()
}

#[track_caller]
fn assert_waits(cluster: &mut Cluster, name: &str) {
    cluster.advance(secs(2));
    cluster.put(&key(name, "note"), "");
    assert_runs(cluster, "other");
    cluster.advance(secs(5));
    assert_eq!(cluster.get(&key(name, "note")).unwrap(), "");
    assert_eq!(health(cluster, name), "failing");
}

fn cut_off(cluster: &mut Cluster, node: &Process, seconds: u64) {
    cluster.inject(Fault::Cut(node.machine, Server::Database, secs(seconds)));
}

#[test]
fn jobs_carry_on_and_the_loss_is_reported_for_a_while() {
    let (mut cluster, nodes) = running();
    let before = warnings(&mut cluster, "database");
    lose(&mut cluster, "status");
    until_recorded(&mut cluster, 2);
    assert_runs(&mut cluster, "job");
    assert_eq!(cluster.newest("job").unwrap().number, 1);
    assert_eq!(warnings(&mut cluster, "database"), before + 1);
    cluster.aedile(0, "plugin run backup --wait");

    nodes.iter().for_each(|node| cluster.terminate(node));
    let reported = |cluster: &mut Cluster| {
        cluster.json(0, "status")["warnings"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!(reported(&mut cluster), 1);
    cluster.inject(Fault::ClockJump(secs(60)));
    assert_eq!(reported(&mut cluster), 0);
}

#[test]
fn each_lost_decision_makes_its_job_wait_until_it_is_enabled() {
    let (mut cluster, _) = running();
    for line in [
        "plugin disable job",
        "plugin remove job",
        "plugin revoke job commands.put-kv",
        "plugin set job --every 2s",
        "plugin keys set job cursor 7",
        DEPLOY_SECOND,
    ] {
        let (records, latest) = (losses(&cluster), cluster.newest("job").unwrap().number);
        lose(&mut cluster, line);
        until_recorded(&mut cluster, records + 2);
        assert_eq!(cluster.newest("job").unwrap().number, latest + 1, "{line}");
        assert_waits(&mut cluster, "job");
        cluster.aedile(0, "plugin enable job --wait");
        assert_runs(&mut cluster, "job");
    }
}

#[test]
fn a_wait_outlasts_another_loss_a_restart_and_a_change_of_settings() {
    let (mut cluster, nodes) = running();
    cluster.put(&key("job", "note"), "");
    lose(&mut cluster, "plugin disable job");
    let (standby, note) = (cluster.dump(), cluster.get(&key("job", "note")));
    until_recorded(&mut cluster, 2);
    cluster.advance(secs(3));
    cluster.fail_over_to(&standby);
    until_recorded(&mut cluster, 2);
    nodes.iter().for_each(|node| cluster.terminate(node));
    cluster.leading("cleo", "");
    cluster.aedile(0, "plugin set job --every 2s");
    assert_eq!(cluster.get(&key("job", "note")), note);
    assert_waits(&mut cluster, "job");
    assert_eq!(warnings(&mut cluster, "jobs"), 1);
    cluster.aedile(0, "plugin disable job");
    assert_eq!(health(&mut cluster, "job"), "off");
}

#[test]
fn a_lost_first_deploy_can_be_enabled() {
    let (mut cluster, _) = running();
    let standby = cluster.dump();
    deploy(&mut cluster, "new");
    cluster.fail_over_to(&standby);
    until_recorded(&mut cluster, 2);
    assert_waits(&mut cluster, "new");
    cluster.aedile(0, "plugin enable new --wait");
    assert_runs(&mut cluster, "new");
}

#[test]
fn a_plugin_file_waits_until_its_revision_is_removed() {
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.install(&module("job", "1.0.0"), "interval = \"1s\"");
    cluster.leading("anna", "--standalone --plugin-dir DIR/plugins");
    cluster.aedile(0, "plugin set backup --on-demand --wait");
    deploy(&mut cluster, "other");
    lose(&mut cluster, "plugin keys set job cursor 7");
    until_recorded(&mut cluster, 1);
    assert_waits(&mut cluster, "job");
    cluster.aedile(0, "plugin remove job");
    assert_runs(&mut cluster, "job");
}

#[test]
fn a_follower_that_alone_knows_finds_the_loss_however_far_the_log_has_regrown() {
    // Without a snapshot, with one, and with its last row truncated.
    for rows in [100, 1100, 2300] {
        let (mut cluster, [anna, ben]) = running();
        lose(&mut cluster, "plugin disable job");
        cluster.crash(anna.machine);
        cut_off(&mut cluster, &ben, 90);
        cluster.operate(async move |log: Log, _| {
            for _ in 0..rows {
                let key = "filler".to_owned();
                log.propose(vec![Command::DeleteKv { key }]).await.unwrap();
            }
        });
        cluster.leading("cleo", "");
        assert_eq!(losses(&cluster), 0);
        until_recorded(&mut cluster, 1);
        assert_waits(&mut cluster, "job");
    }
}

#[test]
fn a_late_node_keeps_what_the_operator_has_decided_since() {
    let (mut cluster, [anna, ben]) = running();
    lose(&mut cluster, DEPLOY_SECOND);
    cut_off(&mut cluster, &ben, 30);
    until_recorded(&mut cluster, 1);
    cluster.aedile(0, "plugin enable job");
    let decided = cluster.newest("job");
    until_recorded(&mut cluster, 2);
    cluster.terminate(&anna);
    assert_runs(&mut cluster, "job");
    assert_eq!(cluster.newest("job"), decided);
}

#[test]
fn a_revision_that_reuses_a_lost_number_is_loaded() {
    let (mut cluster, [anna, ben]) = running();
    let standby = cluster.dump();
    cluster.terminate(&ben);
    cluster.aedile(0, DEPLOY_SECOND);
    cluster.wait_for_value(&key("job", "note"), "2.0.0");
    cut_off(&mut cluster, &anna, 5);
    cluster.fail_over_to(&standby);
    let third = cluster.module(&module("job", "3.0.0"));
    cluster.aedile(0, &format!("plugin deploy {third}"));
    cluster.wait_for_value(&key("job", "note"), "3.0.0");
    cluster.plugin_on(&anna, "job", |job| {
        job.version == "3.0.0" && job.revision == Some(2)
    });
}

#[test]
fn a_command_that_waits_for_a_lost_change_fails() {
    let (mut cluster, [_, ben]) = running();
    let standby = cluster.dump();
    cut_off(&mut cluster, &ben, 20);
    let waiting = cluster.spawn("plugin disable job --wait");
    cluster.advance(secs(3));
    cluster.fail_over_to(&standby);
    cluster.wait_for_exit(&waiting, 1);
}

#[test]
fn a_request_that_has_ended_does_not_run_again() {
    for outcome in ["cancelled", "succeeded"] {
        let (mut cluster, _) = running();
        cluster.aedile(0, "plugin set job --on-demand --wait");
        cluster.aedile(0, "lease freeze --until 20s");
        cluster.advance(secs(10));
        let request = cluster.json(0, "plugin run job");
        let id = request["request"]["id"].as_str().unwrap();
        let standby = cluster.dump();
        if outcome == "cancelled" {
            cluster.aedile(0, &format!("runs cancel {id}"));
        }
        cluster.advance(secs(30));
        let before = ticks(&cluster, "job");
        cluster.fail_over_to(&standby);
        until_recorded(&mut cluster, 2);
        assert_eq!(
            cluster.newest("job").unwrap().record.spec.enabled,
            outcome == "succeeded"
        );
        cluster.aedile(0, "plugin enable job");
        cluster.advance(secs(20));
        assert_eq!(ticks(&cluster, "job"), before);
        assert_eq!(
            cluster.json(0, &format!("runs show {id}"))["request"]["state"],
            outcome
        );
    }
}

#[test]
fn a_lost_freeze_is_put_back_but_not_by_a_late_node() {
    let (mut cluster, [_, ben]) = running();
    // The freeze is all that the standby lacks.
    cluster.aedile(0, "plugin disable other --wait");
    cluster.aedile(0, "plugin set job --on-demand --wait");
    cluster.advance(secs(5));
    let standby = cluster.dump();
    cluster.aedile(0, "lease freeze --who ann");
    cluster.advance(secs(15));
    cut_off(&mut cluster, &ben, 40);
    cluster.fail_over_to(&standby);
    until_recorded(&mut cluster, 1);
    assert_eq!(cluster.json(0, "status")["leases"][0]["frozen"], "ann");
    cluster.aedile(0, "lease unfreeze");
    until_recorded(&mut cluster, 2);
    cluster.aedile(0, "plugin run job --wait");
}

#[test]
fn a_lost_handover_leaves_one_leader_at_a_higher_epoch() {
    let (mut cluster, [_, ben]) = running();
    let standby = cluster.dump();
    cluster.aedile(0, "lease step-down");
    cluster.wait_for_role(&ben, Role::Holder);
    let lost = cluster.status(ben.machine).unwrap().epoch;
    cluster.fail_over_to(&standby);
    until_recorded(&mut cluster, 2);
    assert_runs(&mut cluster, "job");
    let leader = cluster.leader();
    assert!(cluster.status(leader).unwrap().epoch > lost);
}

#[test]
fn a_read_only_server_is_waited_out() {
    let (mut cluster, _) = running();
    let lagging = cluster.dump();
    cluster.aedile(0, "plugin set job --every 2s --wait");
    let complete = cluster.dump();
    cluster.inject(Fault::ReadOnly(secs(20)));
    cluster.fail_over_to(&lagging);
    cluster.advance(secs(10));
    cluster.load(&complete);
    cluster.advance(secs(20));
    assert_runs(&mut cluster, "job");
    assert_eq!(losses(&cluster), 0);
}

#[test]
fn nodes_stay_stopped_on_an_empty_database_or_another_clusters() {
    for id in [None, Some("0123456789abcdef")] {
        let (mut cluster, nodes) = running();
        nodes.iter().for_each(|node| cut_off(&mut cluster, node, 5));
        cluster.fail_over_to(&Dump::default());
        if let Some(id) = id {
            cluster.put("aedile/standalone", id);
        }
        let last = cluster.last_row();
        cluster.advance(secs(60));
        assert_eq!(cluster.last_row(), last);
        for node in &nodes {
            let status = cluster.status(node.machine).unwrap();
            assert!(status.role == Role::Ineligible && status.log.is_some());
        }
    }
}

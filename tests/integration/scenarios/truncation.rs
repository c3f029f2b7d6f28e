//! A standalone log stays within its limits, and loses no row early that the archive lacks.

use aedile_log::Log;
use aedile_log::SnapshotRole;
use aedile_state::Command;
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;

use crate::cluster::{Cluster, Process, plan, secs};

const LARGE: usize = 1_000_000;
const MAX_BYTES: usize = 16 << 20;
/// Enough large rows to exceed that.
const LARGE_ROWS: usize = 20;

fn standalone(flags: &str) -> (Cluster, Process) {
    let mut cluster = Cluster::stopped(plan(Base));
    let node = cluster.leading("anna", &format!("--standalone {flags}"));
    cluster.advance(secs(5));
    (cluster, node)
}

/// Rewrites a key through a client with this role, one row at a time.
fn rewrite_as(cluster: &mut Cluster, role: SnapshotRole, rows: usize, bytes: usize) {
    cluster.operate(async move |log: Log, _| {
        log.snapshots().set_role(role);
        for row in 0..rows {
            let (key, value) = (format!("size/{bytes}"), vec![row as u8; bytes]);
            log.propose(vec![Command::PutKv { key, value }])
                .await
                .unwrap();
        }
    });
    cluster.advance(secs(2));
}

fn rewrite(cluster: &mut Cluster, rows: usize, bytes: usize) {
    rewrite_as(cluster, SnapshotRole::Standby, rows, bytes);
}

fn until_bounded(cluster: &mut Cluster) {
    cluster.until("the log is bounded", |cluster| {
        cluster.log_size().bytes <= MAX_BYTES
    });
}

fn check_warns(cluster: &mut Cluster) -> bool {
    let report = cluster.json(0, "check");
    let mut findings = report["items"].as_array().unwrap().iter();
    findings.any(|finding| finding["what"] == "database" && finding["state"] == "warn")
}

#[test]
fn rows_are_archived_first_whatever_the_schedule_and_lease_of_backups() {
    for setting in ["--every 1h", "--on-demand", "--lease other"] {
        let (mut cluster, _) = standalone("");
        cluster.expect_lease(
            "backup",
            setting.strip_prefix("--lease ").unwrap_or("shared"),
        );
        cluster.aedile(0, &format!("plugin set backup {setting} --wait"));
        rewrite(&mut cluster, LARGE_ROWS, LARGE);
        until_bounded(&mut cluster);
        let snapshot = cluster.log_size().snapshot;
        let chains = cluster.backups().chains;
        let [_, archived] = chains[0].rows.unwrap();
        assert!(archived >= snapshot, "{setting}: {snapshot}, {chains:?}");
    }
}

#[test]
fn without_the_archive_the_row_limit_applies_and_check_warns() {
    let (mut cluster, node) = standalone("");
    assert!(!check_warns(&mut cluster));
    cluster.deny("aedile/backup/0", "AccessDenied");
    rewrite(&mut cluster, 100, 1);
    rewrite(&mut cluster, LARGE_ROWS, LARGE);
    cluster.until("check warns", check_warns);
    assert_eq!(cluster.log_size().snapshot, 0);
    rewrite(&mut cluster, 940, 1);
    let size = cluster.log_size();
    assert!(size.snapshot >= 1024 && size.bytes > MAX_BYTES, "{size:?}");

    // An earlier release leaves the same: large rows below the snapshot.
    cluster.terminate(&node);
    cluster.allow();
    cluster.leading("ben", "");
    until_bounded(&mut cluster);
    assert_eq!(cluster.log_size().snapshots_sent, 1);
    assert!(!check_warns(&mut cluster));
}

#[test]
fn with_backups_off_nothing_is_archived() {
    let (mut cluster, _) = standalone("");
    let job = Module::noter("job", "1.0.0", "note", "1");
    let (path, grants) = (cluster.module(&job), job.grants.join(","));
    cluster.expect_lease("job", "other");
    cluster.aedile(
        0,
        &format!("plugin deploy {path} --grant {grants} --on-demand --lease other"),
    );
    cluster.aedile(0, "plugin disable backup --wait");
    let archive = cluster.keys("aedile/backup/");
    rewrite(&mut cluster, LARGE_ROWS, LARGE);
    until_bounded(&mut cluster);
    assert_eq!(cluster.keys("aedile/backup/"), archive);
}

#[test]
fn one_node_writes_the_snapshot_once_the_rows_outweigh_the_state() {
    let (mut cluster, _) = standalone("");
    cluster.node("ben", "");
    cluster.node("cleo", "");
    rewrite(&mut cluster, 1, LARGE);
    for _ in 0..2 {
        rewrite(&mut cluster, 1100, 1);
        cluster.advance(secs(30));
        assert_eq!(cluster.log_size().snapshots_sent, 1);
    }
}

#[test]
fn a_configured_interval_ignores_sizes() {
    let (mut cluster, _) = standalone("--snapshot-every 64");
    rewrite(&mut cluster, LARGE_ROWS, LARGE);
    for snapshots in 0..3 {
        let size = cluster.log_size();
        assert!(
            size.snapshots_sent == snapshots && size.bytes > MAX_BYTES,
            "{size:?}"
        );
        rewrite(&mut cluster, 64, 1);
    }
}

#[test]
fn a_follower_writes_a_snapshot_that_the_leader_does_not() {
    let (mut cluster, _) = standalone("");
    cluster.node("ben", "--snapshot-every 64");
    rewrite(&mut cluster, 64, 1);
    cluster.until("there is a snapshot", |cluster| {
        cluster.log_size().snapshot >= 64
    });
}

#[test]
fn a_log_client_alone_keeps_the_row_limit_and_a_single_pass_the_byte_limit() {
    let (mut cluster, node) = standalone("");
    cluster.terminate(&node);
    rewrite_as(&mut cluster, SnapshotRole::default(), 1030, 1);
    rewrite_as(&mut cluster, SnapshotRole::default(), LARGE_ROWS, LARGE);
    assert_eq!(cluster.log_size().snapshot, 1024);
    cluster.aedile(0, "run --until-idle");
    assert!(cluster.log_size().bytes <= MAX_BYTES);
}

#[test]
fn failed_snapshots_back_off_and_check_warns_until_one_succeeds() {
    let (mut cluster, _) = standalone("--snapshot-every 64");
    cluster.limit_snapshots(Some(0));
    rewrite(&mut cluster, 300, 1);
    cluster.advance(secs(60));
    assert!((2..=8).contains(&cluster.log_size().snapshots_sent));
    assert!(check_warns(&mut cluster));
    cluster.limit_snapshots(None);
    cluster.until("there is a snapshot", |cluster| {
        cluster.log_size().snapshot > 0
    });
    cluster.until("the warning has gone", |cluster| !check_warns(cluster));
}

#[test]
fn picomqs_log_has_no_byte_limit() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.leading("anna", "");
    rewrite(&mut cluster, LARGE_ROWS, LARGE);
    cluster.advance(secs(60));
    assert_eq!(cluster.log_size().snapshots_sent, 0);
}

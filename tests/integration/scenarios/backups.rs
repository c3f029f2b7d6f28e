//! A backup that reports healthy can be restored.

use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, STREAM, secs};

const CHAINS: &str = "aedile/backup/0";

#[test]
fn leader_replaces_a_chain_that_is_damaged_in_place() {
    for damaged in 0..3 {
        let mut cluster = Cluster::new(Base, 3);
        let node = cluster.leading("anna", "");
        for key in ["a", "b", "c"] {
            cluster.put(key, "1");
            cluster.advance(secs(40));
        }
        let file = cluster.keys(CHAINS).remove(damaged);
        cluster.alter(&file, |bytes| *bytes.last_mut().unwrap() ^= 1);
        assert_contains(&cluster.aedile(0, "check"), "the newest backup is damaged");
        cluster.logged(&node, "started a new chain");
        let chains = cluster.backups().chains;
        assert_eq!((chains.len(), &chains[0].problem), (2, &None));
        assert!(cluster.restored().0.kv_get("c").is_some());
    }
}

#[test]
fn backup_now_and_the_leader_extend_the_same_chain() {
    let mut cluster = Cluster::new(Base, 3);
    let chain = cluster.json(0, "backup now")["name"].clone();
    cluster.leading("anna", "");
    for key in ["a", "b"] {
        cluster.put(key, "1");
        assert_eq!(cluster.json(0, "backup now")["name"], chain);
        assert!(cluster.restored().0.kv_get(key).is_some());
        cluster.advance(secs(40));
    }
    assert_eq!(
        cluster.json(0, "backup verify")["chains"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert_eq!(cluster.json(0, "status")["backup"]["failing"], false);
}

#[test]
fn unreadable_archive_is_reported_and_does_not_stop_cleaning() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.aedile(0, "backup now");
    cluster.deny(CHAINS, "AccessDenied");
    cluster.mark([1]);
    cluster.leading("anna", "");
    cluster.drain();
    cluster.prints("check", "backups are failing");
    cluster.allow();
    cluster.until("backups resume", |cluster| {
        cluster.json(0, "status")["backup"]["failing"] == false
    });
    assert_eq!(cluster.backups().chains.len(), 1);
}

#[test]
fn denied_write_fails_the_job_until_a_backup_is_stored() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.leading("anna", "");
    cluster.advance(secs(40));
    let health =
        |cluster: &mut Cluster| cluster.json(0, "plugin show backup")["health"]["state"].take();
    cluster.deny(CHAINS, "AccessDenied");
    cluster.put("a", "1");
    cluster.advance(secs(70));
    assert_eq!(health(&mut cluster), "failing");
    cluster.allow();
    cluster.advance(secs(40));
    assert_eq!(health(&mut cluster), "ok");
    assert!(cluster.restored().0.kv_get("a").is_some());
}

#[test]
fn fork_stops_deletes_and_backups_until_it_is_confirmed() {
    let mut cluster = Cluster::forked();
    cluster.mark([1]);
    let archive = cluster.keys(CHAINS);
    let node = cluster.leading("anna", "");
    cluster.logged(&node, "has forked from the archive");
    cluster.advance(secs(100));
    assert_contains(&cluster.aedile(5, "check"), "has forked from the archive");
    cluster.aedile(5, "backup now");
    assert_eq!(
        (cluster.keys(CHAINS), cluster.stored_below(3)),
        (archive, vec![0, 1, 2])
    );

    cluster.aedile(0, "store confirm");
    cluster.drain();
    cluster.until("a second chain begins", |cluster| {
        cluster.backups().chains.len() == 2
    });
    cluster.aedile(0, "backup verify");
    cluster.aedile(0, "check");
    assert!(cluster.restored().0.kv_get("fork/0").is_some());
}

#[test]
fn check_tells_a_short_fork_from_an_outdated_database() {
    let mut cluster = Cluster::new(Base, 3);
    let picomq = cluster.picomq();
    cluster.crash(picomq);
    cluster.aedile(0, "backup now");
    for key in ["a", "b", "c"] {
        cluster.put(key, "1");
    }
    cluster.aedile(0, "backup now");
    cluster.inject(Fault::FailOver(3));
    // The failover restarts PicoMQ. It is stopped before its first write.
    cluster.advance(secs(0));
    cluster.crash(picomq);
    assert_contains(&cluster.aedile(5, "check"), "the database is outdated: ");

    cluster.put("fork", "1");
    assert_contains(&cluster.aedile(5, "check"), "has forked from the archive");

    cluster.deny(CHAINS, "InvalidObjectState");
    assert_contains(&cluster.aedile(5, "backup now"), "outdated or has forked");
}

#[test]
fn node_that_does_not_take_over_a_fork_still_reports_it() {
    let mut cluster = Cluster::forked();
    (0..3).for_each(|id| cluster.alter(&aedile_storage::object_key(id), |bytes| bytes.push(0)));
    let node = cluster.node("anna", "--take-over");
    cluster.logged(&node, "has forked from the archive");
    cluster.until("the status shows it", |cluster| {
        cluster.json(0, "status")["backup"]["failing"] == true
    });
}

#[test]
fn restore_skips_an_unreadable_backup_only_with_consent() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.aedile(0, "backup now");
    assert!(!cluster.restored().1.needs_accept_loss);
    cluster.deny(CHAINS, "InvalidObjectState");
    assert!(cluster.restored().1.needs_accept_loss);
}

#[test]
fn verification_takes_three_requests_for_each_backup() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.leading("anna", "");
    let mut reads = Vec::new();
    for n in 0..9 {
        cluster.put("key", &n.to_string());
        cluster.advance(secs(30));
        reads.push(cluster.archive_reads());
    }
    let in_three_minutes = reads[8] - reads[2];
    assert!((15..=21).contains(&in_three_minutes), "{reads:?}");
}

#[test]
fn old_chains_are_pruned_unless_they_are_another_history() {
    let mut cluster = Cluster::forked();
    // While the first chain is unusable, nothing shows that the database has forked.
    let snapshot = cluster.keys(CHAINS).remove(0);
    cluster.alter(&snapshot, |bytes| bytes.reverse());
    cluster.aedile(0, "backup now");
    cluster.alter(&snapshot, |bytes| bytes.reverse());
    let picomq = cluster.picomq();
    cluster.crash(picomq);
    cluster.advance(secs(7200));

    cluster.write("aedile.toml", "plugins.backup.config.keep = '1h'");
    let pass = "run --until-idle --config DIR/aedile.toml";
    assert_contains(&cluster.aedile(0, pass), "old backups were not deleted");
    assert_contains(&cluster.aedile(0, "check"), "two histories");
    assert!(cluster.object(&snapshot).is_some());
    cluster.aedile(0, "store confirm");
    cluster.aedile(0, pass);
    assert_eq!(cluster.object(&snapshot), None);
    cluster.aedile(0, "backup verify");
}

#[test]
fn chain_from_the_future_is_not_continued() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.inject(Fault::ClockJump(secs(5)));
    let future = cluster.json(0, "backup now")["name"].clone();
    cluster.advance(secs(10));
    assert_ne!(cluster.json(0, "backup now")["name"], future);
}

#[test]
fn own_plugin_named_backup_is_reported() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.install(&Module::noter("backup", "1.0.0", "key", "value"), "");
    cluster.leading("anna", "--plugin-dir DIR/plugins");
    cluster.prints("check", "has replaced the built-in one");
    assert_eq!(cluster.json(0, "status")["backup"]["failing"], true);
}

#[test]
fn every_node_knows_how_far_the_backups_lag() {
    let mut cluster = Cluster::new(Base, 3);
    let picomq = cluster.picomq();
    cluster.crash(picomq);
    cluster.node("anna", "--no-lease");
    let mut after = |seconds| {
        cluster.advance(secs(seconds));
        let backup = cluster.json(0, "status")["backup"].take();
        let findings = cluster.json(0, "check")["items"].take();
        let mut findings = findings.as_array().unwrap().iter();
        let finding = findings
            .find(|finding| finding["what"] == "backup")
            .unwrap();
        let shown = json!([backup["stale"], finding["state"]]);
        if shown[0] == true {
            cluster.aedile(0, "backup now");
        } else {
            cluster.put("key", &seconds.to_string());
        }
        shown
    };
    // There is none; it has everything; it lacks a recent change; it lacks an old one.
    assert_eq!(after(400), json!([true, "warn"]));
    assert_eq!(after(1000), json!([false, "ok"]));
    assert_eq!(after(100), json!([false, "ok"]));
    assert_eq!(after(300), json!([true, "warn"]));
}

#[test]
fn disabled_backups_are_shown_as_off() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.leading("anna", "");
    cluster.aedile(0, "plugin disable backup --wait");
    cluster.advance(secs(400));
    let backup = cluster.json(0, "status")["backup"].take();
    let shown = json!([backup["off"], backup["stale"], backup["failing"]]);
    assert_eq!(shown, json!([true, false, false]));
}

#[test]
fn plugin_file_that_replaces_the_backups_is_reported_without_a_node() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.install(&Module::noter("backup", "1.0.0", "key", "value"), "");
    let findings = cluster.json(0, "check --plugin-dir DIR/plugins")["items"].take();
    let mut findings = findings.as_array().unwrap().iter();
    assert!(findings.any(|finding| finding["what"] == "plugins" && finding["state"] == "warn"));
}

#[test]
fn unreadable_chain_is_replaced_once() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.aedile(0, "backup now");
    cluster.deny("aedile/backup/0000000001-", "InvalidObjectState");
    cluster.put("key", "1");
    cluster.leading("anna", "");
    cluster.advance(secs(100));
    assert_eq!(cluster.backups().chains.len(), 2);
    assert!(cluster.restored().0.kv_get("key").is_some());
    assert_eq!(cluster.json(0, "status")["backup"]["failing"], false);
}

#[test]
fn hold_is_archived_within_seconds_and_anything_at_a_clean_stop() {
    let mut cluster = Cluster::new(Base, 3);
    let node = cluster.leading("anna", "");
    cluster.advance(secs(2));
    cluster.aedile(0, "hold add stream:0");
    cluster.advance(secs(3));
    assert_eq!(aedile_control::hold::holds(&cluster.restored().0).len(), 1);
    cluster.put("key", "1");
    cluster.terminate(&node);
    assert!(cluster.restored().0.kv_get("key").is_some());
}

#[test]
fn fork_stays_reported_when_its_rows_are_gone() {
    for command in ["run --until-idle", "backup now"] {
        let mut cluster = Cluster::new(Base, 3);
        let picomq = cluster.picomq();
        cluster.crash(picomq);
        cluster.put("key", "archived");
        cluster.aedile(0, "backup now");
        cluster.inject(Fault::FailOver(1));
        cluster.put("key", "forked");
        cluster.aedile(5, command);
        cluster.put("later", "1");
        // A snapshot replaces the rows.
        cluster.verify_dialect();
        cluster.aedile(5, "check");
        cluster.aedile(5, "backup now");
        cluster.aedile(0, "store confirm");
        cluster.aedile(0, "backup now");
        cluster.aedile(0, "check");
    }
}

#[test]
fn fork_stays_reported_when_the_archive_is_damaged_or_gone() {
    let faults: [fn(&mut Cluster, &str); 2] = [
        |cluster, file| cluster.alter(file, Vec::clear),
        |cluster, file| cluster.lose(file),
    ];
    for fault in faults {
        let mut cluster = Cluster::forked();
        cluster.mark([1]);
        cluster.aedile(5, "backup now");
        for file in cluster.keys(CHAINS) {
            fault(&mut cluster, &file);
        }
        for command in ["check", "restore", "backup now", "run --until-idle"] {
            cluster.aedile(5, command);
        }
        cluster.leading("anna", "");
        cluster.advance(secs(100));
        assert_eq!(cluster.stored_below(3), [0, 1, 2]);

        cluster.aedile(0, "store confirm");
        cluster.drain();
        cluster.aedile(0, "backup now");
        cluster.aedile(0, "check");
    }
}

fn lose_last_row(cluster: &mut Cluster) {
    cluster.inject(Fault::FailOver(1));
    // The failover restarts PicoMQ. It is stopped before its first write.
    cluster.advance(secs(0));
    let picomq = cluster.picomq();
    cluster.crash(picomq);
}

/// A database that lacks only an archived hold on the marked object 1.
fn outdated() -> Cluster {
    let mut cluster = Cluster::new(Base, 3);
    let picomq = cluster.picomq();
    cluster.crash(picomq);
    cluster.mark([1]);
    cluster.aedile(0, "backup now");
    cluster.aedile(5, "hold add object:1");
    cluster.aedile(0, "backup now");
    lose_last_row(&mut cluster);
    cluster
}

#[test]
fn outdated_database_stays_refused_when_the_archive_is_gone() {
    for (command, kept) in [
        ("run --until-idle", 0),
        ("backup now", 0),
        ("backup now", 1),
    ] {
        let mut cluster = outdated();
        let rows = cluster.rows();
        cluster.aedile(5, command);
        for file in &cluster.keys(CHAINS)[kept..] {
            cluster.lose(file);
        }
        for command in ["check", "backup now", "run --until-idle"] {
            cluster.aedile(5, command);
        }
        cluster.leading("anna", "");
        cluster.advance(secs(80));
        assert_eq!(cluster.stored_below(3), [0, 1, 2]);
        assert_eq!(cluster.rows(), rows, "it has become a fork");
        assert_eq!(cluster.json(0, "status")["backup"]["failing"], true);

        cluster.aedile(0, "store confirm");
        cluster.drain();
        cluster.aedile(0, "backup now");
        cluster.aedile(0, "check");
    }
}

#[test]
fn restore_needs_consent_for_the_rows_of_a_vanished_backup() {
    for kept in [0, 1] {
        let mut cluster = outdated();
        cluster.aedile(5, "backup now");
        for file in &cluster.keys(CHAINS)[kept..] {
            cluster.lose(file);
        }
        let preview = cluster.json(0, "restore");
        assert_eq!(preview["diagnosis"], "outdated");
        assert_eq!(preview["needs_accept_loss"], true);
        cluster.aedile(5, "restore --yes");
    }
}

#[test]
fn superseded_chain_is_not_continued_although_its_newest_files_are_missing() {
    let mut cluster = outdated();
    cluster.aedile(5, "backup now");
    let files = cluster.keys(CHAINS);
    cluster.lose(&files[1]);
    cluster.aedile(0, "store confirm");
    cluster.aedile(0, "backup now");
    let chains = cluster.json(0, "backup list")["chains"].take();
    assert_eq!(chains[0]["files"], 1);
    assert_eq!(chains[1]["files"], 1);
    cluster.aedile(0, "check");
}

#[test]
fn outdated_database_that_outgrows_the_archive_unobserved_is_a_fork() {
    let mut cluster = outdated();
    cluster.aedile(5, "backup now");
    (0..5).for_each(|n| cluster.put("key", &n.to_string()));
    // A snapshot replaces the rows.
    cluster.verify_dialect();
    for command in ["check", "restore", "run --until-idle"] {
        cluster.aedile(5, command);
    }
    assert_eq!(cluster.stored_below(3), [0, 1, 2]);
}

#[test]
fn database_that_gets_its_rows_back_needs_no_decision() {
    let mut cluster = Cluster::new(Base, 3);
    let picomq = cluster.picomq();
    cluster.crash(picomq);
    cluster.trim(STREAM, 1);
    let all = cluster.rows();
    cluster.aedile(0, "backup now");
    lose_last_row(&mut cluster);
    cluster.aedile(5, "backup now");
    cluster.trim(STREAM, 1);
    assert_eq!(cluster.rows(), all);
    cluster.aedile(0, "backup now");
    cluster.put("key", "2");
    cluster.verify_dialect();
    cluster.aedile(0, "check");
}

#[test]
fn refusal_stands_if_the_archive_cannot_be_listed() {
    for mut cluster in [outdated(), Cluster::forked()] {
        cluster.mark([2]);
        cluster.aedile(5, "backup now");
        cluster.deny_listing("aedile/backup/");
        cluster.aedile(5, "run --until-idle");
        assert_eq!(cluster.stored_below(3), [0, 1, 2]);
        cluster.aedile(0, "store confirm");
        cluster.leading("anna", "");
        cluster.drain();
    }
}

#[test]
fn follower_stops_reporting_a_fork_once_it_is_confirmed() {
    let mut cluster = Cluster::forked();
    cluster.node("anna", "--no-lease");
    cluster.advance(secs(20));
    assert_eq!(cluster.json(0, "status")["backup"]["failing"], true);
    cluster.aedile(0, "store confirm");
    cluster.advance(secs(5));
    assert_eq!(cluster.json(0, "status")["backup"]["failing"], false);
}

#[test]
fn restarts_do_not_hide_that_there_is_no_backup() {
    let mut cluster = Cluster::new(Base, 3);
    for is_stale in [false, true] {
        let node = cluster.node("anna", "--no-lease");
        cluster.advance(secs(200));
        assert_eq!(cluster.json(0, "status")["backup"]["stale"], is_stale);
        cluster.terminate(&node);
    }
}

#[test]
fn former_leader_keeps_reporting_the_age_of_the_backups() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.leading("anna", "");
    cluster.advance(secs(20));
    cluster.aedile(0, "lease freeze");
    cluster.advance(secs(20));
    assert!(cluster.json(0, "status")["backup"]["age_ms"].is_u64());
}

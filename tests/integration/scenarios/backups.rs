//! A backup that reports healthy can be restored.

use aedile_state::Dialect::Base;
use aedile_tests_support::picomq::assert_says;

use crate::cluster::{Cluster, secs};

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
        assert_says(&cluster.aedile(0, "check"), "the newest backup is damaged");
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
    cluster.until("backups resume", |it| {
        it.json(0, "status")["backup"]["failing"] == false
    });
    assert_eq!(cluster.backups().chains.len(), 1);
}

#[test]
fn fork_stops_deletes_and_backups_until_it_is_confirmed() {
    let mut cluster = Cluster::forked();
    cluster.mark([1]);
    let archive = cluster.keys(CHAINS);
    let node = cluster.leading("anna", "");
    cluster.logged(&node, "has forked from the archive");
    cluster.advance(secs(100));
    assert_says(&cluster.aedile(5, "check"), "has forked from the archive");
    cluster.aedile(5, "backup now");
    assert_eq!(
        (cluster.keys(CHAINS), cluster.stored_below(3)),
        (archive, vec![0, 1, 2])
    );

    cluster.aedile(0, "store confirm");
    cluster.drain();
    cluster.until("a second chain begins", |it| it.backups().chains.len() == 2);
    cluster.aedile(0, "backup verify");
    cluster.aedile(0, "check");
    assert!(cluster.restored().0.kv_get("fork/0").is_some());
}

#[test]
fn node_that_does_not_take_over_a_fork_still_reports_it() {
    let mut cluster = Cluster::forked();
    (0..3).for_each(|id| cluster.alter(&aedile_storage::object_key(id), |bytes| bytes.push(0)));
    let node = cluster.node("anna", "--take-over");
    cluster.logged(&node, "has forked from the archive");
    cluster.until("the status shows it", |it| {
        it.json(0, "status")["backup"]["failing"] == true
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

//! A prune deletes only the modules that nothing needs.

use aedile_state::Dialect::Base;
use aedile_storage::MODULE_PREFIX;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;
use serde_json::Value;

use crate::cluster::{Cluster, secs};

const PRUNE: &str = "plugin prune job --keep-last 1 --modules";

fn job(version: u32) -> Module {
    Module::noter("job", &format!("{version}.0.0"), "ran", "1")
}

fn deploy_line(cluster: &Cluster, version: u32) -> String {
    format!(
        "plugin deploy {} --grant commands.put-kv",
        cluster.module(&job(version))
    )
}

fn stored(cluster: &Cluster) -> Vec<u32> {
    let is_stored = |version: &u32| {
        let key = format!("{MODULE_PREFIX}{}", job(*version).digest());
        cluster.object(&key).is_some()
    };
    (1..=5).filter(is_stored).collect()
}

/// Deploys five versions. A prune keeps the last two, because the last has had no tick.
fn deploy_all(cluster: &mut Cluster) {
    for version in 1..=5 {
        let line = deploy_line(cluster, version);
        cluster.aedile(0, &line);
    }
}

fn prune(cluster: &mut Cluster, flags: &str) -> Value {
    cluster.json(0, &format!("{PRUNE} {flags}"))["modules"].take()
}

fn aged(mut cluster: Cluster) -> Cluster {
    deploy_all(&mut cluster);
    cluster.advance(secs(3601));
    cluster
}

#[test]
fn modules_go_on_request_once_no_revision_names_them() {
    let mut cluster = Cluster::new(Base, 4);
    deploy_all(&mut cluster);
    assert_eq!(prune(&mut cluster, "--dry-run")["recent"], 3);
    cluster.advance(secs(3601));
    assert_eq!(prune(&mut cluster, "--dry-run")["deleted"], 3);
    cluster.aedile(0, "plugin prune job --keep-last 3");
    assert_eq!(stored(&cluster), [1, 2, 3, 4, 5]);
    let pruned = prune(&mut cluster, "");
    assert_eq!([&pruned["deleted"], &pruned["in_use"]], [3, 2]);
    assert_eq!(stored(&cluster), [4, 5]);
    assert_eq!(prune(&mut cluster, "")["deleted"], 0);
    assert_eq!(cluster.state().kv_scan("aedile/module-", None).count(), 0);
}

#[test]
fn a_backup_keeps_the_modules_that_it_names_or_will_name() {
    for is_archived in [true, false] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.aedile(0, "backup now");
        let mut cluster = aged(cluster);
        cluster.aedile(0, "plugin prune job --keep-last 1");
        if is_archived {
            cluster.aedile(0, "backup now");
        }
        assert_eq!(prune(&mut cluster, "")["in_backups"], 3);
        let file = cluster.keys("aedile/backup/0").remove(0);
        cluster.alter(&file, |bytes| *bytes.last_mut().unwrap() ^= 1);
        cluster.aedile(5, PRUNE);
        assert_eq!(stored(&cluster), [1, 2, 3, 4, 5]);
    }
}

#[test]
fn a_forked_database_prunes_nothing() {
    let mut cluster = aged(Cluster::forked());
    cluster.aedile(5, PRUNE);
    assert_eq!(stored(&cluster), [1, 2, 3, 4, 5]);
    assert_eq!(
        cluster.json(0, "plugin history job")["revisions"][4]["revision"],
        1
    );
}

#[test]
fn a_concurrent_deploy_keeps_its_module() {
    let mut lost_races = 0;
    for step in 0..16 {
        let mut cluster = aged(Cluster::new(Base, 4));
        let operator = cluster.operator();
        cluster.set_latency(operator, Server::Bucket, secs(1) / 4);
        let deleted = cluster.deploy_during_prune(&job(1), secs(1) * step / 2);
        assert!(stored(&cluster).contains(&1), "after {step} half seconds");
        lost_races += u32::from(deleted == 3);
    }
    assert!((1..16).contains(&lost_races), "{lost_races}");
}

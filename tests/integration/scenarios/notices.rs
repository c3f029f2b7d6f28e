//! A change to a standalone database says when it needs a backup, and never depends on the store.

use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;

use crate::cluster::{Cluster, Process, plan, secs};

fn standalone() -> (Cluster, Process) {
    let mut cluster = Cluster::stopped(plan(Base));
    let node = cluster.leading("anna", "--standalone");
    let module = cluster.module(&Module::noter("job", "1.0.0", "key", "value"));
    cluster.aedile(
        0,
        &format!("plugin deploy {module} --grant commands.put-kv --wait"),
    );
    cluster.advance(secs(10));
    (cluster, node)
}

fn asks_for_backup(cluster: &mut Cluster, line: &str) -> bool {
    cluster.aedile(0, line).contains("aedile backup now")
}

#[test]
fn every_change_without_a_node_asks_for_a_backup_and_takes_none() {
    let (mut cluster, node) = standalone();
    cluster.terminate(&node);
    let archive = cluster.keys("aedile/backup/");
    for line in [
        "plugin set job --every 1h",
        "plugin keys set job a 1",
        "plugin keys delete job a",
        "plugin run job",
        "clock accept",
        "plugin disable job --json",
    ] {
        assert!(asks_for_backup(&mut cluster, line), "{line}");
    }
    for line in ["plugin disable job", "plugin set job --every 2h --dry-run"] {
        assert!(!asks_for_backup(&mut cluster, line), "{line}");
    }
    assert_eq!(cluster.keys("aedile/backup/"), archive);
}

#[test]
fn a_running_node_covers_a_change_only_while_it_takes_backups() {
    for obstacle in [
        "plugin disable backup",
        "plugin set backup --on-demand",
        "lease freeze --why test",
    ] {
        let (mut cluster, _) = standalone();
        assert!(!asks_for_backup(
            &mut cluster,
            "plugin set backup --every 2m"
        ));
        assert!(!asks_for_backup(&mut cluster, "plugin disable job"));
        cluster.aedile(0, obstacle);
        assert!(
            asks_for_backup(&mut cluster, "plugin enable job"),
            "{obstacle}"
        );
    }
}

#[test]
fn nothing_is_asked_beside_picomq() {
    let mut cluster = Cluster::new(Base, 1);
    assert!(!asks_for_backup(&mut cluster, "plugin disable parts"));
}

#[test]
fn an_unreachable_store_delays_a_command_by_less_than_a_second() {
    let (mut cluster, _) = standalone();
    let durations = |cluster: &mut Cluster, change| {
        ["status", "plugin list", "plugin show job", change].map(|line| {
            let began = cluster.now().0;
            assert!(cluster.json(0, line)["refusal"].is_null());
            cluster.now().0 - began
        })
    };
    let usual = durations(&mut cluster, "plugin disable job");
    let operator = cluster.operator();
    cluster.inject(Fault::Cut(operator, Server::Bucket, secs(60)));
    let delayed = durations(&mut cluster, "plugin enable job");
    for (usual, delayed) in usual.into_iter().zip(delayed) {
        assert!(delayed < usual + 1000, "{usual} ms became {delayed} ms");
    }
}

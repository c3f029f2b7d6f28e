//! Aedile alongside PicoMQ's own lease and cleaner.

use aedile_state::Dialect::{Base, Kafka, Retention};
use aedile_tests_sim::plan::Plan;
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::{Cluster, STREAM, ids, plan, secs};

pub(crate) fn picomq_leads(cluster: &Cluster) -> bool {
    cluster
        .meta_lease()
        .is_some_and(|holder| holder.starts_with("node-1-"))
}

#[test]
fn both_cleaners_run_and_aedile_drains_what_picomq_is_stuck_on() {
    let mut cluster = Cluster::new(Retention, 400);
    cluster.verify_dialect();
    let holder = cluster.meta_lease();
    // PicoMQ's cleaner has deleted these objects, but failed before it could clean a mark.
    cluster.mark(20..200);
    ids(20..100).into_iter().for_each(|id| cluster.remove(id));

    cluster.aedile(0, "plugin enable scrub");
    cluster.aedile(0, "plugin set scrub --every 1s");
    let node = cluster.leading("anna", "");
    cluster.drain();
    for id in 200..400 {
        cluster.mark([id]);
        cluster.advance(secs(1) / 20);
        if id % 4 == 0 {
            let marks = ids(cluster.marks());
            cluster.clean(&marks);
        }
    }
    cluster.drain();
    cluster.terminate(&node);
    assert_eq!(cluster.stored_below(400), Vec::from_iter(0..20));
    assert!(picomq_leads(&cluster) && cluster.meta_lease() == holder);
    let log = cluster.log(node.machine);
    assert!(
        !log.contains("ERROR") && !log.contains("nothing is deleted"),
        "{log}"
    );
    assert_contains(&cluster.aedile(0, "run --until-idle"), "no work remains");
}

#[test]
fn meta_lease_is_released_when_a_later_dialect_appears() {
    let mut cluster = Cluster::stopped(plan(Retention));
    let node = cluster.leading("anna", "--take-over --min-age 1s --ttl 5m");
    cluster.start_picomq();
    cluster.logged(&node, "ignoring --take-over");
    cluster.until("PicoMQ leads", |cluster| picomq_leads(cluster));
    cluster.commit(2);
    cluster.mark([1]);
    cluster.drain();
    assert!(picomq_leads(&cluster));
    for command in ["check", "run", "run --until-idle"] {
        assert_contains(
            &cluster.aedile(2, &format!("{command} --take-over")),
            "failover",
        );
    }
}

#[test]
fn freeze_stops_only_aedile_including_its_named_leases() {
    let mut cluster = Cluster::new(Retention, 2);
    let holder = cluster.meta_lease();
    cluster.mark([1]);
    assert_contains(&cluster.aedile(0, "lease freeze"), "only Aedile is stopped");
    cluster.expect_lease("scrub", "checks");
    cluster.aedile(0, "plugin enable scrub");
    cluster.aedile(0, "plugin set scrub --lease checks");
    cluster.node("anna", "");
    cluster.advance(secs(30));
    let status = &cluster.json(0, "status")["nodes"][0]["status"];
    for lease in [status, &status["named_leases"][0]] {
        assert_contains(&lease["detail"].to_string(), "frozen");
    }
    assert_eq!(cluster.stored_below(2), [0, 1]);
    cluster.aedile(0, "lease unfreeze");
    cluster.drain();
    assert!(picomq_leads(&cluster) && cluster.meta_lease() == holder);
}

#[test]
fn a_restart_under_a_hold_keeps_the_lease_from_picomq() {
    for dialect in [Base, Kafka] {
        let mut cluster = Cluster::with(
            Plan {
                stock: true,
                ..plan(dialect)
            },
            2,
        );
        assert_contains(&cluster.aedile(5, "hold add 1"), "--take-over");
        let node = cluster.leading("anna", "--take-over");
        assert!(cluster.json(0, "hold add 1")["warning"].is_null());
        cluster.terminate(&node);
        let log = cluster.log(node.machine);
        assert_eq!(log.contains("TTLs"), dialect == Kafka);
        let warns = |line: &str| line.contains("WARN") && line.contains("verifying the store");
        assert!(!log.lines().any(warns), "{log}");
        cluster.advance(secs(30));
        assert!(!picomq_leads(&cluster), "the lease is reserved");
        assert_eq!(cluster.json(0, "lease freeze")["stops_picomq"], true);
        cluster.aedile(0, "lease unfreeze");
        cluster.advance(secs(30));
        assert!(!picomq_leads(&cluster), "it is still reserved");

        let node = cluster.leading("ben", "--take-over");
        cluster.aedile(0, "hold rm 1");
        cluster.terminate(&node);
        cluster.advance(secs(5));
        assert!(picomq_leads(&cluster), "without a hold it is released");
    }
}

#[test]
fn holds_that_picomq_ignores_are_reported() {
    let mut cluster = Cluster::new(Retention, 4);
    cluster.verify_dialect();
    for (code, command) in [(5, "hold add 3"), (5, "hold add stream:0"), (0, "check")] {
        assert_contains(&cluster.aedile(code, command), "cannot be stopped");
    }
    cluster.mark([3]);
    cluster.clean(&ids([3]));
    let node = cluster.node("anna", "");
    cluster.logged(&node, "held=object 3");
    assert!(!cluster.log(node.machine).contains("held=stream 0"));
    cluster.trim(STREAM, 1);
    cluster.clean(&ids([0]));
    cluster.logged(&node, "held=stream 0");
}

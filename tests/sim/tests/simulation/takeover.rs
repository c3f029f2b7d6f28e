//! Changes of the leader.

use std::time::Duration;

use aedile_control::Role;
use aedile_tests_sim::plan::{Fault, Plan};
use aedile_tests_sim::script::Sim;
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;

use crate::{DIALECTS, cluster, key, secs, sole_cleaner};

fn epoch(sim: &Sim, node: usize) -> u64 {
    sim.status(node).expect("a running node").epoch
}

#[test]
fn successor_of_a_killed_leader_cleans_within_the_ttl() {
    for dialect in DIALECTS {
        let plan = Plan::quiet(dialect);
        let mut sim = Sim::start(plan.clone());
        sim.inject(Fault::Cut(plan.nodes, Server::Bucket, secs(600)));
        let (stream, ids) = sim.commit(4);
        let killed = sim.leader();
        let before = epoch(&sim, killed);
        sim.crash(killed);
        sim.destroy(stream, &ids[..2]);
        assert!(sim.drain() <= plan.ttl + secs(1), "{dialect}");
        assert_eq!(sim.stored(&ids), ids[2..]);
        let successor = sim.leader();
        assert!(epoch(&sim, successor) > before);
    }
}

#[test]
fn paused_leader_never_acts_again() {
    // Pauses at each stage from the delete request to the clean.
    for delay in (0..30).step_by(2) {
        let mut sim = Sim::start(sole_cleaner());
        let (stream, ids) = sim.commit(6);
        sim.destroy(stream, &ids[..3]);
        let paused = sim.leader();
        let before = epoch(&sim, paused);
        let sent = (0..5000).any(|_| {
            sim.advance(Duration::from_millis(1));
            sim.delete_requests() > 0
        });
        assert!(sent, "the leader sent no delete");
        sim.advance(Duration::from_millis(delay));
        let cleaned = sim.state().counts().marks == 0;
        let recorded = sim.runs().len();
        sim.inject(Fault::Freeze(paused, secs(20)));

        sim.advance(secs(19));
        let successor = sim.leader();
        assert!(epoch(&sim, successor) > before);
        assert_eq!(sim.state().counts().marks, 0);
        let effects = (sim.rows().len(), sim.delete_requests());
        sim.advance(secs(10));
        assert_eq!((sim.rows().len(), sim.delete_requests()), effects);
        assert_eq!(sim.status(paused).expect("a node").role, Role::Follower);
        assert_eq!(
            (sim.leader(), sim.stored(&ids)),
            (successor, ids[3..].to_vec())
        );
        let late = sim.runs().split_off(recorded).into_iter();
        for run in late.filter(|run| run.epoch == before && !run.plugin.starts_with("lease:")) {
            // A tick whose work was committed before the pause may still report it.
            let finished = cleaned && run.outcome == "done";
            assert!(
                finished || run.outcome == "lease-lost",
                "{delay} ms: {run:?}"
            );
        }
    }
}

#[test]
fn named_leases_of_a_killed_node_are_spread() {
    const LEASES: usize = 12;
    let held = |sim: &Sim, node| {
        let status = sim.status(node).expect("a running node");
        let leases = status.named_leases.iter();
        leases.filter(|lease| lease.role == Role::Holder).count()
    };
    let mut sim = cluster();
    (1..3).for_each(|node| sim.crash(node));
    for name in (0..LEASES).map(|number| format!("p{number}")) {
        sim.deploy(&Module::noter(&name, "0.1.0", "key", "1"), |record| {
            record.spec.lease = Some(name.clone());
            record.spec.schedule.interval_ms = Some(3_600_000);
        });
        sim.wait_for_key(&key(&name, "key"));
    }
    assert_eq!(held(&sim, 0), LEASES);
    (1..3).for_each(|node| sim.boot(node));
    sim.advance(secs(10));
    sim.crash(0);
    sim.advance(secs(12));
    assert_eq!((held(&sim, 1), held(&sim, 2)), (LEASES / 2, LEASES / 2));
}

#[test]
fn leader_with_a_stopped_log_steps_down_without_spinning() {
    let mut sim = Sim::start(sole_cleaner());
    let leader = sim.leader();
    sim.commit(1);
    sim.advance(Duration::from_millis(600));
    sim.inject(Fault::FailOver(5));
    sim.advance(secs(5));
    let status = sim.status(leader).expect("a node");
    assert!(
        status.role != Role::Holder && status.log.is_some(),
        "{status:?}"
    );
}

#[test]
fn cleaner_waits_for_a_live_sender() {
    let mut sim = cluster();
    let (stream, ids) = sim.commit(2);
    sim.inject(Fault::Cut(3, Server::Bucket, secs(600)));
    sim.wait_until("only one PicoMQ node is live", |sim| {
        sim.state().live_nodes().count() == 1
    });
    sim.destroy(stream, &ids[..1]);
    sim.stop(3);
    sim.advance(secs(30));
    let state = sim.state();
    assert_eq!((state.live_nodes().count(), state.counts().marks), (0, 1));
    sim.boot(3);
    sim.drain();
    assert_eq!(sim.stored(&ids), ids[1..]);
}

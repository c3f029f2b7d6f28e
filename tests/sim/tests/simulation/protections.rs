//! Holds and the undelete window.

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_state::{Dialect, StreamId};
use aedile_tests_sim::plan::{Fault, Plan};
use aedile_tests_sim::script::{OPERATOR, Sim};
use aedile_tests_sim::world::Server;

use crate::{secs, sole_cleaner};

fn hold_for_a_minute(sim: &mut Sim, stream: StreamId) {
    let until = Some(sim.now().0 + 60_000);
    let add = async move |log: aedile_log::Log, clock| {
        hold::add(&log, &clock, Target::Stream(stream), (OPERATOR, ""), until).await
    };
    sim.operate(add).expect("a hold");
}

#[test]
fn stream_hold_covers_the_parts_of_a_composite_that_picomq_has_deleted() {
    let mut sim = Sim::start(sole_cleaner());
    let (held, parts) = sim.commit(2);
    let composite = sim.link(held, &parts);
    // Any delete makes the leader read the links of live composites.
    let (other, ids) = sim.commit(2);
    sim.destroy(other, &ids[..1]);
    sim.drain();
    hold_for_a_minute(&mut sim, held);
    sim.advance(secs(1));
    sim.destroy(held, &[composite]);
    sim.remove(composite);
    sim.advance(secs(50));
    assert_eq!(sim.stored(&parts), parts);
    sim.drain();
}

#[test]
fn hold_survives_handovers_and_ends_on_time() {
    let mut sim = Sim::start(sole_cleaner());
    let (held, kept) = sim.commit(2);
    let (other, deleted) = sim.commit(3);
    hold_for_a_minute(&mut sim, held);
    sim.destroy(held, &kept);
    sim.destroy(other, &deleted[..2]);
    for _ in 0..2 {
        let leader = sim.leader();
        sim.stop(leader);
        sim.advance(secs(29));
        assert_eq!(
            (sim.stored(&kept), sim.stored(&deleted).len()),
            (kept.clone(), 1)
        );
    }
    assert!(sim.drain() < secs(5));
    assert!(sim.stored(&kept).is_empty() && !hold::any(&sim.state()));
}

#[test]
#[ignore = "slow without optimisation"]
fn hold_ends_although_a_query_has_timed_out_during_the_term() {
    // The leader reads the time every 10 s. Some of these partitions swallow that query.
    for seed in 0..12 {
        let mut sim = Sim::start(Plan {
            seed,
            ttl: secs(3),
            ..sole_cleaner()
        });
        let (stream, _) = sim.commit(1);
        hold_for_a_minute(&mut sim, stream);
        let leader = sim.leader();
        sim.advance(secs(8 + seed % 3));
        // The lease has a connection of its own, so the term continues.
        sim.inject(Fault::Cut(leader, Server::Database, secs(4)));
        sim.advance(secs(65));
        assert_eq!(sim.leader(), leader, "seed {seed}");
        assert!(!hold::any(&sim.state()), "seed {seed}");
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn holders_of_several_leases_release_an_expired_hold_once() {
    for seed in 0..6 {
        let mut sim = Sim::start(Plan {
            seed,
            jobs: true,
            named_leases: true,
            ..sole_cleaner()
        });
        let (stream, _) = sim.commit(1);
        hold_for_a_minute(&mut sim, stream);
        let key = hold::holds(&sim.state()).remove(0).key;
        let placed = sim.rows().len();
        sim.advance(secs(75));
        let rows = sim.rows().split_off(placed);
        let releases = rows
            .iter()
            .filter(|row| row.windows(key.len()).any(|bytes| bytes == key.as_bytes()));
        assert_eq!(releases.count(), 1, "seed {seed}");
    }
}

#[test]
fn age_of_a_mark_survives_a_handover() {
    let window = secs(60);
    let mut sim = Sim::start(Plan {
        min_age: window,
        ..sole_cleaner()
    });
    let (stream, ids) = sim.commit(3);
    sim.destroy(stream, &ids[..1]);
    sim.advance(secs(40));
    let leader = sim.leader();
    sim.stop(leader);
    let age = secs(40) + sim.drain();
    assert!((window..window + secs(5)).contains(&age), "{age:?}");
    sim.destroy(stream, &ids[1..2]);
    assert!(sim.drain() >= window);
}

#[test]
fn mark_is_as_young_as_any_candidate_dialect_has_it() {
    let plan = Plan {
        min_age: secs(5),
        ..Plan::quiet(Dialect::Proposer)
    };
    let mut sim = Sim::start(plan.clone());
    sim.inject(Fault::Cut(plan.nodes, Server::Bucket, secs(600)));
    // In `retention`, which still fits the log, this trim would mark the first object.
    let (trimmed, late) = sim.commit(2);
    sim.trim(trimmed, 1);
    let (stream, ids) = sim.commit(3);
    sim.destroy(stream, &ids[..1]);
    sim.advance(secs(7));
    sim.delete(trimmed);
    sim.advance(secs(4));
    let leader = sim.leader();
    assert!(sim.is_ambiguous(leader));
    assert_eq!(sim.stored(&late), late);
    sim.drain();
    assert!(sim.stored(&late).is_empty());
}

#[test]
fn undelete_window_survives_the_detection_of_the_dialect() {
    let plan = Plan {
        min_age: secs(5),
        ..Plan::quiet(Dialect::Proposer)
    };
    let mut sim = Sim::start(plan.clone());
    sim.inject(Fault::Cut(plan.nodes, Server::Bucket, secs(600)));
    // In `retention`, which still fits the log, this trim would use up five sequence numbers.
    let (trimmed, _) = sim.commit(6);
    sim.trim(trimmed, 5);
    let (stream, ids) = sim.commit(3);
    sim.destroy(stream, &ids[..1]);
    let leader = sim.leader();
    assert!(sim.is_ambiguous(leader));
    sim.wait_until("a snapshot settles the dialect", |sim| {
        !sim.is_ambiguous(leader)
    });
    sim.destroy(stream, &ids[1..2]);
    assert!(sim.drain() >= plan.min_age);
    assert_eq!(sim.stored(&ids), ids[2..]);
}

#[test]
fn object_hold_survives_every_node_until_it_is_released() {
    let mut sim = Sim::start(sole_cleaner());
    let (stream, ids) = sim.commit(6);
    let target = Target::Object(ids[2]);
    let add = async move |log: aedile_log::Log, clock| {
        hold::add(&log, &clock, target, (OPERATOR, "OPS-7"), None).await
    };
    sim.operate(add).expect("a hold");
    sim.destroy(stream, &ids[..5]);
    for _ in 0..3 {
        sim.advance(secs(30));
        let leader = sim.leader();
        assert_eq!(sim.stored(&ids), [ids[2], ids[5]]);
        let backlog = sim.status(leader).expect("a node").backlog;
        assert_eq!(
            (backlog.held, backlog.parked, backlog.backed_off),
            (1, 0, 0)
        );
        sim.boot(leader);
    }
    assert!(sim.runs().iter().all(|run| !run.summary.contains("left")));

    let holds = hold::holds(&sim.state());
    let release = async move |log: aedile_log::Log, _| hold::remove(&log, &holds).await;
    sim.operate(release).expect("a release");
    sim.drain();
    assert_eq!(sim.stored(&ids), ids[5..]);
}

//! Backups, restore and undelete on every dialect.

use std::time::Duration;

use aedile_ops::recovery::{Base, Undelete, UndeleteOutcome};
use aedile_state::{Command, Dialect, NodeId, ObjectId, Registry, StreamId, StreamState};
use aedile_tests_sim::plan::{Fault, Plan};
use aedile_tests_sim::script::Sim;
use aedile_tests_support::records::payload;

use crate::{DIALECTS, cluster, secs};

const NODES: usize = 3;
const UNLIMITED: Duration = Duration::from_secs(120);

fn stop_aedile(sim: &mut Sim) {
    (0..NODES).for_each(|node| sim.crash(node));
}

/// Kills everything, and checks that a restore serves every committed record and reuses no id.
fn assert_restorable(sim: &mut Sim, context: &str) -> Base {
    stop_aedile(sim);
    sim.crash(NODES);
    sim.advance(secs(1));
    let (lost, (restored, report)) = (sim.state(), sim.restored());
    println!("{context}: {report:?}");
    let mut records = 0;
    for stream in lost
        .streams_after(None)
        .filter(|row| row.start_offset < row.end_offset)
    {
        let batches = sim.read(&restored, stream.id, stream.start_offset);
        assert!(
            batches
                .last()
                .is_some_and(|last| last.offsets.end >= stream.end_offset),
            "{context}"
        );
        for batch in &batches {
            assert_eq!(
                batch.payload,
                payload(stream.id.0, batch.offsets.start),
                "{context}"
            );
        }
        records += stream.end_offset - stream.start_offset;
    }
    assert!(records > 0, "{context}: the workload wrote nothing");
    assert!(
        restored.next_object_id() >= lost.next_object_id(),
        "{context}"
    );
    assert!(
        restored.next_stream_id() >= lost.next_stream_id(),
        "{context}"
    );
    report.base
}

#[test]
#[ignore = "slow without optimisation"]
fn restore_rolls_an_old_backup_forward() {
    for (seed, dialect) in (0..24).zip(DIALECTS.iter().cycle()) {
        let mut sim = Sim::start(Plan {
            seed,
            ..Plan::quiet(*dialect)
        });
        sim.work(secs(40));
        stop_aedile(&mut sim);
        sim.work(secs(seed * 2));
        let base = assert_restorable(&mut sim, &format!("seed {seed}, {dialect}"));
        assert!(matches!(base, Base::Archive { .. }), "{base:?}");
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn backups_survive_failovers_and_outages() {
    for (seed, dialect) in (100..104).zip(DIALECTS.iter().cycle()) {
        let mut sim = Sim::start(Plan {
            seed,
            ..Plan::quiet(*dialect)
        });
        for _ in 0..2 {
            sim.work(secs(25));
            let leader = sim.leader();
            sim.inject(Fault::Freeze(leader, secs(20)));
            sim.work(secs(25));
            sim.inject(Fault::Down(secs(35)));
            sim.work(secs(40));
        }
        sim.advance(secs(60));
        assert!(
            sim.backups()
                .chains
                .iter()
                .all(|chain| chain.problem.is_none()),
            "seed {seed}"
        );
        // Nothing that matters is more than a minute behind.
        let (lost, (restored, _)) = (sim.state(), sim.restored());
        for stream in lost.streams_after(None) {
            let name = |state| Registry::of(state).name(stream.id).map(str::to_owned);
            assert_eq!(name(&restored), name(&lost), "seed {seed}");
            assert_eq!(
                restored.stream(stream.id).map(|row| row.start_offset),
                Some(stream.start_offset)
            );
        }
        assert_restorable(&mut sim, &format!("seed {seed}, {dialect}"));
    }
}

#[test]
fn idle_cluster_adds_nothing_to_the_archive() {
    let mut sim = cluster();
    sim.stall_picomq();
    sim.commit(3);
    sim.advance(secs(100));
    let before = sim.backups().bytes;
    sim.advance(secs(600));
    assert!(before > 0);
    assert_eq!(sim.backups().bytes, before);
}

/// A cluster with an undelete window, whose `/logs/1` had the offsets 2 to 6 and is deleted.
fn after_a_deletion(dialect: Dialect) -> (Sim, Vec<ObjectId>) {
    let mut sim = Sim::start(Plan {
        min_age: secs(300),
        ..Plan::quiet(dialect)
    });
    sim.stall_picomq();
    sim.commit(1);
    let (stream, ids) = sim.commit(6);
    sim.name(stream);
    sim.trim(stream, 2);
    sim.delete_named(stream);
    (sim, ids)
}

fn request() -> Undelete {
    let mut request = Undelete::new("/logs/1");
    request.write = true;
    request
}

/// Checks that `name` leads to a closed stream with the deleted stream's batches at these offsets.
fn assert_undeleted(sim: &Sim, name: &str, offsets: std::ops::Range<u64>) {
    let state = sim.state();
    let registry = Registry::of(&state);
    let is_named = |id| {
        registry
            .name(id)
            .is_some_and(|found| found.replace('.', "/") == name)
    };
    let stream = state
        .streams_after(None)
        .find(|row| is_named(row.id))
        .expect("a stream of that name");
    assert_eq!(
        (stream.start_offset..stream.end_offset, stream.state),
        (offsets.clone(), StreamState::Closed)
    );
    let batches = sim.read(&state, stream.id, offsets.start).into_iter();
    assert_eq!(
        batches.map(|batch| batch.payload).collect::<Vec<_>>(),
        offsets.map(|at| payload(1, at)).collect::<Vec<_>>()
    );
}

#[test]
#[ignore = "slow without optimisation"]
fn undeleted_stream_outlives_its_original_objects() {
    for dialect in DIALECTS {
        let (mut sim, ids) = after_a_deletion(dialect);
        let next = sim.state().next_stream_id();
        let preview = sim
            .undelete(&Undelete::new("logs/1"), UNLIMITED)
            .unwrap()
            .unwrap();
        assert_eq!(
            (preview.deleted.recoverable, sim.state().next_stream_id()),
            (4, next),
            "{dialect}"
        );
        for expected in [UndeleteOutcome::Restored, UndeleteOutcome::Unchanged] {
            assert_eq!(
                sim.undelete(&request(), UNLIMITED)
                    .unwrap()
                    .unwrap()
                    .outcome,
                expected
            );
        }
        sim.advance(secs(400));
        assert_eq!(sim.stored(&ids), [], "{dialect}");
        assert_undeleted(&sim, "/logs/1", 2..6);
    }
}

#[test]
#[ignore = "slow without optimisation"]
fn undelete_can_be_killed_at_any_point() {
    for dialect in [Dialect::Kafka, Dialect::Retention] {
        let mut interrupted = 0;
        for limit in (1..).step_by(4).map(Duration::from_millis) {
            let (mut sim, _) = after_a_deletion(dialect);
            if sim.undelete(&request(), limit).is_some() {
                break;
            }
            sim.advance(secs(1));
            interrupted += u32::from(sim.state().next_stream_id() > StreamId(2));
            sim.undelete(&request(), UNLIMITED).unwrap().unwrap();
            assert_undeleted(&sim, "/logs/1", 2..6);
            let state = sim.state();
            assert_eq!(state.counts().live_objects(), 2, "{limit:?}");
            assert_eq!(aedile_control::hold::holds(&state), [], "{limit:?}");
        }
        assert!(interrupted > 2, "{interrupted}");
    }
}

#[test]
fn undelete_refuses_a_loss_until_it_is_accepted() {
    let (mut sim, ids) = after_a_deletion(Dialect::Retention);
    sim.remove(ids[2]);
    let mut request = request();
    let refusal = sim.undelete(&request, UNLIMITED).unwrap().unwrap_err();
    assert!(refusal.contains("3 of its 4 records"), "{refusal}");
    request.accept_loss = true;
    sim.undelete(&request, UNLIMITED).unwrap().unwrap();
    assert_undeleted(&sim, "/logs/1", 3..6);
}

#[test]
fn undelete_fills_gaps_and_keeps_the_old_end() {
    for dialect in DIALECTS {
        let (mut sim, ids) = after_a_deletion(dialect);
        sim.remove(ids[3]);
        sim.remove(ids[5]);
        let mut request = request();
        request.accept_loss = true;
        let report = sim.undelete(&request, UNLIMITED).unwrap().unwrap();
        let batches = sim.read(&sim.state(), StreamId(report.streams[0]), 2);
        let is_original = batches
            .iter()
            .map(|batch| batch.payload == payload(1, batch.offsets.start));
        assert_eq!(
            Vec::from_iter(is_original),
            [true, false, true, false],
            "{dialect}"
        );
    }
}

#[test]
fn undeleted_stream_returns_to_its_node() {
    let (mut sim, _) = after_a_deletion(Dialect::Kafka);
    let owner = sim.state().stream(StreamId(0)).unwrap().node;
    let node = NodeId(owner.0 - 1);
    sim.propose(vec![Command::RegisterNode {
        node,
        node_epoch: 1,
        http_address: String::new(),
        slots: 1,
    }]);
    let report = sim.undelete(&request(), UNLIMITED).unwrap().unwrap();
    assert_eq!(
        sim.state()
            .stream(StreamId(report.streams[0]))
            .unwrap()
            .node,
        owner
    );
    assert!(report.warnings.concat().contains("Restart any node"));
}

#[test]
fn undelete_never_replaces_a_name() {
    for dialect in DIALECTS {
        let (mut sim, _) = after_a_deletion(dialect);
        let (other, _) = sim.commit(1);
        sim.name(other);
        let mut request = request();
        for (name, expected) in [
            ("logs/2", "is in use"),
            ("/a b", "not a valid name"),
            ("/_sys/x", "not a valid name"),
        ] {
            request.new_name = Some(name.to_owned());
            let refusal = sim.undelete(&request, UNLIMITED).unwrap().unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        }
        request.new_name = Some("logs/copy".to_owned());
        sim.undelete(&request, UNLIMITED).unwrap().unwrap();
        assert_undeleted(&sim, "/logs/copy", 2..6);
    }
}

//! The parts of composites that a trim or a delete destroys.

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_ops::recovery::Undelete;
use aedile_state::{Dialect, ObjectId, StreamId};
use aedile_storage::object_key;
use aedile_tests_sim::plan::{Plan, TRASH};
use aedile_tests_sim::script::{OPERATOR, Sim};

use crate::{DIALECTS, secs};

/// A cluster whose dialect is verified, with a composite that the leader has had time to read.
fn with_composite(plan: Plan) -> (Sim, StreamId, ObjectId, Vec<ObjectId>) {
    let mut sim = Sim::start(plan);
    sim.commit(3);
    let (stream, parts) = sim.commit(4);
    let composite = sim.link(stream, &parts);
    sim.verify_dialect();
    sim.advance(secs(10));
    (sim, stream, composite, parts)
}

fn reclaim(sim: &mut Sim, parts: &[ObjectId]) -> std::time::Duration {
    sim.wait_until("the parts are deleted", |sim| sim.stored(parts).is_empty())
}

#[test]
fn parts_of_a_deleted_stream_go_after_the_trash_whoever_cleans_the_composite() {
    for dialect in DIALECTS {
        for picomq_cleans in [false, true] {
            let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(dialect));
            sim.delete(stream);
            if picomq_cleans {
                sim.remove(composite);
            }
            let took = reclaim(&mut sim, &parts);
            assert!((TRASH..secs(60)).contains(&took), "{dialect}: {took:?}");
        }
    }
}

#[test]
fn parts_go_only_once_their_whole_composite_is_trimmed() {
    let (mut sim, stream, _, parts) = with_composite(Plan::quiet(Dialect::Retention));
    sim.trim(stream, 3);
    sim.advance(secs(90));
    assert_eq!(sim.stored(&parts), parts);
    sim.trim(stream, 4);
    assert!(reclaim(&mut sim, &parts) < secs(60));
}

#[test]
fn a_part_with_readable_offsets_stays_although_its_composite_is_destroyed() {
    let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Kafka));
    sim.trim(stream, 2);
    sim.destroy_without_parts(stream, composite);
    reclaim(&mut sim, &parts[..2]);
    sim.advance(secs(90));
    assert_eq!(sim.stored(&parts), parts[2..]);
}

#[test]
fn parts_that_a_compaction_links_again_stay() {
    let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Kafka));
    sim.trim(stream, 2);
    let merged = sim.relink(stream, composite, &parts);
    sim.advance(secs(90));
    assert_eq!(sim.stored(&parts), parts);
    assert_eq!(sim.stored(&[composite, merged]), [merged]);
}

#[test]
fn holds_and_the_undelete_window_delay_parts() {
    for protection in 0..4 {
        let min_age = secs(if protection == 0 { 120 } else { 0 });
        let (mut sim, stream, composite, parts) = with_composite(Plan {
            min_age,
            ..Plan::quiet(Dialect::Retention)
        });
        let targets = [
            None,
            Some(Target::Stream(stream)),
            Some(Target::Object(composite)),
            Some(Target::Object(parts[0])),
        ];
        if let Some(target) = targets[protection] {
            let until = Some(sim.now().0 + 120_000);
            let add = async move |log: aedile_log::Log, clock| {
                hold::add(&log, &clock, target, (OPERATOR, ""), until).await
            };
            sim.operate(add).expect("a hold");
        }
        sim.trim(stream, 4);
        sim.advance(secs(110));
        assert_eq!(
            sim.stored(&parts[..1]),
            parts[..1],
            "protection {protection}"
        );
        reclaim(&mut sim, &parts);
    }
}

#[test]
fn parts_wait_for_the_dialect_to_be_verified() {
    let mut sim = Sim::start(Plan::quiet(Dialect::Retention));
    // PicoMQ's own next snapshot would verify it.
    sim.stall_picomq();
    sim.commit(3);
    let (stream, parts) = sim.commit(2);
    sim.link(stream, &parts);
    sim.advance(secs(10));
    sim.delete(stream);
    sim.advance(secs(90));
    assert_eq!(sim.stored(&parts), parts);
    sim.verify_dialect();
    assert!(reclaim(&mut sim, &parts) < secs(60));
}

/// Replaces every node with a new process.
fn restart(sim: &mut Sim) {
    for node in 0..sim.picomq() {
        sim.crash(node);
        sim.boot(node);
    }
}

#[test]
fn parts_that_leak_while_no_node_leads_are_reclaimed_and_leave_the_record() {
    let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Retention));
    assert_eq!(sim.recorded_composites(), [composite].into());
    restart(&mut sim);
    sim.trim(stream, 4);
    sim.clean(&[composite]);
    assert!(reclaim(&mut sim, &parts) < secs(60));
    sim.advance(secs(10));
    assert_eq!(sim.recorded_composites(), [].into());
}

#[test]
fn a_restart_does_not_restart_the_undelete_window() {
    let (mut sim, stream, composite, parts) = with_composite(Plan {
        min_age: secs(120),
        ..Plan::quiet(Dialect::Retention)
    });
    sim.trim(stream, 4);
    sim.clean(&[composite]);
    sim.advance(secs(80));
    restart(&mut sim);
    assert!((secs(40)..secs(60)).contains(&reclaim(&mut sim, &parts)));
}

#[test]
fn a_hold_on_a_merged_composite_covers_its_parts_with_or_without_the_record() {
    for is_damaged in [false, true] {
        let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Retention));
        let add = async move |log: aedile_log::Log, clock| {
            hold::add(
                &log,
                &clock,
                Target::Object(composite),
                (OPERATOR, ""),
                None,
            )
            .await
        };
        sim.operate(add).expect("a hold");
        let merged = sim.relink(stream, composite, &parts);
        sim.clean(&[composite]);
        sim.advance(secs(10));
        if is_damaged {
            sim.alter(&sim.record_files()[0], |bytes| bytes[20] ^= 1);
        }
        restart(&mut sim);
        sim.advance(secs(30));
        sim.trim(stream, 4);
        sim.clean(&[merged]);
        sim.advance(secs(90));
        assert_eq!(sim.stored(&parts), parts);
    }
}

#[test]
fn a_damaged_record_is_rebuilt_from_the_live_composites() {
    let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Retention));
    let damaged = sim.record_files().remove(0);
    sim.alter(&damaged, |bytes| bytes[20] ^= 1);
    restart(&mut sim);
    sim.wait_until("it is replaced", |sim| {
        !sim.record_files().contains(&damaged)
    });
    assert_eq!(sim.stored(&parts), parts);
    restart(&mut sim);
    sim.trim(stream, 4);
    sim.clean(&[composite]);
    reclaim(&mut sim, &parts);
    sim.advance(secs(5));
    assert!(leader_notes(&mut sim).contains("was rebuilt"));
}

#[test]
fn a_leader_notices_damage_and_rewrites_the_record_from_memory() {
    let (mut sim, stream, composite, _) = with_composite(Plan {
        min_age: secs(600),
        ..Plan::quiet(Dialect::Retention)
    });
    sim.delete(stream);
    sim.clean(&[composite]);
    sim.advance(secs(10));
    sim.alter(&sim.record_files()[0], Vec::clear);
    assert_eq!(sim.recorded_composites(), [].into());
    sim.wait_until("it is rewritten", |sim| {
        sim.recorded_composites().contains(&composite)
    });
}

#[test]
#[ignore = "slow without optimisation"]
fn the_record_is_compacted() {
    let (mut sim, stream, mut composite, parts) = with_composite(Plan::quiet(Dialect::Retention));
    let first = sim.record_files().remove(0);
    for _ in 0..210 {
        composite = sim.relink(stream, composite, &parts);
        sim.advance(secs(6));
        assert!(sim.record_files().len() <= 10);
    }
    assert_eq!(sim.object(&first), None);
    restart(&mut sim);
    sim.trim(stream, 4);
    sim.clean(&[composite]);
    reclaim(&mut sim, &parts);
}

#[test]
fn a_role_that_cannot_write_the_record_still_reclaims_parts() {
    let mut sim = Sim::start(Plan::quiet(Dialect::Retention));
    sim.deny("aedile/backup/", "AccessDenied");
    sim.commit(3);
    let (stream, parts) = sim.commit(4);
    sim.link(stream, &parts);
    sim.verify_dialect();
    sim.advance(secs(10));
    sim.trim(stream, 4);
    assert!(reclaim(&mut sim, &parts) < secs(60));
    assert!(sim.record_files().is_empty());
    assert!(leader_notes(&mut sim).contains("cannot be updated"));
    sim.allow();
    sim.advance(secs(90));
    assert_eq!(leader_notes(&mut sim), "");
}

#[test]
fn undelete_finds_the_parts_in_the_trash_after_a_restart() {
    for dialect in DIALECTS {
        let (mut sim, stream, composite, _) = with_composite(Plan::quiet(dialect));
        sim.stall_picomq();
        sim.name(stream);
        sim.delete_named(stream);
        sim.clean(&[composite]);
        restart(&mut sim);
        sim.advance(secs(20));
        let mut request = Undelete::new(&format!("stream:{}", stream.0));
        request.write = true;
        let report = sim.undelete(&request, secs(10)).expect("it ends");
        let report = report.expect("it succeeds");
        assert_eq!(report.deleted.recoverable, 4, "{dialect}");
        let copy = StreamId(report.streams[0]);
        assert_eq!(sim.read(&sim.state(), copy, 0).len(), 4, "{dialect}");
    }
}

#[test]
fn undelete_finds_parts_that_the_record_has_lost() {
    let (mut sim, stream, composite, _) = with_composite(Plan::quiet(Dialect::Retention));
    sim.stall_picomq();
    sim.name(stream);
    sim.delete_named(stream);
    sim.clean(&[composite]);
    sim.alter(&sim.record_files()[0], Vec::clear);
    restart(&mut sim);
    sim.advance(secs(90));
    let request = Undelete::new(&format!("stream:{}", stream.0));
    let report = sim.undelete(&request, secs(10)).expect("it ends");
    assert_eq!(report.expect("it succeeds").deleted.recoverable, 4);
}

#[test]
fn undelete_finds_parts_that_are_recorded_without_their_stream() {
    let (mut sim, _, other, _) = with_composite(Plan::quiet(Dialect::Retention));
    sim.stall_picomq();
    let (stream, parts) = sim.commit(4);
    sim.name(stream);
    // The leader learns of the first composite from its mark, and can never read the second.
    let composite = sim.link(stream, &parts);
    let merged = sim.relink(stream, composite, &parts);
    sim.deny(object_key(merged.0).leak(), "AccessDenied");
    sim.advance(secs(10));
    assert_eq!(sim.recorded_composites(), [other, composite].into());
    sim.delete_named(stream);
    sim.clean(&[merged]);
    sim.allow();
    let request = Undelete::new(&format!("stream:{}", stream.0));
    let report = sim.undelete(&request, secs(10)).expect("it ends");
    assert_eq!(report.expect("it succeeds").deleted.recoverable, 4);
}

#[test]
fn a_denied_read_is_not_taken_for_damage() {
    let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Retention));
    sim.deny(
        "aedile/backup/composites/00000000000000000000-",
        "AccessDenied",
    );
    restart(&mut sim);
    sim.trim(stream, 4);
    sim.clean(&[composite]);
    sim.advance(secs(30));
    sim.allow();
    reclaim(&mut sim, &parts);
}

#[test]
fn ten_files_hold_every_change_to_the_record_across_restarts() {
    let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(Dialect::Retention));
    let mut live = vec![(stream, composite, parts)];
    for round in 1..=24 {
        let (stream, parts) = sim.commit(2);
        live.push((stream, sim.link(stream, &parts), parts));
        if round % 4 == 0 {
            let (stream, composite, parts) = live.remove(0);
            sim.trim(stream, parts.len() as u64);
            sim.clean(&[composite]);
            restart(&mut sim);
            reclaim(&mut sim, &parts);
        }
        sim.advance(secs(15));
        let expected = live.iter().map(|(_, composite, _)| *composite).collect();
        assert_eq!(sim.recorded_composites(), expected, "round {round}");
        assert!(sim.record_files().len() <= 10, "round {round}");
    }
}

fn leader_notes(sim: &mut Sim) -> String {
    let leader = sim.leader();
    sim.status(leader).expect("it runs").store_notes.join("\n")
}

#[test]
fn trash_of_an_unknown_stream_is_not_reported_as_blocked_until_it_expires() {
    let mut sim = Sim::start(Plan::quiet(Dialect::Retention));
    sim.stall_picomq();
    sim.commit(3);
    let (stream, parts) = sim.commit(2);
    sim.advance(secs(10));
    let composite = sim.link(stream, &parts);
    sim.delete(stream);
    sim.wait_until("it is recorded", |sim| {
        sim.recorded_composites().contains(&composite)
    });
    sim.advance(TRASH / 2);
    assert_eq!(leader_notes(&mut sim), "");
    sim.advance(TRASH);
    assert!(leader_notes(&mut sim).contains("leaked parts cannot be deleted"));
    assert_eq!(sim.stored(&parts), parts);
}

//! The parts of composites that a trim or a delete destroys.

use aedile_runtime::hold::{self, Target};
use aedile_state::{Dialect, ObjectId, StreamId};
use aedile_tests_sim::plan::Plan;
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
fn parts_of_a_deleted_stream_go_within_a_minute_whoever_cleans_the_composite() {
    for dialect in DIALECTS {
        for picomq_cleans in [false, true] {
            let (mut sim, stream, composite, parts) = with_composite(Plan::quiet(dialect));
            sim.delete(stream);
            if picomq_cleans {
                sim.remove(composite);
            }
            assert!(reclaim(&mut sim, &parts) < secs(60), "{dialect}");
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

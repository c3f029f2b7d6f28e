//! Reservations and the destroyed queue.

use super::*;
use crate::{MarkSize, Operation};

fn mark(world: &mut World, stream: StreamId, marks: &[(u64, Operation)]) -> Outcome {
    let (sources, operations) = marks
        .iter()
        .map(|&(id, operation)| (ObjectId(id), operation))
        .unzip();
    world.compact(
        1,
        CompactRequest {
            sources,
            operations,
            ..no_compaction(stream)
        },
    )
}

fn clean(world: &mut World, ids: &[u64]) -> Changes {
    let objects = ids.iter().copied().map(ObjectId).collect();
    let applied = world.ok(Command::CleanDestroyedObjects { objects });
    assert_eq!(applied.value, Value::Unit);
    applied.changes
}

#[test]
fn a_mark_keeps_its_place_and_takes_the_new_operation() {
    use Operation::{DeepDelete, Delete, KeepData};
    let mut world = World::new();
    let stream = world.opened();
    mark(&mut world, stream, &[(5, Delete), (3, KeepData)]).unwrap();
    mark(&mut world, stream, &[(5, DeepDelete), (4, Delete)]).unwrap();
    assert_eq!(
        world.queue(),
        [(5, "DeepDelete"), (3, "KeepData"), (4, "Delete")]
    );
    assert_eq!(clean(&mut world, &[5]), Changes::All);
    mark(&mut world, stream, &[(5, Delete)]).unwrap();
    assert_eq!(
        world.queue(),
        [(3, "KeepData"), (4, "Delete"), (5, "Delete")]
    );
    assert_eq!(world.state.mark(ObjectId(5)), Some((3, Delete)));
    assert_eq!(world.state.mark(ObjectId(6)), None);
    assert_eq!(world.state.next_mark_seq(), 4);
}

#[test]
fn clean_reports_which_objects_were_queued() {
    let mut world = World::new();
    let stream = world.opened();
    mark(
        &mut world,
        stream,
        &[(1, Operation::Delete), (2, Operation::Delete)],
    )
    .unwrap();
    assert_eq!(clean(&mut world, &[]), Changes::None);
    assert_eq!(clean(&mut world, &[8, 9]), Changes::None);
    assert_eq!(
        clean(&mut world, &[8, 1, 1]),
        Changes::Items([false, true, false].into())
    );
    assert_eq!(clean(&mut world, &[2]), Changes::All);
    assert_eq!(clean(&mut world, &[2]), Changes::None);
}

/// automq#3477: one missing id failed a whole batch, which was then retried for months.
#[test]
fn automq_3477_an_id_that_is_unknown_or_done_spoils_nothing_for_the_others() {
    let mut world = World::new();
    let stream = world.opened();
    let object = 3;
    world.object(object, stream, 10);
    let marks = |ids: &[u64]| -> Vec<_> { ids.iter().map(|&id| (id, Operation::Delete)).collect() };
    // Live, unknown, marked before: each is marked, and only once.
    mark(&mut world, stream, &marks(&[7])).unwrap();
    mark(&mut world, stream, &marks(&[object, 900, 7])).unwrap();
    let queue: Vec<u64> = world.queue().into_iter().map(|(id, _)| id).collect();
    assert_eq!(queue, [7, object, 900]);
    // Unknown and already cleaned ids do not prevent the removal of queued ones.
    assert_eq!(clean(&mut world, &[7]), Changes::All);
    assert_eq!(
        clean(&mut world, &[object, 901, 7, 900]),
        Changes::Items([true, false, false, true].into())
    );
    assert_eq!(world.queue(), []);
    // A retry is a successful no-op.
    assert_eq!(clean(&mut world, &[object, 901, 7, 900]), Changes::None);
}

#[test]
fn a_reservation_ends_at_its_deadline_and_leaves_no_trace() {
    let mut world = World::new();
    world.prepare(2, 10, 100).unwrap();
    world.prepare(1, -5, 100).unwrap();
    assert_eq!(code(&world.prepare(0, 10, 100)), 99);
    let lapsed: Vec<(i64, ObjectId)> = world.state.lapsed(100).collect();
    assert_eq!(lapsed, [(100, ObjectId(2))]);
    let expire = |now_ms| Command::ExpirePreparedObjects { now_ms };
    assert_eq!(
        world.ok(expire(99)),
        Applied {
            value: Value::Count(0),
            changes: Changes::None
        }
    );
    assert_eq!(
        world.ok(expire(109)),
        Applied {
            value: Value::Count(1),
            changes: Changes::All
        }
    );
    assert!(world.state.is_reserved(ObjectId(0)) && !world.state.is_reserved(ObjectId(2)));
    assert_eq!(
        world.ok(expire(110)),
        Applied {
            value: Value::Count(2),
            changes: Changes::All
        }
    );
    assert_eq!(
        world.ok(expire(110)),
        Applied {
            value: Value::Count(0),
            changes: Changes::None
        }
    );
    assert_eq!(
        (world.queue(), world.state.lapsed(i64::MAX).count()),
        (vec![], 0)
    );
}

#[test]
fn a_twin_changes_nothing() {
    let mut world = World::new();
    let stream = world.opened();
    world.prepare(3, 0, 0).unwrap();
    mark(&mut world, stream, &[(1, Operation::Delete)]).unwrap();
    for command in [
        Command::ExpirePreparedObjects { now_ms: 0 },
        Command::CleanDestroyedObjects {
            objects: vec![ObjectId(1)],
        },
    ] {
        assert_eq!(world.ok(command.clone()).changes, Changes::All);
        let after = world.state.clone();
        assert_eq!(world.ok(command).changes, Changes::None);
        assert_eq!(world.state, after);
    }
}

/// As in PicoMQ, a sequence number already used in the snapshot is overwritten. Nothing
/// panics, and no query returns the displaced object.
#[test]
fn a_queue_that_went_back_does_not_panic() {
    let mut world = World::new();
    let stream = world.opened();
    mark(
        &mut world,
        stream,
        &[(1, Operation::Delete), (2, Operation::Delete)],
    )
    .unwrap();
    world.state.next_destroyed_seq = 0;
    mark(&mut world, stream, &[(3, Operation::KeepData)]).unwrap();
    assert_eq!(world.queue(), [(3, "KeepData"), (2, "Delete")]);
    assert_eq!(world.state.mark(ObjectId(1)), None);
    world.state.next_destroyed_seq = u64::MAX;
    mark(
        &mut world,
        stream,
        &[(4, Operation::Delete), (5, Operation::Delete)],
    )
    .unwrap();
    clean(&mut world, &[1, 2, 3, 4, 5]);
    assert_eq!(world.queue(), []);
}

fn queued(state: &State) -> (u128, u64) {
    let total = state.marked_bytes();
    (total.bytes, total.unknown)
}

#[test]
fn a_mark_remembers_the_catalog_size_until_it_is_cleaned() {
    use Operation::{Delete, KeepData};
    let mut world = World::new();
    let stream = world.opened();
    for id in 1..=3 {
        world.object(id, stream, 10);
    }
    mark(
        &mut world,
        stream,
        &[(1, Delete), (2, KeepData), (9, Delete)],
    )
    .unwrap();
    assert_eq!(queued(&world.state), (101, 1));
    mark(
        &mut world,
        stream,
        &[(1, KeepData), (2, Delete), (2, Delete)],
    )
    .unwrap();
    assert_eq!(queued(&world.state), (102, 1));
    world.close(stream, 0).unwrap();
    world.delete(stream, 0).unwrap();
    assert_eq!(world.state.mark_size(ObjectId(3)), MarkSize::Stored(103));
    clean(&mut world, &[1, 2, 9]);
    assert_eq!(queued(&world.state), (103, 0));
    assert_eq!(world.state.mark_size(ObjectId(2)), MarkSize::Unknown);
}

#[test]
fn a_snapshot_has_only_the_sizes_that_an_earlier_state_knew() {
    let mut world = World::new();
    let stream = world.opened();
    world.object(1, stream, 10);
    world.object(2, stream, 10);
    mark(&mut world, stream, &[(1, Operation::Delete)]).unwrap();
    let earlier = world.state.clone();
    world.object(3, stream, 10);
    mark(
        &mut world,
        stream,
        &[2, 3].map(|id| (id, Operation::Delete)),
    )
    .unwrap();
    let snapshot = world.state.encode_snapshot();

    let cold = State::decode_snapshot(&snapshot).unwrap();
    assert_eq!(cold, world.state);
    assert_eq!((queued(&world.state), queued(&cold)), ((306, 0), (0, 3)));
    let warm = earlier.restore(&snapshot).unwrap();
    assert_eq!(queued(&warm), (203, 1));
    assert_eq!(warm.encode_snapshot(), snapshot);
}

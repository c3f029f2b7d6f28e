//! The order in which a composite and its parts are deleted, and what keeps them.

use super::*;
use crate::Refusal;

/// A composite over three parts, marked DeepDelete.
fn deep(run: &mut Run) -> (ObjectId, Vec<ObjectId>) {
    let mut made = Vec::new();
    run.write(|world| made = world.objects(3));
    for &id in &made {
        run.bench.put(id, b"data");
    }
    let mut composite = ObjectId(0);
    run.write(|world| composite = world.compose(&made));
    run.bench.put(composite, &composite_bytes(&made));
    run.truth.links.insert(composite, made.clone());
    run.write(|world| world.compact(&[composite], &[Operation::DeepDelete]));
    (composite, made)
}

#[tokio::test]
async fn parts_go_before_their_composite_wherever_it_crashes() {
    for fuel in 0..8 {
        let mut run = Run::new();
        let (composite, parts) = deep(&mut run);
        run.clean(10, fuel).await;
        assert!(
            run.bench.has(composite) || parts.iter().all(|&part| !run.bench.has(part)),
            "after {fuel} deletes: the composite went before a part"
        );
        run.settle().await;
        assert!(!run.bench.has(composite) && parts.iter().all(|&part| !run.bench.has(part)));
        assert_eq!(run.bench.state().counts().marks, 0);
        let sent = lock(&run.bench.sent).clone();
        let at = sent
            .iter()
            .position(|&id| id == composite)
            .expect("it was sent");
        for part in parts {
            assert!(
                sent[..at].contains(&part),
                "{part} was sent after its composite"
            );
        }
    }
}

#[tokio::test]
async fn a_shared_part_waits_for_the_last_that_takes_it() {
    let mut run = Run::new();
    let (first, parts) = deep(&mut run);
    let mut second = ObjectId(0);
    run.write(|world| second = world.reserve(1, -1)[0]);
    run.write(|world| {
        drop(world.apply(Command::ExpirePreparedObjects {
            now_ms: aedile_tests_support::catalog::world::NOW,
        }));
        world.compact(&[second], &[Operation::DeepDelete]);
    });
    run.bench.put(second, &composite_bytes(&parts[1..]));
    // The second composite cannot be deleted yet, so the shared part must stay.
    lock(&run.bench.denied).insert(second);
    let gc = run.bench.gc();
    // The three marks of the parts, and the first composite's.
    run.bench.page(&gc, 4).await.expect("a page");
    assert!(!run.bench.has(first) && !run.bench.has(parts[0]));
    assert!(
        run.bench.has(parts[1]) && run.bench.has(parts[2]),
        "a shared part went early"
    );
    lock(&run.bench.denied).clear();
    run.settle().await;
    assert!(!run.bench.has(second) && parts.iter().all(|&part| !run.bench.has(part)));
    assert_eq!(run.bench.state().counts().marks, 0);
}

#[tokio::test]
async fn a_part_that_cannot_go_keeps_its_composite_and_nothing_else() {
    let mut run = Run::new();
    let (stuck, parts) = deep(&mut run);
    let (other, others) = deep(&mut run);
    lock(&run.bench.denied).insert(parts[1]);
    run.settle().await;
    assert!(run.bench.has(stuck) && run.bench.has(parts[1]));
    assert!(!run.bench.has(other) && others.iter().all(|&part| !run.bench.has(part)));
    let marks: Vec<ObjectId> = run
        .bench
        .state()
        .marks_after(None)
        .map(|mark| mark.1)
        .collect();
    assert_eq!(marks, [stuck]);
    // With the lock gone, another holder finishes it.
    lock(&run.bench.denied).clear();
    run.settle().await;
    assert_eq!(run.bench.state().counts().marks, 0);
    assert!(!run.bench.has(stuck) && parts.iter().all(|&part| !run.bench.has(part)));
}

#[tokio::test]
async fn a_composite_with_a_held_part_stays_whole_and_is_no_failure() {
    let mut run = Run::new();
    let (composite, parts) = deep(&mut run);
    let (other, _) = deep(&mut run);
    let key = format!("{}object/{}/1", hold::PREFIX, parts[1]);
    run.write(|world| {
        let value = Vec::new();
        drop(world.apply(Command::PutKv { key, value }));
    });
    let gc = run.bench.gc();
    while run.bench.pass(&gc, 5).await.expect("a pass") > 0 {}
    assert!(run.bench.has(composite) && parts.iter().all(|&part| run.bench.has(part)));
    assert!(!run.bench.has(other));
    let held: Vec<ObjectId> = gc
        .held(&run.bench.state())
        .into_iter()
        .map(|(id, ..)| id)
        .collect();
    assert_eq!(held, [composite]);
    assert!(gc.deferred.list().is_empty(), "it was set aside");
    run.release();
    run.settle().await;
    assert!(!run.bench.has(composite) && parts.iter().all(|&part| !run.bench.has(part)));
}

#[tokio::test]
async fn only_the_unreadable_composite_is_retained() {
    let mut run = Run::new();
    let (bad, parts) = deep(&mut run);
    run.bench.put(bad, &composite_bytes(&parts)[1..]);
    let (itself, _) = deep(&mut run);
    run.bench.put(itself, &composite_bytes(&[itself]));
    let (good, others) = deep(&mut run);
    run.settle().await;
    let marks: Vec<ObjectId> = run
        .bench
        .state()
        .marks_after(None)
        .map(|mark| mark.1)
        .collect();
    assert_eq!(marks, [bad, itself]);
    assert!(run.bench.has(bad) && parts.iter().all(|&part| run.bench.has(part)));
    assert!(!run.bench.has(good) && others.iter().all(|&part| !run.bench.has(part)));
    // Once repaired, the composite is deleted with its parts.
    run.bench.put(bad, &composite_bytes(&parts));
    run.settle().await;
    assert!(!run.bench.has(bad) && parts.iter().all(|&part| !run.bench.has(part)));
}

#[tokio::test]
async fn a_failed_read_of_a_held_composite_does_not_expose_its_parts() {
    let mut run = Run::new();
    let (composite, parts) = deep(&mut run);
    // A part with its own mark is protected too.
    run.write(|world| world.compact(&parts[..1], &[Operation::Delete]));
    let mut held = ObjectId(0);
    run.write(|world| held = world.marked(1, Operation::Delete)[0]);
    run.bench.put(held, &composite_bytes(&parts));
    let key = format!("{}object/{held}/1", hold::PREFIX);
    let value = Vec::new();
    run.write(|world| drop(world.apply(Command::PutKv { key, value })));

    let gc = run.bench.gc();
    let now = gc.guards.boot();
    gc.links
        .lock()
        .failed(&run.bench.state(), held, "timed out".to_owned(), now);
    assert!(!gc.links.lock().needs_read(held, now));
    assert!(
        gc.links
            .lock()
            .needs_read(held, now + Duration::from_secs(30))
    );

    let results = gc
        .delete("cleaner", &[composite, parts[0]], &CallLimit::default())
        .await
        .expect("results");
    assert!(
        matches!(
            results[..],
            [
                Deletion::Refused(Refusal::Retained(_)),
                Deletion::Refused(Refusal::Retained(_))
            ]
        ),
        "{results:?}"
    );
    assert!(parts.iter().all(|&part| run.bench.has(part)));
}

//! The rate of deletes, and the work that a crash repeats.

use std::time::Duration;

use aedile_tests_sim::script::Sim;

use crate::sole_cleaner;

#[test]
fn icechunk_2408_cleaner_uses_the_quota_and_is_rarely_throttled() {
    const QUOTA: u64 = 3500;
    const OBJECTS: u32 = 30_000;
    let mut sim = Sim::start(sole_cleaner());
    let (stream, ids) = sim.commit(OBJECTS + 1);
    sim.limit_deletes(QUOTA);
    sim.destroy(stream, &ids[1..]);
    sim.wait_until("the first delete", |sim| sim.delete_requests() > 0);
    let took = sim.wait_until("all are deleted", |sim| sim.stored(&ids).len() == 1);

    let used = f64::from(OBJECTS) / (QUOTA as f64 * (1.0 + took.as_secs_f64()));
    let throttled = sim.throttled_requests() as f64 / sim.delete_requests() as f64;
    assert!(
        used > 0.5 && throttled > 0.0 && throttled < 0.15,
        "{used}, {throttled}"
    );
    assert!(ids[1..].iter().all(|id| sim.delete_attempts(*id) == 1));
}

#[test]
fn crash_repeats_only_the_deletes_that_were_not_cleaned() {
    let mut repeated = 0;
    for delay in (0..50).step_by(7) {
        let mut sim = Sim::start(sole_cleaner());
        let (stream, ids) = sim.commit(2101);
        sim.destroy(stream, &ids[1..]);
        let leader = sim.leader();
        let sent = (0..5000).any(|_| {
            sim.advance(Duration::from_millis(1));
            sim.delete_requests() > 0
        });
        assert!(sent, "the leader sent no delete");
        sim.advance(Duration::from_millis(delay));
        sim.crash(leader);
        // Requests in flight still arrive.
        sim.advance(Duration::from_millis(100));
        let state = sim.state();
        let expected = |id| sim.delete_attempts(id) + u32::from(state.mark(id).is_some());
        let expected: Vec<u32> = ids.iter().copied().map(expected).collect();

        sim.drain();
        let attempts: Vec<u32> = ids.iter().map(|id| sim.delete_attempts(*id)).collect();
        assert!(
            attempts == expected && attempts.iter().all(|count| *count <= 2),
            "{delay} ms"
        );
        repeated += attempts.iter().filter(|count| **count == 2).count();
    }
    assert!(repeated > 0, "no crash interrupted a batch");
}

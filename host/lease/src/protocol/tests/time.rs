//! Clock steps and late replies.

use std::time::Duration;

use super::super::{Event, Standing};
use super::world::{INTERVAL, MARGIN, Op, TIMEOUT, TTL, World};
use super::{SECOND, held};

const HOUR_MS: i64 = 3_600_000;

/// Advances time on a network with this one-way latency.
fn slow(world: &mut World, by: Duration, latency: Duration) {
    let end = world.now + by;
    while world.now < end {
        world.advance(latency).expect("advance");
        for keeper in 0..world.keepers.len() {
            world.answer(keeper, 0).expect("answered");
            world.deliver(keeper, 0);
        }
    }
}

#[test]
fn river_219_two_hundred_ms_of_latency_for_an_hour_change_no_leader() {
    let (mut world, epoch) = held(3);
    for _ in 0..60 {
        slow(
            &mut world,
            Duration::from_secs(60),
            Duration::from_millis(100),
        );
        assert_eq!(world.holding(), [(0, epoch)]);
    }
}

#[test]
fn etcd_12291_a_databases_clock_that_steps_forward_costs_one_takeover() {
    for late_ms in [0, 500, 1_500, 2_400] {
        let (mut world, epoch) = held(3);
        world
            .smooth(Duration::from_millis(late_ms))
            .expect("smooth");
        world.stepped_ms = HOUR_MS;
        // The first node to poll takes over, and the old holder only notices at its next
        // renewal. Mutual exclusion is not guaranteed here, so time advances without that
        // check.
        let stepped = world.now;
        let mut overlap = Duration::ZERO;
        while world.now.since(stepped) < 3 * TTL {
            let ignored = world.smooth(Duration::from_millis(10));
            let several = world.holding().len() > 1;
            assert_eq!(ignored.is_err(), several, "{ignored:?}");
            if several {
                overlap = world.now.since(stepped);
            }
        }
        assert!(overlap <= INTERVAL, "{overlap:?}");
        let row = world.row.as_ref().expect("a row");
        assert_eq!(row.epoch, epoch + 1, "one takeover");
        let [(_, now)] = world.holding()[..] else {
            panic!("one holds: {:?}", world.holding());
        };
        assert_eq!(now, epoch + 1, "the old holder is fenced");
    }
}

#[test]
fn etcd_6700_a_databases_clock_that_steps_back_delays_no_takeover() {
    let (mut world, epoch) = held(2);
    world.stepped_ms = -HOUR_MS;
    world.smooth(3 * TTL).expect("smooth");
    assert_eq!(world.holding(), [(0, epoch)], "while it renews, it holds");
    // It steps again and the holder dies before it has renewed once.
    world.stepped_ms = -2 * HOUR_MS;
    world.run(&Op::Pause(0, true)).expect("crashed");
    world.smooth(TTL + INTERVAL + SECOND).expect("smooth");
    assert_eq!(world.holding(), [(1, epoch + 1)]);
}

#[test]
fn river_1213_a_renewals_answer_that_comes_too_late_extends_nothing() {
    for before_the_end in [Duration::ZERO, Duration::from_millis(1), SECOND] {
        let (mut world, epoch) = held(1);
        world.advance(INTERVAL).expect("a renewal goes out");
        world.deliver(0, 0);
        // From here on its timers do not run: only the answer wakes it.
        world.run(&Op::Pause(0, true)).expect("paused");
        let until = world.keepers[0].until().expect("it holds");
        let wait = until.since(world.now) - before_the_end;
        world.advance(wait).expect("late");
        world.answer(0, 0).expect("the answer");
        let promised = world.keepers[0].until();
        assert!(promised.is_none_or(|now| now <= until), "{promised:?}");
        world.advance(before_the_end).expect("the end");
        assert_eq!(world.holding(), []);
        world.run(&Op::Pause(0, false)).expect("resumed");
        world.smooth(TTL).expect("smooth");
        assert_eq!(world.holding(), [(0, epoch + 1)], "a term of its own");
    }
}

#[test]
fn river_1213_an_answer_within_its_time_extends_from_its_sending() {
    let (mut world, epoch) = held(1);
    world.advance(INTERVAL).expect("a renewal goes out");
    let sent = world.now;
    world.deliver(0, 0);
    world
        .advance(TIMEOUT - Duration::from_millis(1))
        .expect("slow");
    world.answer(0, 0).expect("the answer");
    assert_eq!(world.holding(), [(0, epoch)]);
    let until = world.keepers[0].until().expect("it holds");
    assert!(until <= sent + (TTL - MARGIN), "{until:?}");
}

#[test]
fn rust_87906_a_suspend_ends_the_term_before_anything_else_is_done() {
    // During a suspend the boot-time clock advances but no timer fires.
    for event in [
        Event::Timer,
        Event::Announced,
        Event::Disconnected,
        Event::Eligible(Ok(())),
    ] {
        let (mut world, epoch) = held(1);
        world.run(&Op::Pause(0, true)).expect("suspended");
        world.advance(3 * TTL).expect("boot time goes on");
        world.step(0, event.clone()).expect("the first event");
        assert_eq!(world.holding(), [], "{event:?}");
        let shown = world.standing(0);
        assert_ne!(shown, Some(Standing::Holder { epoch }), "{event:?}");
    }
}

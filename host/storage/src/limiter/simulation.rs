//! Simulates a store with a quota, measuring quota utilisation and rejected requests.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use aedile_clock::BootInstant;

use super::AdaptiveLimiter;

/// Maximum requests in flight.
const MOST: usize = 10;
const CHUNK: usize = 1_000;

/// A token bucket that holds one second's quota.
struct Quota {
    keys_per_ms: f64,
    max: f64,
    saved: f64,
    at: u64,
    /// Until this time, nine in ten requests are rejected regardless of the quota.
    failing_until: u64,
    requests: u64,
}

impl Quota {
    fn new(keys_per_second: f64) -> Self {
        Self {
            keys_per_ms: keys_per_second / 1_000.0,
            max: keys_per_second.max(CHUNK as f64),
            saved: keys_per_second.max(CHUNK as f64),
            at: 0,
            failing_until: 0,
            requests: 0,
        }
    }

    fn takes(&mut self, now: u64, keys: usize) -> bool {
        self.requests += 1;
        self.saved = (self.saved + (now - self.at) as f64 * self.keys_per_ms).min(self.max);
        self.at = now;
        if now < self.failing_until && !self.requests.is_multiple_of(10) {
            return false;
        }
        let takes = self.saved >= keys as f64;
        if takes {
            self.saved -= keys as f64;
        }
        takes
    }
}

#[derive(Debug, Default)]
struct Run {
    /// Accepted keys in each second.
    accepted: Vec<usize>,
    refused: usize,
    requests: usize,
    most_in_flight: usize,
}

/// Runs for `seconds` with a response latency of `latency` milliseconds.
fn run(quota: &mut Quota, latency: u64, seconds: u64) -> Run {
    let limiter = AdaptiveLimiter::new(None);
    let at = |ms| BootInstant::from_boot(Duration::from_millis(ms));
    let mut run = Run {
        accepted: vec![0; usize::try_from(seconds).unwrap_or(0) + 1],
        ..Run::default()
    };
    let mut in_flight = BinaryHeap::new();
    for now in 0..seconds * 1_000 {
        while let Some(&Reverse((due, takes, keys, sent))) = in_flight.peek()
            && due <= now
        {
            in_flight.pop();
            if takes {
                limiter.answered(at(sent)..at(now), 0, keys, MOST);
                run.accepted[usize::try_from(now / 1_000).unwrap_or(0)] += keys;
            } else {
                limiter.answered(at(sent)..at(now), keys, 0, MOST);
                run.refused += 1;
            }
        }
        while in_flight.len() < limiter.concurrency(MOST) && limiter.delay(at(now)).is_none() {
            let keys = limiter.chunk(CHUNK);
            limiter.sent(at(now), keys);
            // Add jitter.
            let due = now + latency + (run.requests as u64 * 7) % (latency / 3 + 1);
            in_flight.push(Reverse((due, quota.takes(now, keys), keys, now)));
            run.requests += 1;
            run.most_in_flight = run.most_in_flight.max(in_flight.len());
        }
    }
    run
}

#[test]
fn icechunk_2408_the_quota_is_used_and_few_requests_are_refused() {
    for (keys_per_second, latency) in [
        (3_500.0, 3),
        (3_500.0, 10),
        (3_500.0, 50),
        (3_500.0, 150),
        (3_500.0, 400),
        (1_000.0, 200),
        (20_000.0, 50),
    ] {
        let mut quota = Quota::new(keys_per_second);
        let run = run(&mut quota, latency, 60);
        let used = run.accepted.iter().sum::<usize>() as f64 / (keys_per_second * 61.0);
        let refused = run.refused as f64 / run.requests as f64;
        assert!(
            used >= 0.9 && refused < 0.05,
            "{keys_per_second}/s at {latency} ms: {used:.3} of the quota, {refused:.3} refused"
        );
        println!(
            "{keys_per_second}/s at {latency} ms: {:.1} % of the quota, {:.1} % of {} requests refused, {} in flight at most",
            used * 100.0,
            refused * 100.0,
            run.requests,
            run.most_in_flight
        );
    }
}

#[test]
fn quickwit_5242_it_is_back_soon_after_a_minute_of_refusals() {
    let mut quota = Quota::new(3_500.0);
    quota.failing_until = 60_000;
    let run = run(&mut quota, 50, 120);
    let failing: usize = run.accepted[..60].iter().sum();
    assert!(failing > 0, "it was asked all the same");
    // From second 90, throughput must be at least 90% of the quota.
    let back = run.accepted[90..120].iter().sum::<usize>() as f64 / 30.0;
    assert!(back >= 0.9 * 3_500.0, "{back}");
}

#[test]
fn without_a_quota_the_window_alone_bounds() {
    let mut quota = Quota::new(1e9);
    let run = run(&mut quota, 50, 10);
    assert_eq!((run.refused, run.most_in_flight), (0, MOST));
    let each = run.accepted.iter().sum::<usize>() / 10;
    assert!(each > 50_000, "{each}");
}

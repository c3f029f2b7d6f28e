//! How many requests may be in flight.

use std::time::Duration;

/// The minimum fraction of the configured concurrency.
const MIN_SHARE: f64 = 1.0 / 64.0;
/// The fraction to start with. By default that is three bulk deletes, whose 3000 keys fit in the
/// 3500 that a partition of S3 takes per second.
const INITIAL_SHARE: f64 = 1.0 / 4.0;
/// A round trip this long costs more than the backoff after a throttled request.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(500);

/// A congestion window, as a fraction of the configured concurrency. It doubles every round
/// trip until the store throttles, then halves and grows by one request per round trip.
#[derive(Debug)]
pub(super) struct Window {
    share: f64,
    /// True until the first throttle.
    slow_start: bool,
}

impl Window {
    pub(super) fn new() -> Self {
        Self {
            share: INITIAL_SHARE,
            slow_start: true,
        }
    }

    /// The current concurrency limit, between 1 and `max`.
    pub(super) fn concurrency(&self, max: usize) -> usize {
        // Whole numbers of this size are exact, and the share is at most 1.
        let allowed = (max as f64 * self.share).ceil();
        (allowed as usize).clamp(1, max.max(1))
    }

    /// The fraction of the configured concurrency in use, in (0, 1].
    pub(super) fn share(&self) -> f64 {
        self.share
    }

    /// Shrinks the window after throttling.
    pub(super) fn halve(&mut self) {
        self.slow_start = false;
        self.share = (self.share / 2.0).max(MIN_SHARE);
    }

    /// Grows the window after an unthrottled request. `max` is the configured concurrency.
    pub(super) fn grow(&mut self, max: usize) {
        let max = max.max(1) as f64;
        let round = if self.slow_start {
            1.0
        } else {
            (max * self.share).max(1.0)
        };
        self.share = (self.share + 1.0 / (max * round)).min(1.0);
    }

    /// Counts a slow response twice during the slow start, which saves one of its round trips.
    pub(super) fn credit_wait(&mut self, round_trip: Duration, max: usize) {
        if self.slow_start && round_trip >= LONG_ROUND_TRIP {
            self.grow(max);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round trip of a full window.
    fn round(window: &mut Window, max: usize) {
        for _ in 0..window.concurrency(max) {
            window.grow(max);
        }
    }

    #[test]
    fn slow_responses_hasten_only_the_slow_start() {
        let after_three = |mut window: Window, millis| {
            for _ in 0..3 {
                window.grow(10);
                window.credit_wait(Duration::from_millis(millis), 10);
            }
            window.concurrency(10)
        };
        assert_eq!(after_three(Window::new(), 30), 6);
        assert_eq!(after_three(Window::new(), 900), 9);
        let mut throttled = Window::new();
        throttled.halve();
        assert_eq!(after_three(throttled, 900), 3);
    }

    #[test]
    fn it_starts_slowly_halves_and_grows_back() {
        let mut window = Window::new();
        let mut seen = vec![window.concurrency(32)];
        for _ in 0..2 {
            round(&mut window, 32);
            seen.push(window.concurrency(32));
        }
        assert_eq!(seen, [8, 16, 32], "doubled with each round trip");
        window.halve();
        assert_eq!(window.concurrency(32), 16);
        window.halve();
        assert_eq!(window.concurrency(32), 8);
        let before = window.share() * 32.0;
        round(&mut window, 32);
        let grown = window.share() * 32.0 - before;
        assert!(
            (0.9..=1.0).contains(&grown),
            "one more a round trip: {grown}"
        );
        for _ in 0..2_000 {
            window.grow(32);
        }
        assert_eq!((window.concurrency(32), window.concurrency(4)), (32, 4));
        for _ in 0..20 {
            window.halve();
        }
        assert_eq!((window.concurrency(32), window.concurrency(1)), (1, 1));
    }
}

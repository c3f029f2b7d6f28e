//! Adaptive concurrency and rate limiting for deletes.
//!
//! All calls share two limits. The *window* limits requests in flight, with slow start,
//! halving on throttling, and additive recovery. The *rate* limits keys per second to the
//! lower of the operator's cap and the store's estimated capacity.
//!
//! A window alone cannot respect a quota: one 1000-key request at a time with 50 ms latency
//! is 20,000 keys/s, while S3 allows 3500 per partition and counts each key of a bulk
//! delete (docs.aws.amazon.com, "Best practices design patterns: optimizing Amazon S3
//! performance").

mod rate;
#[cfg(test)]
mod simulation;
mod window;

use std::num::NonZeroU32;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, doubled};
use rate::Rate;
use window::Window;

/// The initial backoff after throttling. It doubles with each consecutive throttle.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Consecutive fully throttled requests after which a call stops sending.
const MAX_THROTTLES: u32 = 4;

/// Throttles within this interval count once, since concurrent requests fail together.
const THROTTLE_DEBOUNCE: Duration = Duration::from_millis(50);

/// The limiter shared by all deletes on one store.
#[derive(Debug)]
pub(crate) struct AdaptiveLimiter {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    window: Window,
    rate: Rate,
    /// Consecutive fully throttled requests.
    throttles: u32,
    last_throttle: Option<BootInstant>,
    backoff_until: Option<BootInstant>,
}

impl AdaptiveLimiter {
    pub(crate) fn new(keys_per_second: Option<NonZeroU32>) -> Self {
        Self {
            state: Mutex::new(State {
                window: Window::new(),
                rate: Rate::new(keys_per_second),
                throttles: 0,
                last_throttle: None,
                backoff_until: None,
            }),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current concurrency limit, between 1 and `max`.
    pub(crate) fn concurrency(&self, max: usize) -> usize {
        self.state().window.concurrency(max)
    }

    /// The fraction of the configured concurrency in use, in (0, 1].
    pub(crate) fn share(&self) -> f64 {
        self.state().window.share()
    }

    /// The effective rate limit, if any.
    pub(crate) fn keys_per_second(&self) -> Option<f64> {
        self.state().rate.now()
    }

    /// The store's estimated capacity in keys per second, if it is the effective limit.
    pub(crate) fn estimate(&self) -> Option<f64> {
        self.state().rate.estimate()
    }

    /// The delay required before the next request.
    pub(crate) fn delay(&self, now: BootInstant) -> Option<Duration> {
        let state = self.state();
        let until = state.backoff_until.max(state.rate.next_at())?;
        Some(until.since(now)).filter(|left| !left.is_zero())
    }

    /// The current maximum number of keys per request.
    pub(crate) fn chunk(&self, max: usize) -> usize {
        self.state().rate.chunk(max)
    }

    /// Records that a request was sent.
    pub(crate) fn sent(&self, now: BootInstant, keys: usize) {
        self.state().rate.sent(now, keys);
    }

    pub(crate) fn gave_up(&self) -> bool {
        self.state().throttles >= MAX_THROTTLES
    }

    /// Starts a call, allowing another attempt even if the previous call gave up.
    pub(crate) fn begin(&self) {
        let mut state = self.state();
        state.throttles = state.throttles.min(MAX_THROTTLES - 1);
    }

    /// Records the response to a request that was in flight `during` this time.
    ///
    /// A request sent before the last throttle says nothing about the limits set since, so
    /// only its accepted keys count, however late it is answered.
    pub(crate) fn answered(
        &self,
        during: Range<BootInstant>,
        throttled: usize,
        accepted: usize,
        max: usize,
    ) {
        let stale = self
            .state()
            .last_throttle
            .is_some_and(|last| during.start <= last);
        match (stale, throttled, accepted) {
            (false, 0, _) => {
                self.succeeded(during.end, accepted, max);
                let round_trip = during.end.since(during.start);
                self.state().window.credit_wait(round_trip, max);
            }
            (false, ..) => self.throttled(during.end, throttled, accepted),
            (true, _, 0) => {}
            (true, ..) => {
                let mut state = self.state();
                state.throttles = 0;
                state.rate.accepted_late(during.end, accepted);
            }
        }
    }

    /// Records a response in which `keys` keys were throttled and `accepted` were not.
    pub(crate) fn throttled(&self, now: BootInstant, keys: usize, accepted: usize) {
        let mut state = self.state();
        if accepted > 0 {
            state.rate.accepted(now, accepted);
        }
        let same_burst = state
            .last_throttle
            .is_some_and(|last| now.since(last) < THROTTLE_DEBOUNCE);
        if same_burst {
            return;
        }
        let again = state.throttles > 0;
        state.last_throttle = Some(now);
        state.window.halve();
        state.rate.throttled(now, keys, again);
        state.throttles = if accepted > 0 { 0 } else { state.throttles + 1 };
        let rest = doubled(
            INITIAL_BACKOFF,
            state.throttles.min(MAX_THROTTLES).saturating_sub(1),
        );
        state.backoff_until = Some(now + rest.min(MAX_BACKOFF));
    }

    /// Records an unthrottled response. `max` is the configured concurrency.
    pub(crate) fn succeeded(&self, now: BootInstant, keys: usize, max: usize) {
        let mut state = self.state();
        state.throttles = 0;
        state.window.grow(max);
        state.rate.accepted(now, keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(ms))
    }

    #[test]
    fn what_was_sent_together_is_throttled_once() {
        let limiter = AdaptiveLimiter::new(None);
        for _ in 0..8 {
            limiter.succeeded(at(0), 1, 8);
        }
        assert_eq!(limiter.concurrency(8), 8);
        limiter.throttled(at(1_000), 10, 1);
        assert_eq!(limiter.concurrency(8), 4);
        limiter.throttled(at(1_049), 10, 1);
        assert_eq!(limiter.concurrency(8), 4);
        limiter.throttled(at(1_050), 10, 1);
        assert_eq!((limiter.concurrency(8), limiter.concurrency(1)), (2, 1));
        assert_eq!(limiter.share(), 0.25);
    }

    #[test]
    fn the_order_of_overlapping_responses_does_not_change_the_limits() {
        for early in 1..=3 {
            let limiter = AdaptiveLimiter::new(None);
            // Of ten requests sent together, three are accepted.
            for response in 0..10 {
                let rejected = (early..early + 7).contains(&response);
                let (throttled, accepted) = if rejected { (1000, 0) } else { (0, 1000) };
                limiter.answered(at(0)..at(10 + 60 * response), throttled, accepted, 10);
                assert!(!limiter.gave_up());
            }
            assert_eq!(limiter.estimate(), Some(2850.0));
        }
    }

    #[test]
    fn capacity_is_estimated_from_accepted_keys() {
        let limiter = AdaptiveLimiter::new(None);
        limiter.throttled(at(0), 1_000, 0);
        assert_eq!(limiter.keys_per_second(), None, "once says nothing");
        limiter.throttled(at(100), 1_000, 0);
        assert_eq!(limiter.keys_per_second(), Some(500.0));
        limiter.throttled(at(200), 1_000, 0);
        assert_eq!(limiter.estimate(), Some(250.0));

        let limiter = AdaptiveLimiter::new(None);
        limiter.throttled(at(0), 600, 400);
        assert_eq!(limiter.estimate(), Some(380.0));
        for blow in 1..10 {
            limiter.throttled(at(100 * blow), 600, 400);
        }
        assert!(!limiter.gave_up(), "some get through");
    }

    #[test]
    fn the_estimate_applies_below_the_cap_and_is_dropped_when_large() {
        let limiter = AdaptiveLimiter::new(NonZeroU32::new(100));
        limiter.throttled(at(0), 200, 0);
        limiter.throttled(at(100), 200, 0);
        assert_eq!(
            (limiter.keys_per_second(), limiter.estimate()),
            (Some(100.0), None)
        );
        limiter.throttled(at(200), 200, 0);
        assert_eq!(limiter.estimate(), Some(50.0));

        let limiter = AdaptiveLimiter::new(None);
        limiter.throttled(at(0), 200_000, 0);
        limiter.throttled(at(100), 200_000, 0);
        limiter.succeeded(at(200), 1, 1);
        assert_eq!(limiter.estimate(), Some(200_000.0));
        limiter.succeeded(at(200), 1, 1);
        assert_eq!(limiter.estimate(), None);
    }

    #[test]
    fn it_rests_longer_each_time_and_gives_up() {
        let limiter = AdaptiveLimiter::new(None);
        let mut now = 1_000;
        for rest in [100, 200, 400, 800] {
            assert!(!limiter.gave_up());
            limiter.throttled(at(now), 10, 0);
            assert_eq!(limiter.delay(at(now)), Some(Duration::from_millis(rest)));
            now += rest;
            assert_eq!(limiter.delay(at(now)), None);
        }
        assert!(limiter.gave_up());
        limiter.begin();
        assert!(!limiter.gave_up(), "the next call tries");
        limiter.throttled(at(now + 1_000), 10, 0);
        assert!(limiter.gave_up(), "and gives up at once");
        limiter.succeeded(at(now + 2_000), 10, 4);
        assert!(!limiter.gave_up());
    }
}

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
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::BootInstant;

use rate::Rate;
use window::Window;

/// The initial backoff after throttling. It doubles with each consecutive throttle.
const FIRST_REST: Duration = Duration::from_millis(100);
const LONGEST_REST: Duration = Duration::from_secs(1);

/// Consecutive fully throttled requests after which a call stops sending.
const GIVE_UP: u32 = 4;

/// Throttles within this interval count once, since concurrent requests fail together.
const ONE_BLOW: Duration = Duration::from_millis(50);

/// The limiter shared by all deletes on one store.
#[derive(Debug)]
pub(crate) struct Pace {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    window: Window,
    rate: Rate,
    /// Consecutive fully throttled requests.
    blows: u32,
    last_blow: Option<BootInstant>,
    rest_until: Option<BootInstant>,
}

impl Pace {
    pub(crate) fn new(keys_per_second: Option<NonZeroU32>) -> Self {
        Self {
            state: Mutex::new(State {
                window: Window::new(),
                rate: Rate::new(keys_per_second),
                blows: 0,
                last_blow: None,
                rest_until: None,
            }),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current concurrency limit, between 1 and `most`.
    pub(crate) fn of(&self, most: usize) -> usize {
        self.state().window.of(most)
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
    pub(crate) fn found(&self) -> Option<f64> {
        self.state().rate.found()
    }

    /// The delay required before the next request.
    pub(crate) fn rest(&self, now: BootInstant) -> Option<Duration> {
        let state = self.state();
        let until = state.rest_until.max(state.rate.next_at())?;
        Some(until.since(now)).filter(|left| !left.is_zero())
    }

    /// The current maximum number of keys per request.
    pub(crate) fn chunk(&self, most: usize) -> usize {
        self.state().rate.chunk(most)
    }

    /// Records that a request was sent.
    pub(crate) fn sent(&self, now: BootInstant, keys: usize) {
        self.state().rate.sent(now, keys);
    }

    pub(crate) fn gave_up(&self) -> bool {
        self.state().blows >= GIVE_UP
    }

    /// Starts a call, allowing another attempt even if the previous call gave up.
    pub(crate) fn begin(&self) {
        let mut state = self.state();
        state.blows = state.blows.min(GIVE_UP - 1);
    }

    /// Records a response in which `keys` keys were throttled and `taken` were not.
    pub(crate) fn throttled(&self, now: BootInstant, keys: usize, taken: usize) {
        let mut state = self.state();
        if taken > 0 {
            state.rate.taken(now, taken);
        }
        let same_blow = state
            .last_blow
            .is_some_and(|last| now.since(last) < ONE_BLOW);
        if same_blow {
            return;
        }
        let again = state.blows > 0;
        state.last_blow = Some(now);
        state.window.halve();
        state.rate.throttled(now, keys, again);
        state.blows = if taken > 0 { 0 } else { state.blows + 1 };
        let rest = FIRST_REST * 2_u32.pow(state.blows.min(GIVE_UP).saturating_sub(1));
        state.rest_until = Some(now + rest.min(LONGEST_REST));
    }

    /// Records an unthrottled response. `most` is the configured concurrency.
    pub(crate) fn eased(&self, now: BootInstant, keys: usize, most: usize) {
        let mut state = self.state();
        state.blows = 0;
        state.window.grow(most);
        state.rate.taken(now, keys);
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
        let pace = Pace::new(None);
        for _ in 0..8 {
            pace.eased(at(0), 1, 8);
        }
        assert_eq!(pace.of(8), 8);
        pace.throttled(at(1_000), 10, 1);
        assert_eq!(pace.of(8), 4);
        pace.throttled(at(1_049), 10, 1);
        assert_eq!(pace.of(8), 4);
        pace.throttled(at(1_050), 10, 1);
        assert_eq!((pace.of(8), pace.of(1)), (2, 1));
        assert_eq!(pace.share(), 0.25);
    }

    #[test]
    fn what_it_takes_is_found_from_what_was_taken() {
        let pace = Pace::new(None);
        pace.throttled(at(0), 1_000, 0);
        assert_eq!(pace.keys_per_second(), None, "once says nothing");
        pace.throttled(at(100), 1_000, 0);
        assert_eq!(pace.keys_per_second(), Some(500.0));
        pace.throttled(at(200), 1_000, 0);
        assert_eq!(pace.found(), Some(250.0));

        let pace = Pace::new(None);
        pace.throttled(at(0), 600, 400);
        assert_eq!(pace.found(), Some(380.0));
        for blow in 1..10 {
            pace.throttled(at(100 * blow), 600, 400);
        }
        assert!(!pace.gave_up(), "some get through");
    }

    #[test]
    fn what_is_found_counts_below_the_cap_and_ends_far_above() {
        let pace = Pace::new(NonZeroU32::new(100));
        pace.throttled(at(0), 200, 0);
        pace.throttled(at(100), 200, 0);
        assert_eq!((pace.keys_per_second(), pace.found()), (Some(100.0), None));
        pace.throttled(at(200), 200, 0);
        assert_eq!(pace.found(), Some(50.0));

        let pace = Pace::new(None);
        pace.throttled(at(0), 200_000, 0);
        pace.throttled(at(100), 200_000, 0);
        pace.eased(at(200), 1, 1);
        assert_eq!(pace.found(), Some(200_000.0));
        pace.eased(at(200), 1, 1);
        assert_eq!(pace.found(), None);
    }

    #[test]
    fn it_rests_longer_each_time_and_gives_up() {
        let pace = Pace::new(None);
        let mut now = 1_000;
        for rest in [100, 200, 400, 800] {
            assert!(!pace.gave_up());
            pace.throttled(at(now), 10, 0);
            assert_eq!(pace.rest(at(now)), Some(Duration::from_millis(rest)));
            now += rest;
            assert_eq!(pace.rest(at(now)), None);
        }
        assert!(pace.gave_up());
        pace.begin();
        assert!(!pace.gave_up(), "the next call tries");
        pace.throttled(at(now + 1_000), 10, 0);
        assert!(pace.gave_up(), "and gives up at once");
        pace.eased(at(now + 2_000), 10, 4);
        assert!(!pace.gave_up());
    }
}

//! Limits the rate of requests, by the node's clock.

use std::num::NonZeroU32;
use std::time::Duration;

use aedile_clock::SharedClock;
use governor::middleware::NoOpMiddleware;
use governor::state::{InMemoryState, NotKeyed};
use governor::{Quota, RateLimiter};

/// Requests per second, and the size of a burst.
const RATE: NonZeroU32 = NonZeroU32::new(1000).expect("not zero");

#[derive(Debug)]
struct BootClock(SharedClock);

impl governor::clock::Clock for BootClock {
    type Instant = Duration;

    fn now(&self) -> Duration {
        self.0.boot().since_boot()
    }
}

/// The limit of one class of clients.
#[derive(Debug)]
pub(crate) struct RateLimit(
    RateLimiter<NotKeyed, InMemoryState, BootClock, NoOpMiddleware<Duration>>,
);

impl RateLimit {
    pub(crate) fn new(clock: &SharedClock) -> Self {
        Self(RateLimiter::direct_with_clock(
            Quota::per_second(RATE),
            BootClock(clock.clone()),
        ))
    }

    /// Counts a request, unless it exceeds the limit.
    pub(crate) fn admits(&self) -> bool {
        self.0.check().is_ok()
    }
}

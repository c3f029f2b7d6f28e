//! Polls a condition with a timeout.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};

/// The shortest and longest pause between polls.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// The system clock.
pub fn clock() -> SharedClock {
    Arc::new(SystemClock)
}

/// Polls until `condition` yields a value, and returns it with the elapsed time. Panics after
/// `bound`, naming `what`.
///
/// A slow poll is followed by a longer pause, so that polling does not starve the processes
/// under test.
pub async fn until<T, F>(what: &str, bound: Duration, mut condition: F) -> (T, Duration)
where
    F: AsyncFnMut() -> Option<T>,
{
    let clock = clock();
    let start = clock.boot();
    loop {
        let poll = clock.boot();
        if let Some(value) = condition().await {
            return (value, clock.boot().since(start));
        }
        let waited = clock.boot().since(start);
        assert!(waited < bound, "{what}: not within {bound:?}");
        let pause = clock.boot().since(poll) * 3;
        clock.sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE)).await;
    }
}

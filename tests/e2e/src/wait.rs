//! Polls a condition with a timeout.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};

/// The poll interval.
const LOOK: Duration = Duration::from_millis(10);

/// The system clock.
pub fn clock() -> SharedClock {
    Arc::new(SystemClock)
}

/// Polls until `condition` yields a value, and returns it with the elapsed time. Panics after
/// `bound`, naming `what`.
pub async fn until<T, F>(what: &str, bound: Duration, mut condition: F) -> (T, Duration)
where
    F: AsyncFnMut() -> Option<T>,
{
    let clock = clock();
    let start = clock.boot();
    loop {
        if let Some(value) = condition().await {
            return (value, clock.boot().since(start));
        }
        let waited = clock.boot().since(start);
        assert!(waited < bound, "{what}: not within {bound:?}");
        clock.sleep(LOOK).await;
    }
}

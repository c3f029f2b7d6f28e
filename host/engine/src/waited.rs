//! The time that a tick has spent waiting for its turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::SharedClock;

/// The time for which the host has kept a tick waiting. Up to one wall limit of it is not charged to
/// that limit. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct WaitedTime(Arc<AtomicU64>);

impl WaitedTime {
    /// Awaits `wait`, and adds its duration. A tick has one wait at a time.
    pub async fn during<T>(&self, clock: &SharedClock, wait: impl Future<Output = T>) -> T {
        // Until its length is known, the wait counts as endless.
        let (before, began) = (self.0.swap(u64::MAX, Ordering::Relaxed), clock.boot());
        let result = wait.await;
        let waited = u64::try_from(clock.boot().since(began).as_nanos()).unwrap_or(u64::MAX);
        let total = before.saturating_add(waited);
        self.0.store(total, Ordering::Relaxed);
        result
    }

    /// The part of `elapsed` that counts against the `wall` limit.
    pub(crate) fn charge(&self, elapsed: Duration, wall: Duration) -> Duration {
        let waited = Duration::from_nanos(self.0.load(Ordering::Relaxed));
        elapsed.saturating_sub(waited.min(wall))
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::{ManualClock, UnixMillis};

    use super::*;

    #[tokio::test]
    async fn waits_are_free_up_to_the_wall_limit() {
        let (manual, secs) = (ManualClock::new(UnixMillis(0)), Duration::from_secs);
        let (clock, waited): (SharedClock, _) = (Arc::new(manual.clone()), WaitedTime::default());
        for (elapsed, charged) in [(7, 1), (13, 3)] {
            waited
                .during(&clock, async { manual.advance(secs(6)) })
                .await;
            assert_eq!(waited.charge(secs(elapsed), secs(10)), secs(charged));
        }
    }
}

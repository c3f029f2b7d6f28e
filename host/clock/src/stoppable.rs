//! A real-time clock that can be stopped at a chosen instant.

use crate::{BootInstant, Clock, Sleep, SystemClock, UnixMillis, watch};

/// A test clock that follows the system clock up to a limit.
///
/// No later timer fires, so whatever happens while the limit is set has met that deadline,
/// however slow the machine is.
#[derive(Debug, Default)]
pub struct StoppableClock {
    limit: watch::Sender<Option<BootInstant>>,
}

impl StoppableClock {
    /// Stops the clock at this instant, or immediately if it has passed.
    pub fn stop_at(&self, at: BootInstant) {
        self.limit
            .send_modify(|limit| *limit = Some(at.max(now(*limit))));
    }

    /// Jumps forward to the system time.
    pub fn resume(&self) {
        self.limit.send_replace(None);
    }
}

fn now(limit: Option<BootInstant>) -> BootInstant {
    let now = SystemClock.boot();
    limit.map_or(now, |limit| limit.min(now))
}

impl Clock for StoppableClock {
    fn boot(&self) -> BootInstant {
        // Reading the time under the lock keeps it monotonic across `stop_at`.
        let limit = self.limit.borrow();
        now(*limit)
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, at: BootInstant) -> Sleep {
        let limit = self.limit.clone();
        Box::pin(async move {
            SystemClock.sleep_until(at).await;
            let mut changes = limit.subscribe();
            // This future owns a sender, so the wait cannot fail.
            let _ = changes
                .wait_for(|limit| limit.is_none_or(|limit| at <= limit))
                .await;
        })
    }
}

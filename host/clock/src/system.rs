//! The operating system's clocks.
#![expect(
    clippy::disallowed_methods,
    reason = "this is the one place that reads the machine's time"
)]

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::{BootInstant, Clock, Sleep, UnixMillis};

/// How often a long sleep rereads the clock, because timers do not count suspend.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A [`Clock`] backed by the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

#[cfg(any(target_os = "linux", target_os = "android"))]
const BOOT: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const BOOT: ClockId = ClockId::Monotonic;

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u32::try_from(time.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanos)
}

impl Clock for SystemClock {
    fn boot(&self) -> BootInstant {
        BootInstant::from_boot(read(BOOT))
    }

    fn computed(&self) -> Duration {
        read(ClockId::ThreadCPUTime)
    }

    fn unix(&self) -> UnixMillis {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        UnixMillis(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }

    fn sleep_until(&self, at: BootInstant) -> Sleep {
        let clock = *self;
        Box::pin(async move {
            loop {
                let left = at.since(clock.boot());
                if left.is_zero() {
                    return;
                }
                tokio::time::sleep(left.min(RECHECK_INTERVAL)).await;
            }
        })
    }
}

//! A clock that makes statements time out at points chosen by the test.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use aedile_clock::{BootInstant, Clock, Sleep, SystemClock, UnixMillis};
use aedile_log::LogOptions;

/// The poll interval: long enough to keep background polls rare, but short enough to retry a
/// failed poll soon.
const LOOK: Duration = Duration::from_millis(200);

/// A system clock that can fire statement timeouts early. The client bounds each statement with
/// a sleep, which is polled whenever the statement has to wait. At the chosen wait the sleep
/// completes, and the client drops the statement.
#[derive(Clone, Debug)]
pub struct Expiring {
    /// The shortest statement timeout. All other sleeps are shorter.
    patience: Duration,
    plan: Arc<Mutex<Plan>>,
}

#[derive(Debug, Default)]
struct Plan {
    /// How often a statement had to wait.
    waited: usize,
    /// The number of waits before each scheduled timeout, in reverse order.
    waits: Vec<usize>,
    fired: usize,
}

impl Default for Expiring {
    fn default() -> Self {
        Self::new(Duration::from_secs(100))
    }
}

impl Expiring {
    /// Creates a clock for a client whose statement timeout is `patience`, which must exceed
    /// 200 ms.
    pub fn new(patience: Duration) -> Self {
        Self {
            patience,
            plan: Arc::default(),
        }
    }

    /// Options of a client on this clock.
    pub fn options(&self) -> LogOptions {
        LogOptions {
            statement_timeout: self.patience,
            connect_timeout: self.patience,
            poll_min: LOOK,
            poll_max: LOOK,
            ..LogOptions::default()
        }
    }

    /// Schedules timeouts. The first entry counts statement waits from this call, and each
    /// later entry counts from the previous timeout.
    pub fn expire(&self, waits: &[usize]) {
        let mut plan = self.plan();
        plan.waits = waits.iter().rev().copied().collect();
        plan.fired = 0;
    }

    /// Cancels the remaining timeouts and returns the number that fired.
    pub fn rest(&self) -> usize {
        std::mem::take(&mut *self.plan()).fired
    }

    /// The number of timeouts that have fired.
    pub fn fired(&self) -> usize {
        self.plan().fired
    }

    /// How often a statement had to wait so far.
    pub fn waited(&self) -> usize {
        self.plan().waited
    }

    fn plan(&self) -> MutexGuard<'_, Plan> {
        self.plan.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Plan {
    fn waits(&mut self) -> bool {
        self.waited += 1;
        let Some(left) = self.waits.last_mut() else {
            return false;
        };
        *left -= 1;
        let over = *left == 0;
        if over {
            self.waits.pop();
            self.fired += 1;
        }
        over
    }
}

impl Clock for Expiring {
    fn boot(&self) -> BootInstant {
        SystemClock.boot()
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, at: BootInstant) -> Sleep {
        let inner = SystemClock.sleep_until(at);
        let asked = at.since(self.boot());
        // The lower bound allows for time elapsed since the deadline was computed. The upper
        // bound covers the longest timeout, which is for a whole snapshot.
        if asked < self.patience * 9 / 10 || asked > self.patience * 100 {
            return inner;
        }
        Box::pin(Limit {
            inner,
            clock: self.clone(),
        })
    }
}

struct Limit {
    inner: Sleep,
    clock: Expiring,
}

impl Future for Limit {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.clock.plan().waits() {
            return Poll::Ready(());
        }
        self.inner.as_mut().poll(context)
    }
}

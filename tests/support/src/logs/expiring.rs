//! A clock by which statements run out of time where a test wants it.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use aedile_clock::{BootInstant, Clock, Sleep, SystemClock, UnixMillis};
use aedile_log::LogOptions;

/// The client looks seldom by itself, and soon after a look that failed.
const LOOK: Duration = Duration::from_millis(200);

/// The machine's clock, but for the time of statements: a client bounds each by a
/// sleep, which is polled whenever the statement has to wait. At the wait that was
/// asked for the sleep is over, and the client drops the statement there.
#[derive(Clone, Debug)]
pub struct Expiring {
    /// No statement is bounded by less; nothing else that is waited for here is as
    /// long.
    patience: Duration,
    plan: Arc<Mutex<Plan>>,
}

#[derive(Debug, Default)]
struct Plan {
    /// How often a statement had to wait.
    waited: usize,
    /// Waits until each of the next expiries, the last first.
    waits: Vec<usize>,
    fired: usize,
}

impl Default for Expiring {
    fn default() -> Self {
        Self::new(Duration::from_secs(100))
    }
}

impl Expiring {
    /// For a client whose statements may take so long: more than 200 ms.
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

    /// Let time run out at this wait of a statement from now on, then at this
    /// one after that, and so on.
    pub fn expire(&self, waits: &[usize]) {
        let mut plan = self.plan();
        plan.waits = waits.iter().rev().copied().collect();
        plan.fired = 0;
    }

    /// No more of that; how often it happened.
    pub fn rest(&self) -> usize {
        std::mem::take(&mut *self.plan()).fired
    }

    /// How often it has happened.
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
        // Some time has gone by since it was reckoned. The longest is for a whole
        // snapshot.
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

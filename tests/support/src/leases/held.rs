//! A keeper's thread that is held at one of its waits.

use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use aedile_clock::{BootInstant, Clock, Sleep, SystemClock, UnixMillis};
use tokio::sync::watch;

use super::LIMIT;

/// The thread that a keeper asks the database on.
const THREAD: &str = "lease-keeper";

/// The machine's clock, for one keeper. Whenever its thread has nothing to do it
/// looks at the timer that is to wake it: at the look that was asked for, the
/// thread stands still there until it is let go. What it has sent by then goes on.
#[derive(Clone, Debug)]
pub struct Held {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Waits until it is held.
    left: Mutex<Option<usize>>,
    let_go: Condvar,
    stands: watch::Sender<bool>,
}

impl Default for Held {
    fn default() -> Self {
        Self {
            shared: Arc::new(Shared {
                left: Mutex::new(None),
                let_go: Condvar::new(),
                stands: watch::Sender::new(false),
            }),
        }
    }
}

impl Held {
    /// Hold the thread at this wait from now on.
    pub fn at(&self, wait: usize) {
        *self.shared.left() = Some(wait);
    }

    /// Wait until the thread stands.
    pub async fn stands(&self) {
        let mut stands = self.shared.stands.subscribe();
        // The sender is in `self`.
        let _ = stands.wait_for(|stands| *stands).await;
    }

    /// Let it go on, and hold it no more.
    pub fn let_go(&self) {
        *self.shared.left() = None;
        self.shared.stands.send_replace(false);
        self.shared.let_go.notify_all();
    }
}

impl Shared {
    fn left(&self) -> MutexGuard<'_, Option<usize>> {
        self.left.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn waits(&self) {
        let mut left = self.left();
        let Some(waits) = &mut *left else { return };
        *waits = waits.saturating_sub(1);
        if *waits > 0 {
            return;
        }
        self.stands.send_replace(true);
        // A test that ended meanwhile holds nobody.
        let held = self
            .let_go
            .wait_timeout_while(left, LIMIT, |left| left.is_some());
        drop(held);
    }
}

impl Clock for Held {
    fn boot(&self) -> BootInstant {
        SystemClock.boot()
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, at: BootInstant) -> Sleep {
        Box::pin(Timer {
            inner: SystemClock.sleep_until(at),
            shared: self.shared.clone(),
        })
    }
}

struct Timer {
    inner: Sleep,
    shared: Arc<Shared>,
}

impl Future for Timer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let polled = self.inner.as_mut().poll(context);
        if polled.is_pending() && std::thread::current().name() == Some(THREAD) {
            self.shared.waits();
        }
        polled
    }
}

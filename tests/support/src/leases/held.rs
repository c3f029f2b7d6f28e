//! A clock that pauses a keeper's thread at a chosen wait.

use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use aedile_clock::{BootInstant, Clock, Sleep, SystemClock, UnixMillis};
use tokio::sync::watch;

use super::LIMIT;

/// The name of the thread on which a keeper queries the database.
const THREAD: &str = "lease-keeper";

/// A system clock that can pause one keeper. The keeper's thread polls its wake-up timer
/// whenever it becomes idle, and the chosen poll blocks until [`Held::let_go`]. Requests
/// already sent continue to run.
#[derive(Clone, Debug)]
pub struct Held {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// The number of waits left before the thread pauses.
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
    /// Pauses the thread at the given wait, counted from this call.
    pub fn at(&self, wait: usize) {
        *self.shared.left() = Some(wait);
    }

    /// Waits until the thread is paused.
    pub async fn stands(&self) {
        let mut stands = self.shared.stands.subscribe();
        // This cannot fail, because `self` owns the sender.
        let _ = stands.wait_for(|stands| *stands).await;
    }

    /// Resumes the thread and cancels any pending pause.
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
        // The timeout releases the thread if the test has already ended.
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

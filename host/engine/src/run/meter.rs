//! CPU time accounting.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::SharedClock;

/// Accumulates the time spent in [`Meter::charged`], excluding [`Meter::free`]. Only polls
/// are timed, so waiting and yielding are not charged.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    clock: SharedClock,
    inner: Arc<Inner>,
}

/// Written only by the thread polling the tick. Atomic because that thread can change
/// between polls.
#[derive(Debug, Default)]
struct Inner {
    /// Thread CPU time.
    cpu: Stopwatch,
    /// Elapsed time: an upper bound on `cpu` that is much cheaper to read.
    wall: Stopwatch,
    /// Set during [`Meter::free`], whose polls need no reading of the clocks.
    is_paused: AtomicBool,
}

/// Accumulated running time, in nanoseconds.
#[derive(Debug, Default)]
struct Stopwatch {
    spent: AtomicU64,
    /// The start time plus one, or zero while stopped.
    since: AtomicU64,
}

impl Stopwatch {
    fn start(&self, now: Duration) {
        self.since.store(nanos(now) + 1, Ordering::Release);
    }

    fn stop(&self, now: Duration) {
        let since = self.since.swap(0, Ordering::AcqRel);
        if since != 0 {
            let ran = (nanos(now) + 1).saturating_sub(since);
            self.spent.fetch_add(ran, Ordering::AcqRel);
        }
    }

    fn total(&self, now: impl FnOnce() -> Duration) -> Duration {
        let running = match self.since.load(Ordering::Acquire) {
            0 => 0,
            since => (nanos(now()) + 1).saturating_sub(since),
        };
        let spent = self.spent.load(Ordering::Acquire);
        Duration::from_nanos(spent.saturating_add(running))
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX - 1)
}

impl Meter {
    pub(crate) fn new(clock: SharedClock) -> Self {
        Self {
            clock,
            inner: Arc::default(),
        }
    }

    /// Run `future`, charging the time that its polls take.
    pub(crate) async fn charged<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            if !self.inner.is_paused.load(Ordering::Acquire) {
                self.start();
            }
            let poll = future.as_mut().poll(context);
            if !self.inner.is_paused.load(Ordering::Acquire) {
                self.stop();
            }
            poll
        })
        .await
    }

    /// Run `future` inside a charged one without charging it. If it is dropped, the charged one
    /// must be dropped too.
    pub(crate) async fn free<F: Future>(&self, future: F) -> F::Output {
        self.stop();
        self.inner.is_paused.store(true, Ordering::Release);
        let output = future.await;
        self.inner.is_paused.store(false, Ordering::Release);
        self.start();
        output
    }

    /// The time charged so far.
    pub(crate) fn spent(&self) -> Duration {
        self.inner.cpu.total(|| self.clock.computed())
    }

    /// Whether `limit` has been reached. Called around every host call, so it checks the
    /// cheaper clock first.
    pub(crate) fn has_spent(&self, limit: Duration) -> bool {
        let wall = self.inner.wall.total(|| self.clock.boot().since_boot());
        wall >= limit && self.spent() >= limit
    }

    fn start(&self) {
        self.inner.cpu.start(self.clock.computed());
        self.inner.wall.start(self.clock.boot().since_boot());
    }

    fn stop(&self) {
        self.inner.cpu.stop(self.clock.computed());
        self.inner.wall.stop(self.clock.boot().since_boot());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aedile_clock::{ManualClock, UnixMillis};
    use std::task::Poll;

    #[tokio::test]
    async fn only_polls_are_charged_and_free_ones_are_not() {
        let clock = ManualClock::new(UnixMillis(0));
        let meter = Meter::new(Arc::new(clock.clone()));
        let ms = Duration::from_millis;
        let mut polls = 0;
        let inside = meter.clone();
        let steps = clock.clone();
        let work = async {
            steps.advance(ms(5));
            inside
                .free(poll_fn(|context| {
                    steps.advance(ms(100));
                    polls += 1;
                    if polls == 3 {
                        return Poll::Ready(());
                    }
                    context.waker().wake_by_ref();
                    Poll::Pending
                }))
                .await;
            assert_eq!(inside.spent(), ms(5));
            steps.advance(ms(7));
            assert_eq!(inside.spent(), ms(12));
        };
        meter.charged(work).await;
        clock.advance(ms(1000));
        assert_eq!(meter.spent(), ms(12));
    }
}

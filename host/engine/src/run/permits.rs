//! Limits the number of CPU-heavy ticks that run at once.
//!
//! A busy tick yields only every few milliseconds. With one on every core, each step of
//! every other task would wait for a yield. A tick that computes for longer than a threshold
//! therefore needs a permit to continue, and there are fewer permits than cores.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::available_parallelism;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::load::{Load, Pause};
use super::meter::Meter;

/// An engine's pool of permits.
#[derive(Clone, Debug)]
pub(crate) struct CpuPermits(Arc<Semaphore>);

impl CpuPermits {
    /// Creates one permit fewer than there are cores, but at least one.
    pub(crate) fn new() -> Self {
        let cores = available_parallelism().map_or(1, usize::from);
        Self::with_count((cores - 1).max(1))
    }

    fn with_count(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    /// Creates the slot for one tick.
    pub(crate) fn slot(&self, load: Load) -> PermitSlot {
        let permit = PermitState::Free;
        PermitSlot {
            permits: self.clone(),
            state: Arc::new(Mutex::new(State { permit, load })),
        }
    }
}

#[derive(Debug)]
enum PermitState {
    /// The tick is running without a permit, or waiting in a host call.
    Free,
    /// It is in [`PermitSlot::idle`].
    Idle,
    /// It has been interrupted, and lets other tasks run.
    Yielding,
    /// It waits for a permit.
    Queued,
    Held(#[allow(dead_code, reason = "held until it is dropped")] OwnedSemaphorePermit),
}

#[derive(Debug)]
struct State {
    permit: PermitState,
    load: Load,
}

/// One tick's permit state. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct PermitSlot {
    permits: CpuPermits,
    state: Arc<Mutex<State>>,
}

impl PermitSlot {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, permit: PermitState) {
        self.state().permit = permit;
    }

    /// Releases the permit, if one is held.
    pub(crate) fn release(&self) {
        self.set(PermitState::Free);
    }

    pub(crate) fn load(&self) -> Load {
        self.state().load
    }

    /// Whether the tick waits for a permit or in [`Self::idle`], and so can be dropped at once.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.state().permit, PermitState::Idle | PermitState::Queued)
    }

    /// Awaits a tick that `meter` charges, and updates its load whenever it pauses.
    pub(crate) async fn observe<T>(&self, meter: &Meter, tick: impl Future<Output = T>) -> T {
        let mut tick = pin!(tick);
        poll_fn(|context| {
            let poll = tick.as_mut().poll(context);
            let mut state = self.state();
            let pause = match state.permit {
                PermitState::Yielding | PermitState::Queued => Pause::Interruption,
                PermitState::Free | PermitState::Idle | PermitState::Held(_) => Pause::Wait,
            };
            state.load = state.load.after(meter.spent(), pause);
            poll
        })
        .await
    }

    /// Awaits `wait` without a permit. Meanwhile the tick counts as waiting, so an abort
    /// takes effect without a grace period.
    pub(crate) async fn idle<T>(&self, wait: impl Future<Output = T>) -> T {
        struct Resume<'a>(&'a PermitSlot);
        impl Drop for Resume<'_> {
            fn drop(&mut self) {
                self.0.release();
            }
        }
        self.set(PermitState::Idle);
        // A plugin that polls a timer drops this future before it completes.
        let _resume = Resume(self);
        wait.await
    }

    /// Yields to other tasks. A busy tick then queues for a permit.
    pub(crate) fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        let slot = self.clone();
        slot.set(PermitState::Yielding);
        async move {
            tokio::task::yield_now().await;
            if !slot.load().needs_permit() {
                return slot.release();
            }
            slot.set(PermitState::Queued);
            // The semaphore is never closed. If it were, ticks would run without permits.
            let permit = slot.permits.0.clone().acquire_owned().await;
            slot.set(permit.map_or(PermitState::Free, PermitState::Held));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aedile_clock::{ManualClock, UnixMillis};
    use futures_util::FutureExt as _;

    use super::*;

    fn busy() -> Load {
        Load::default().after(Duration::from_secs(1), Pause::Interruption)
    }

    #[tokio::test]
    async fn only_busy_ticks_wait_for_a_permit() {
        let permits = CpuPermits::with_count(1);
        let one = permits.slot(busy());
        let two = permits.slot(busy());
        let short = permits.slot(Load::default());
        one.yield_now().await;
        let mut waiting = Box::pin(two.yield_now());
        short.yield_now().await;
        // The first poll only yields.
        for _ in 0..3 {
            assert!((&mut waiting).now_or_never().is_none());
        }
        assert!(two.is_waiting() && !one.is_waiting());
        // Permits are granted in FIFO order.
        let mut again = Box::pin(one.yield_now());
        assert!((&mut again).now_or_never().is_none());
        waiting.await;
        assert!((&mut again).now_or_never().is_none());
        two.release();
        again.await;
    }

    #[tokio::test]
    async fn a_finished_tick_releases_its_permit() {
        let permits = CpuPermits::with_count(1);
        let slot = permits.slot(busy());
        slot.yield_now().await;
        drop(slot);
        permits.slot(busy()).yield_now().await;
        let cancelled = permits.slot(busy());
        drop(cancelled.yield_now());
        permits.slot(busy()).yield_now().await;
    }

    #[tokio::test]
    async fn waiting_for_a_permit_does_not_lower_the_load() {
        let permits = CpuPermits::with_count(1);
        let (holder, queued) = (permits.slot(busy()), permits.slot(busy()));
        holder.yield_now().await;
        let meter = Meter::new(Arc::new(ManualClock::new(UnixMillis(0))));
        let mut tick = Box::pin(queued.observe(&meter, queued.yield_now()));
        assert!((0..1000).all(|_| (&mut tick).now_or_never().is_none()));
        assert!(queued.load().needs_permit());
    }
}

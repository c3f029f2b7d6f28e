//! Limits the number of CPU-heavy ticks that run at once.
//!
//! A busy tick yields only every few milliseconds. With one on every core, each step of
//! every other task would wait for a yield. A tick that has used more than a threshold of
//! CPU time therefore needs a permit to continue, and there are fewer permits than cores.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The CPU time that a tick may use before it needs a permit.
pub(crate) const LONG_TICK_THRESHOLD: Duration = Duration::from_millis(20);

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
    pub(crate) fn slot(&self) -> PermitSlot {
        PermitSlot {
            permits: self.clone(),
            state: Arc::default(),
            long: Arc::default(),
        }
    }
}

#[derive(Debug, Default)]
enum PermitState {
    /// The tick is running without a permit, or waiting in a host call.
    #[default]
    Free,
    Waiting,
    Held(#[allow(dead_code, reason = "held until it is dropped")] OwnedSemaphorePermit),
}

/// One tick's permit state. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct PermitSlot {
    permits: CpuPermits,
    state: Arc<Mutex<PermitState>>,
    /// Whether the tick has reached [`LONG_TICK_THRESHOLD`].
    long: Arc<AtomicBool>,
}

impl PermitSlot {
    fn set(&self, state: PermitState) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = state;
    }

    /// Releases the permit, if one is held.
    pub(crate) fn release(&self) {
        self.set(PermitState::Free);
    }

    /// Whether the tick has reached [`LONG_TICK_THRESHOLD`].
    pub(crate) fn is_long(&self) -> bool {
        self.long.load(Ordering::Relaxed)
    }

    /// Whether the tick waits for a permit or in [`Self::idle`], and so can be dropped at once.
    pub(crate) fn is_waiting(&self) -> bool {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        matches!(*state, PermitState::Waiting)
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
        self.set(PermitState::Waiting);
        // A plugin that polls a timer drops this future before it completes.
        let _resume = Resume(self);
        wait.await
    }

    /// Yields to other tasks. A long-running tick then queues for a permit.
    pub(crate) fn yield_now(
        &self,
        cpu_time: Duration,
    ) -> impl Future<Output = ()> + Send + 'static {
        let slot = self.clone();
        slot.release();
        let long = cpu_time >= LONG_TICK_THRESHOLD;
        slot.long.store(long, Ordering::Relaxed);
        async move {
            tokio::task::yield_now().await;
            if !long {
                return;
            }
            slot.set(PermitState::Waiting);
            // The semaphore is never closed. If it were, ticks would run without permits.
            let permit = slot.permits.0.clone().acquire_owned().await;
            slot.set(permit.map_or(PermitState::Free, PermitState::Held));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test]
    async fn only_long_ticks_wait_for_a_permit() {
        let permits = CpuPermits::with_count(1);
        let one = permits.slot();
        let two = permits.slot();
        let short = permits.slot();
        one.yield_now(LONG_TICK_THRESHOLD).await;
        let mut waiting = Box::pin(two.yield_now(LONG_TICK_THRESHOLD));
        short.yield_now(LONG_TICK_THRESHOLD / 2).await;
        // The first poll only yields.
        for _ in 0..3 {
            assert!((&mut waiting).now_or_never().is_none());
        }
        assert!(two.is_waiting() && !one.is_waiting());
        // Permits are granted in FIFO order.
        let mut again = Box::pin(one.yield_now(LONG_TICK_THRESHOLD));
        assert!((&mut again).now_or_never().is_none());
        waiting.await;
        assert!((&mut again).now_or_never().is_none());
        two.release();
        again.await;
    }

    #[tokio::test]
    async fn a_finished_tick_releases_its_permit() {
        let permits = CpuPermits::with_count(1);
        let slot = permits.slot();
        slot.yield_now(LONG_TICK_THRESHOLD).await;
        drop(slot);
        permits.slot().yield_now(LONG_TICK_THRESHOLD).await;
        let cancelled = permits.slot();
        drop(cancelled.yield_now(LONG_TICK_THRESHOLD));
        permits.slot().yield_now(LONG_TICK_THRESHOLD).await;
    }
}

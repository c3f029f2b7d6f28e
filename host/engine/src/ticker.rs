//! The thread that interrupts plugins.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

/// Time between two interruptions.
pub(crate) const PERIOD: Duration = Duration::from_millis(10);

/// Advances an engine's epoch while any call is running. Uses a dedicated thread so that a blocked
/// executor cannot stop it.
#[derive(Debug)]
pub(crate) struct Ticker {
    signals: Arc<Signals>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Signals {
    demand: Mutex<Demand>,
    /// Ends the wait for a call.
    resume: Condvar,
    /// Ends a period early.
    stop: Condvar,
}

#[derive(Debug, Default)]
struct Demand {
    calls: usize,
    is_stopped: bool,
}

impl Signals {
    fn lock(&self) -> MutexGuard<'_, Demand> {
        self.demand.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a call, and then for one period. Returns false once the ticker is dropped.
    fn next_period(&self) -> bool {
        let is_idle = |demand: &mut Demand| demand.calls == 0 && !demand.is_stopped;
        drop(self.resume.wait_while(self.lock(), is_idle));
        drop(
            self.stop
                .wait_timeout_while(self.lock(), PERIOD, |demand| !demand.is_stopped),
        );
        !self.lock().is_stopped
    }
}

impl Ticker {
    pub(crate) fn start(engine: &wasmtime::Engine) -> std::io::Result<Self> {
        let signals = Arc::<Signals>::default();
        let (engine, received) = (engine.weak(), signals.clone());
        let thread = Builder::new()
            .name("aedile-epoch".to_owned())
            .spawn(move || {
                while received.next_period()
                    && let Some(engine) = engine.upgrade()
                {
                    engine.increment_epoch();
                }
            })?;
        Ok(Self {
            signals,
            thread: Some(thread),
        })
    }

    /// Keeps the epoch advancing until the result is dropped.
    pub(crate) fn begin_call(&self) -> RunningCall<'_> {
        self.signals.lock().calls += 1;
        self.signals.resume.notify_one();
        RunningCall(&self.signals)
    }
}

/// A call that the ticker interrupts.
pub(crate) struct RunningCall<'a>(&'a Signals);

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.0.lock().calls -= 1;
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.signals.lock().is_stopped = true;
        self.signals.resume.notify_one();
        self.signals.stop.notify_one();
        if let Some(thread) = self.thread.take() {
            // It ends at once and cannot panic.
            let _ = thread.join();
        }
    }
}

//! The clocks of one machine: a boot-time clock that drifts, and a wall clock that
//! steps. Both are read from the simulation's own time.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use aedile_clock::{BootInstant, Clock, Sleep, UnixMillis, Workers};

use crate::random::Random;
use crate::world::{Event, Nanos, Shared};

/// When the simulation begins, in Unix milliseconds.
pub(crate) const EPOCH_MS: i64 = 1_800_000_000_000;

/// How far the database clock jumps.
pub(crate) const YEAR_MS: i64 = 365 * 24 * 3_600_000;

/// Maps simulated time to a machine's clocks. It uses atomics because it is read far more
/// often than any other state.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    /// The simulation's time, as of the last event.
    now: AtomicU64,
    /// The simulated time at which the current drift rate took effect.
    since: AtomicU64,
    /// The value of the boot-time clock at `since`.
    showed: AtomicU64,
    /// The drift rate in parts per million. Positive means fast.
    drift: AtomicI64,
    /// The wall clock's offset, in milliseconds.
    off_ms: AtomicI64,
    random: AtomicU64,
    /// How often the boot-time clock was read since the time last moved.
    reads: AtomicU64,
    /// How often it was read before that.
    pub(crate) earlier_reads: AtomicU64,
}

/// The limit on clock reads at one instant. Exceeding it indicates a busy loop.
const READINGS: u64 = 300_000;

impl Reading {
    pub(crate) fn new(boot: Duration, seed: u64) -> Self {
        Self {
            showed: AtomicU64::new(boot.as_nanos() as u64),
            random: AtomicU64::new(seed),
            ..Self::default()
        }
    }

    pub(crate) fn advance(&self, now: Nanos) {
        if self.now.swap(now, Relaxed) < now {
            self.earlier_reads
                .fetch_add(self.reads.swap(0, Relaxed), Relaxed);
        }
    }

    fn at(&self, now: Nanos) -> Nanos {
        let passed = (now - self.since.load(Relaxed)) as i128;
        let ahead = passed * i128::from(self.drift.load(Relaxed)) / 1_000_000;
        let passed = u64::try_from(passed + ahead).unwrap_or(0);
        self.showed.load(Relaxed) + passed
    }

    fn boot(&self) -> Nanos {
        self.at(self.now.load(Relaxed))
    }

    /// Returns the simulated time at which the boot-time clock reaches `shows`.
    fn when(&self, shows: Nanos) -> Nanos {
        let left = i128::from(shows.saturating_sub(self.showed.load(Relaxed)));
        let rate = 1_000_000 + i128::from(self.drift.load(Relaxed));
        let passed = u64::try_from(left * 1_000_000 / rate).unwrap_or(u64::MAX / 4);
        let mut when = self.since.load(Relaxed) + passed;
        while self.at(when) < shows {
            when += 1;
        }
        when
    }

    /// Sets the boot-time clock's drift from this instant on, in parts per million.
    pub(crate) fn set_drift(&self, drift: i64) {
        let now = self.now.load(Relaxed);
        self.showed.store(self.at(now), Relaxed);
        self.since.store(now, Relaxed);
        self.drift.store(drift, Relaxed);
    }

    /// Step the wall clock.
    pub(crate) fn step(&self, by_ms: i64) {
        self.off_ms.fetch_add(by_ms, Relaxed);
    }
}

/// The clocks of one machine.
pub(crate) struct MachineClock {
    pub(crate) reading: Arc<Reading>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) machine: usize,
}

impl fmt::Debug for MachineClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MachineClock").field(&self.machine).finish()
    }
}

impl Clock for MachineClock {
    fn boot(&self) -> BootInstant {
        if self.reading.reads.fetch_add(1, Relaxed) % READINGS == READINGS - 1 {
            let machine = self.machine;
            let mut world = self.shared.lock();
            world
                .truth
                .fail(|| format!("machine {machine} runs in circles"));
            drop(world);
            panic!("machine {machine} runs in circles");
        }
        BootInstant::from_boot(Duration::from_nanos(self.reading.boot()))
    }

    fn unix(&self) -> UnixMillis {
        let passed = (self.reading.now.load(Relaxed) / 1_000_000) as i64;
        UnixMillis(EPOCH_MS + passed + self.reading.off_ms.load(Relaxed))
    }

    fn sleep_until(&self, at: BootInstant) -> Sleep {
        Box::pin(Timer {
            reading: self.reading.clone(),
            shared: self.shared.clone(),
            machine: self.machine,
            at: u64::try_from(at.since_boot().as_nanos()).unwrap_or(u64::MAX),
            queue_key: None,
        })
    }

    fn workers(&self) -> Workers {
        Workers::Tasks
    }

    fn random(&self, bytes: &mut [u8]) {
        let mut random = Random::new(self.reading.random.fetch_add(1, Relaxed));
        for part in bytes.chunks_mut(8) {
            part.copy_from_slice(&random.draw().to_le_bytes()[..part.len()]);
        }
    }
}

/// Waits for an instant of a machine's boot-time clock.
struct Timer {
    reading: Arc<Reading>,
    shared: Arc<Shared>,
    machine: usize,
    at: Nanos,
    /// The timer's key in the event queue.
    queue_key: Option<(Nanos, u64)>,
}

impl Future for Timer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.reading.boot() >= self.at {
            return Poll::Ready(());
        }
        let event = Event::Wake(self.machine, context.waker().clone());
        let when = self.reading.when(self.at.min(u64::MAX / 8));
        let mut world = self.shared.lock();
        if let Some(queue_key) = self.queue_key {
            world.cancel(queue_key);
        }
        let queue_key = world.schedule(when, event);
        drop(world);
        self.queue_key = Some(queue_key);
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(queue_key) = self.queue_key.take() {
            let event = self.shared.lock().cancel(queue_key);
            // Drop outside the lock: the event may hold the last reference to a task that
            // owns other timers.
            drop(event);
        }
    }
}

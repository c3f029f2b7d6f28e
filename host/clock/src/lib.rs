//! Time for Aedile, and the other sources of nondeterminism that a simulation must control:
//! randomness, blocking work ([`Workers`]) and wake order ([`watch`]).
//!
//! Code that waits or measures time takes a [`SharedClock`]. Use [`SystemClock`] in
//! production and [`ManualClock`] in tests.
//!
//! # Choosing a reading
//!
//! - [`Clock::boot`] measures durations. It never jumps. On Linux it is `CLOCK_BOOTTIME`,
//!   which includes suspend; elsewhere it is the monotonic clock.
//! - [`Clock::unix`] is the wall clock, for display only.
//!
//! Neither decides whether something in the database has expired. The database's own clock
//! does.

mod manual;
mod mutant;
mod stoppable;
mod system;
pub mod watch;
mod workers;

use std::fmt;
use std::future::Future;
use std::ops::{Add, Sub};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

pub use manual::ManualClock;
#[cfg(feature = "mutants")]
pub use mutant::choose;
pub use mutant::{FAULT_INJECTION, Mutant, mutant};
pub use stoppable::StoppableClock;
pub use system::SystemClock;
pub use workers::Workers;

/// A clock shared by the parts of a process.
pub type SharedClock = Arc<dyn Clock>;

/// A future that completes when a clock reaches an instant.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// `delay` doubled this many times, for an exponential backoff. It saturates instead of overflowing.
pub const fn doubled(delay: Duration, times: u32) -> Duration {
    delay.saturating_mul(2_u32.saturating_pow(times))
}

/// Time since the machine booted, suspend included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BootInstant(Duration);

impl BootInstant {
    /// The instant this long after boot.
    pub const fn from_boot(since: Duration) -> Self {
        Self(since)
    }

    /// How long after boot this instant is.
    pub const fn since_boot(self) -> Duration {
        self.0
    }

    /// Time from `earlier` to this instant; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for BootInstant {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(rhs))
    }
}

impl Sub<Duration> for BootInstant {
    type Output = Self;

    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(rhs))
    }
}

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(pub i64);

impl fmt::Display for UnixMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A source of time.
pub trait Clock: Send + Sync + fmt::Debug + 'static {
    /// The boot-time clock.
    fn boot(&self) -> BootInstant;

    /// The wall clock.
    fn unix(&self) -> UnixMillis;

    /// Returns a future that completes once [`Clock::boot`] has reached `at`.
    fn sleep_until(&self, at: BootInstant) -> Sleep;

    /// The CPU time of the current thread. Only the difference between two readings on the
    /// same thread is meaningful. The default implementation returns elapsed time.
    fn computed(&self) -> Duration {
        self.boot().since_boot()
    }

    /// The executor for blocking work.
    fn workers(&self) -> Workers {
        Workers::Threads
    }

    /// Fills `bytes` with random data, by default from the operating system.
    fn random(&self, bytes: &mut [u8]) {
        // This fails only if the system has no generator. Continuing would silently repeat
        // values that must be unique.
        getrandom::fill(bytes).expect("the system has a random generator");
    }
}

impl dyn Clock {
    /// Sleeps for `duration`.
    pub fn sleep(&self, duration: Duration) -> Sleep {
        self.sleep_until(self.boot() + duration)
    }

    /// Runs `future` with a timeout.
    ///
    /// # Errors
    /// Drops the future and returns [`Elapsed`] if the timeout expires first.
    pub async fn timeout<F: Future>(
        &self,
        limit: Duration,
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let sleep = self.sleep(limit);
        tokio::select! {
            biased;
            output = future => Ok(output),
            () = sleep => Err(Elapsed(limit)),
        }
    }
}

/// The error returned when a timeout expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed(pub Duration);

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no answer within {} ms", self.0.as_millis())
    }
}

impl std::error::Error for Elapsed {}

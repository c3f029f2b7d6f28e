//! Settings shared by all benchmarks.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, SystemClock};

/// How large the benchmarks are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scale {
    /// The size used for published results.
    Full,
    /// About a tenth of the full size, for use during development.
    Quick,
    /// The minimum size, for smoke tests.
    Toy,
}

/// The settings and clock passed to every benchmark.
#[derive(Clone, Debug)]
pub struct Context {
    /// The workload size.
    pub scale: Scale,
    /// The number of runs each for Aedile and the baseline.
    pub rounds: usize,
    /// The benchmark executable, for measurements in a child process.
    pub binary: PathBuf,
    /// The clock used for timing.
    pub clock: SharedClock,
}

impl Context {
    /// Creates a context with the number of rounds that suits `scale`.
    pub fn new(scale: Scale, binary: PathBuf) -> Self {
        let rounds = match scale {
            Scale::Full => 5,
            Scale::Quick => 3,
            Scale::Toy => 1,
        };
        Self {
            scale,
            rounds,
            binary,
            clock: Arc::new(SystemClock),
        }
    }

    /// The number of runs for a comparison whose target is close to its noise.
    pub fn more_rounds(&self) -> usize {
        2 * self.rounds
    }

    /// The size at this scale.
    pub fn size(&self, full: usize, quick: usize, toy: usize) -> usize {
        match self.scale {
            Scale::Full => full,
            Scale::Quick => quick,
            Scale::Toy => toy,
        }
    }

    /// The current time.
    pub fn now(&self) -> BootInstant {
        self.clock.boot()
    }

    /// The time elapsed since `start`.
    pub fn since(&self, start: BootInstant) -> Duration {
        self.clock.boot().since(start)
    }
}

//! Chaos testing: injects concurrent faults into a cluster of real nodes, then checks its
//! invariants.
//!
//! Three fault schedules ([`Hand`]) run concurrently: one for the nodes, one for the database,
//! and one for object storage and plugin deployments. One seed determines the order of every
//! [`Fault`]. Meanwhile, [`load`] keeps the cluster busy and [`witness`] records every log row
//! and lease holder. [`verdict`] checks the cluster against those records.

pub mod database;
pub mod load;
pub mod nodes;
pub mod registers;
pub mod storage;
pub mod verdict;
pub mod witness;

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_clock::BootInstant;

use crate::wait::clock;

/// A fault to inject into a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fault {
    /// A node is killed.
    Kill,
    /// A node is paused, possibly for longer than its lease.
    Pause,
    /// A node runs for only a tenth of the time, so its workers are mostly blocked.
    Starve,
    /// A node's wall clock is minutes off.
    Offset,
    /// A node's file writes fail, as on a full disk.
    Full,
    /// The database server terminates every connection.
    Terminate,
    /// The database server crashes and recovers.
    Crash,
    /// Traffic between a node and the database stalls, while connections stay open.
    BlackHole,
    /// The database server reaches its connection limit.
    Exhaust,
    /// Another client holds SQLite's write lock.
    Lock,
    /// Object storage rejects requests.
    Refuse,
    /// A plugin is swapped for another build of it.
    Deploy,
}

/// The random number generator of a fault schedule (SplitMix64).
#[derive(Clone, Debug)]
pub struct Dice(u64);

impl Dice {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub fn roll(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A random number in `0..count`.
    pub fn below(&mut self, count: usize) -> usize {
        usize::try_from(self.roll() % count as u64).expect("below a usize")
    }

    /// A random duration of `from..to` milliseconds.
    pub fn time(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.roll() % (to - from))
    }
}

/// A fault schedule. It cycles through its faults, using each once before repeating any.
#[derive(Debug)]
pub struct Hand {
    /// The schedule's random number generator.
    pub dice: Dice,
    kinds: Vec<Fault>,
    left: Vec<Fault>,
    end: BootInstant,
    /// How often each fault has taken effect.
    pub fired: BTreeMap<Fault, usize>,
}

impl Hand {
    /// Creates a schedule that runs until `end` has passed and every fault has taken effect.
    pub fn new(seed: u64, kinds: &[Fault], end: BootInstant) -> Self {
        Self {
            dice: Dice::new(seed),
            kinds: kinds.to_vec(),
            left: Vec::new(),
            end,
            fired: BTreeMap::new(),
        }
    }

    /// Returns the next fault after a short pause, or `None` when the schedule is finished.
    ///
    /// # Panics
    /// A fault never takes effect despite repeated attempts.
    pub async fn next(&mut self) -> Option<Fault> {
        let clock = clock();
        let missing = self
            .kinds
            .iter()
            .filter(|kind| !self.fired.contains_key(kind));
        let missing: Vec<&Fault> = missing.collect();
        if clock.boot() >= self.end {
            if missing.is_empty() {
                return None;
            }
            let late = clock.boot().since(self.end);
            assert!(
                late < Duration::from_secs(120),
                "never came true: {missing:?}"
            );
        }
        if self.left.is_empty() {
            self.left.clone_from(&self.kinds);
        }
        let position = self.dice.below(self.left.len());
        clock.sleep(self.dice.time(300, 2000)).await;
        Some(self.left.swap_remove(position))
    }

    /// Records whether a fault took effect.
    pub fn note(&mut self, fault: Fault, fired: bool) {
        if fired {
            *self.fired.entry(fault).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_decides() {
        let rolls = |seed| {
            let mut dice = Dice::new(seed);
            [dice.roll(), dice.roll(), dice.roll()]
        };
        assert_eq!(rolls(7), rolls(7));
        assert_ne!(rolls(7), rolls(8));
        // The reference implementation's first output for seed 0.
        assert_eq!(Dice::new(0).roll(), 0xE220_A839_7B1D_CDAF);
    }
}

//! Non-cryptographic randomness for jitter, seeds and names.

use std::hash::{BuildHasher, Hasher};
use std::sync::Mutex;
use std::time::Duration;

/// A random number that makes a new key unique.
pub fn nonce(clock: &aedile_clock::SharedClock) -> u64 {
    let mut bytes = [0; 8];
    clock.random(&mut bytes);
    u64::from_be_bytes(bytes)
}

/// A small generator (SplitMix64) that a test can seed.
#[derive(Debug)]
pub struct Entropy {
    state: Mutex<u64>,
}

impl Entropy {
    /// Uses a random seed if none is given.
    pub fn new(seed: Option<u64>) -> Self {
        let seed = seed.unwrap_or_else(|| {
            // The standard library keys its hash maps at random per process.
            std::collections::hash_map::RandomState::new()
                .build_hasher()
                .finish()
        });
        Self {
            state: Mutex::new(seed),
        }
    }

    /// The next number.
    pub(crate) fn next(&self) -> u64 {
        let mut state = super::lock(&self.state);
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(*state)
    }

    /// A duration from zero up to and including `most`.
    pub(crate) fn up_to(&self, most: Duration) -> Duration {
        let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX);
        match nanos.checked_add(1) {
            Some(range) => Duration::from_nanos(self.next() % range),
            None => Duration::from_nanos(self.next()),
        }
    }

    /// Shortens `base` by up to a quarter, so that retries do not synchronize.
    pub fn spread(&self, base: Duration) -> Duration {
        base - self.up_to(base / 4)
    }
}

/// Scrambles the bits of a number. Stored fingerprints depend on it.
pub fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The seed of a tick. It depends only on the module and the view, so a dry run makes the
/// same choices as the live pass that follows it.
pub fn tick_seed(digest: &str, index: u64) -> u64 {
    digest
        .bytes()
        .chain(index.to_le_bytes())
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_and_bounds_hold() {
        let a = Entropy::new(Some(7));
        let b = Entropy::new(Some(7));
        let base = Duration::from_secs(8);
        for _ in 0..1000 {
            assert_eq!(a.next(), b.next());
            let spread = a.spread(base);
            assert!(spread <= base && spread >= base * 3 / 4);
            assert_eq!(spread, b.spread(base));
        }
        assert_eq!(a.up_to(Duration::ZERO), Duration::ZERO);
    }

    #[test]
    fn the_seed_of_a_tick_depends_on_module_and_view() {
        assert_eq!(tick_seed("ab", 1), tick_seed("ab", 1));
        assert_ne!(tick_seed("ab", 1), tick_seed("ab", 2));
        assert_ne!(tick_seed("ab", 1), tick_seed("ac", 1));
    }
}

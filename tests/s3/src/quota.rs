//! A limit on keys per second, like S3's per-partition limit.

use std::time::Duration;

/// A token bucket that holds one second's keys. It starts full.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    keys_per_second: f64,
    /// When the bucket is full again.
    full_at: Duration,
    /// The number of requests that it has refused.
    pub refused: u64,
}

impl Quota {
    /// Creates a limit.
    pub fn new(keys_per_second: f64) -> Self {
        Self {
            keys_per_second,
            full_at: Duration::ZERO,
            refused: 0,
        }
    }

    /// Takes `keys` tokens if they are available at `now`, which may count from any instant.
    pub fn admits(&mut self, keys: usize, now: Duration) -> bool {
        let refill = Duration::from_secs_f64(keys as f64 / self.keys_per_second);
        let full_at = self.full_at.max(now) + refill;
        let admitted = full_at <= now + Duration::from_secs(1);
        if admitted {
            self.full_at = full_at
        } else {
            self.refused += 1
        }
        admitted
    }
}

//! A limit on keys per second, like S3's per-partition limit.

use aedile_clock::BootInstant;

/// A token bucket that holds up to one second's worth of tokens.
#[derive(Debug)]
pub struct Quota {
    keys_per_second: f64,
    saved: f64,
    at: BootInstant,
}

impl Quota {
    /// Creates a full bucket.
    pub fn new(keys_per_second: f64, now: BootInstant) -> Self {
        Self {
            keys_per_second,
            saved: keys_per_second,
            at: now,
        }
    }

    /// Takes `keys` tokens if they are available, and returns whether it did.
    pub fn grants(&mut self, keys: usize, now: BootInstant) -> bool {
        let since = now.since(self.at).as_secs_f64();
        self.saved = (self.saved + since * self.keys_per_second).min(self.keys_per_second);
        self.at = now;
        let grants = self.saved >= keys as f64;
        if grants {
            self.saved -= keys as f64;
        }
        grants
    }
}

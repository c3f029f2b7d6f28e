//! The configuration.

use std::time::Duration;

use serde::{Deserialize, Deserializer};

/// Minimum `pass-interval`.
const MIN_INTERVAL: Duration = Duration::from_secs(60);

/// The pace of the scan. Every key has a default.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Config {
    /// Objects looked up in one tick, 1 to 20 000. Each is a request to the
    /// storage.
    pub objects_per_tick: u32,
    /// Time between the starts of consecutive passes; at least one minute.
    #[serde(deserialize_with = "pass_interval")]
    pub pass_interval: Duration,
}

fn pass_interval<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    aedile_plugin::duration::deserialize_key("pass-interval", from)
}

impl Default for Config {
    fn default() -> Self {
        Self {
            objects_per_tick: 1000,
            pass_interval: Duration::from_secs(7 * 24 * 3600),
        }
    }
}

impl Config {
    /// Checks the ranges.
    ///
    /// # Errors
    /// Returns a message with the invalid key and its valid range.
    pub fn validate(&self) -> Result<(), String> {
        if !(1..=20_000).contains(&self.objects_per_tick) {
            let value = self.objects_per_tick;
            return Err(format!(
                "objects-per-tick is {value}; it must be 1 to 20000"
            ));
        }
        if self.pass_interval < MIN_INTERVAL {
            return Err("pass-interval is too short; it must be at least 1m".to_owned());
        }
        Ok(())
    }
}

//! The configuration.

use serde::Deserialize;

/// The batch size and the per-tick budget. Every key has a default.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum objects per command, 1 to 1000.
    pub objects_per_command: u32,
    /// Maximum objects per tick, 1 to 100 000. Rejected objects do not count.
    pub objects_per_tick: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            objects_per_command: 1000,
            objects_per_tick: 10_000,
        }
    }
}

impl Config {
    /// Checks the ranges.
    ///
    /// # Errors
    /// Returns a message with the invalid key and its valid range.
    pub fn validate(&self) -> Result<(), String> {
        for (key, value, max) in [
            ("objects-per-command", self.objects_per_command, 1000),
            ("objects-per-tick", self.objects_per_tick, 100_000),
        ] {
            if value < 1 || value > max {
                return Err(format!("{key} is {value}; it must be 1 to {max}"));
            }
        }
        Ok(())
    }
}

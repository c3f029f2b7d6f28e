//! The configuration.

use serde::Deserialize;

/// Batch sizes and the per-tick budget. Every key has a default.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Config {
    /// Marks read from the queue at once, 1 to 2000.
    pub batch: u32,
    /// Marks per delete call, 1 to 10 000. The host overlaps the requests of one call.
    pub chunk: u32,
    /// Maximum marks per tick, 1 to 100 000. Against the tick's limits, every 1000 marks
    /// count as one command, and each mark that needs a delete as one storage operation.
    pub objects_per_tick: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            batch: 2000,
            chunk: 10_000,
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
            ("batch", self.batch, 2000),
            ("chunk", self.chunk, 10_000),
            ("objects-per-tick", self.objects_per_tick, 100_000),
        ] {
            if value < 1 || value > max {
                return Err(format!("{key} is {value}; it must be 1 to {max}"));
            }
        }
        Ok(())
    }
}

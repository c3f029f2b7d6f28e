//! The configuration.

use serde::Deserialize;

/// The per-tick budget. The rules for which orphans can be deleted are host settings.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Config {
    /// Orphans to delete per tick, 1 to 50 000. Each counts as one storage operation
    /// against the tick's limit.
    pub objects_per_tick: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            objects_per_tick: 10_000,
        }
    }
}

impl Config {
    /// Checks the range.
    ///
    /// # Errors
    /// Returns a message with the invalid key and its valid range.
    pub fn validate(&self) -> Result<(), String> {
        let value = self.objects_per_tick;
        if !(1..=50_000).contains(&value) {
            return Err(format!(
                "objects-per-tick is {value}; it must be 1 to 50000"
            ));
        }
        Ok(())
    }
}

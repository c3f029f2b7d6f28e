//! Options and data types of the orphan sweep.

use std::time::Duration;

use aedile_state::{Command, ObjectId};

use crate::model::error::RuntimeError;

/// Key prefix of the sweep's records. Plugins cannot write below it.
pub const PREFIX: &str = "aedile/orphans/";

/// Options for the orphan sweep. The circuit breaker blocks deletion when both of its
/// thresholds are exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrphanOptions {
    /// How long an object must be observed as an orphan before it is deleted, by the
    /// database clock. 0, or 1 min to 365 d; default 24 h. Use 0 only in tests: an upload
    /// that commits late would lose its data.
    pub grace: Duration,
    /// Circuit breaker threshold as a number of orphans. Default 1000.
    pub breaker_count: u64,
    /// Circuit breaker threshold as a percentage of the data objects in the store. 0 to
    /// 100; default 10.
    pub breaker_percent: u8,
}

impl Default for OrphanOptions {
    fn default() -> Self {
        Self {
            grace: Duration::from_secs(24 * 3600),
            breaker_count: 1000,
            breaker_percent: 10,
        }
    }
}

impl OrphanOptions {
    /// Minimum non-zero grace period.
    pub const SHORTEST_GRACE: Duration = Duration::from_secs(60);
    /// Maximum grace period.
    pub const LONGEST_GRACE: Duration = Duration::from_secs(365 * 24 * 3600);

    /// Checks the range of each option.
    pub fn validate(&self) -> Result<(), RuntimeError> {
        let grace = self.grace;
        let fits = grace.is_zero() || (Self::SHORTEST_GRACE..=Self::LONGEST_GRACE).contains(&grace);
        if !fits {
            return Err(RuntimeError::Option {
                option: "orphan-grace",
                reason: format!(
                    "{} is neither 0s nor in the range {} to {}",
                    humantime::format_duration(grace),
                    humantime::format_duration(Self::SHORTEST_GRACE),
                    humantime::format_duration(Self::LONGEST_GRACE)
                ),
            });
        }
        if self.breaker_percent > 100 {
            return Err(RuntimeError::Option {
                option: "orphan-breaker-percent",
                reason: format!("{} is out of the range 0 to 100", self.breaker_percent),
            });
        }
        Ok(())
    }

    /// The reason to block deletion, if these counts trip the circuit breaker. So many
    /// orphans suggest an incomplete catalog or the wrong store.
    pub fn breaker(&self, candidates: u64, objects: u64) -> Option<String> {
        let share = u128::from(candidates) * 100;
        let most = u128::from(objects) * u128::from(self.breaker_percent);
        if candidates <= self.breaker_count || share <= most {
            return None;
        }
        Some(format!(
            "{candidates} of the {objects} data objects in the store are not in the \
             catalog: more than {} and more than {} %. The catalog may have been restored \
             from an older copy, or another cluster may use this store. Rule out both, \
             starting with `aedile check`. Then approve one sweep with `aedile plugin run orphans --input \
             '{{\"approve\": {candidates}}}'`",
            self.breaker_count, self.breaker_percent
        ))
    }
}

/// An orphan in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Orphan {
    /// The object's id.
    pub id: ObjectId,
    /// Size in bytes.
    pub size: u64,
    /// For how long it has been an orphan.
    pub age: Age,
}

impl Orphan {
    /// An orphan whose age is not known yet.
    pub fn new(id: ObjectId, size: u64) -> Self {
        Self {
            id,
            size,
            age: Age {
                first_seen: 0,
                counted: Duration::ZERO,
            },
        }
    }
}

/// How old an orphan is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Age {
    /// The database's time when a complete sweep first saw it, in milliseconds.
    pub first_seen: i64,
    /// The time since then that counts towards the grace period.
    pub counted: Duration,
}

/// Whether `command` writes the sweep's own records, which plans omit.
pub fn is_note(command: &Command) -> bool {
    match command {
        Command::PutKv { key, .. } | Command::DeleteKv { key } => key.starts_with(PREFIX),
        _ => false,
    }
}

//! Options and data types of the orphan sweep.

use std::time::Duration;

use aedile_state::{Command, ObjectId};

use crate::model::error::RuntimeError;

/// Below it all of the notes are; in the control range, where no plugin writes.
pub(crate) const PREFIX: &str = "aedile/orphans/";

/// What the operator sets for the sweep for orphans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrphanOptions {
    /// For how long an object must have been seen as an orphan before its bytes
    /// may go, by the database's clock. 0, or 1 min to 365 d; default 24 h. 0 is for
    /// tests: an upload that commits late loses its data.
    pub grace: Duration,
    /// Orphans up to which the breaker never trips. Default 1000.
    pub breaker_count: u64,
    /// Share of the data objects in the store, in percent, up to which the
    /// breaker never trips. 0 to 100; default 10.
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
    /// Shortest grace besides 0.
    pub const SHORTEST_GRACE: Duration = Duration::from_secs(60);
    /// Longest grace.
    pub const LONGEST_GRACE: Duration = Duration::from_secs(365 * 24 * 3600);

    pub(crate) fn validate(&self) -> Result<(), RuntimeError> {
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

    /// Why a sweep with these figures must not delete anything: so many orphans
    /// at once look like a catalog that has lost something, or the wrong store.
    pub(crate) fn breaker(&self, candidates: u64, objects: u64) -> Option<String> {
        let share = u128::from(candidates) * 100;
        let most = u128::from(objects) * u128::from(self.breaker_percent);
        (candidates > self.breaker_count && share > most).then(|| {
            format!(
                "{candidates} of the {objects} data objects in the store are known to no view: \
                 more than {} and more than {} %. A catalog that was restored from an older copy, \
                 or a store that another cluster uses, looks like this. If it is right, raise \
                 --orphan-breaker-count above {candidates}",
                self.breaker_count, self.breaker_percent
            )
        })
    }
}

/// An orphan in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Orphan {
    pub(crate) id: ObjectId,
    /// Size of its bytes.
    pub(crate) size: u64,
    pub(crate) age: Age,
}

/// How old an orphan is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Age {
    /// The database's time when a complete sweep first saw it, in milliseconds.
    pub(crate) first_seen: i64,
    /// What counts of the time since then.
    pub(crate) counted: Duration,
}

/// Whether a command writes notes: a plan lists orphans, not notes.
pub(crate) fn is_note(command: &Command) -> bool {
    match command {
        Command::PutKv { key, .. } | Command::DeleteKv { key } => key.starts_with(PREFIX),
        _ => false,
    }
}

//! A version's complete settings: its record, and the run limits that are stored beside it.

use aedile_runtime::RunLimits;
use aedile_runtime::control::{self, Record, Revision};
use aedile_state::State;

/// A record with its run limits.
#[derive(Clone, Debug)]
pub struct VersionSettings {
    /// The module and its other settings.
    pub record: Record,
    /// The limits of its scheduled runs.
    pub run_limits: RunLimits,
}

impl VersionSettings {
    /// The settings of a revision. `configured` has the limits of a built-in plugin in the nodes'
    /// configuration, which apply unless the revision has settings of its own.
    pub fn of(
        state: &State,
        name: &str,
        revision: Revision,
        configured: Option<RunLimits>,
    ) -> Self {
        let Revision { number, record } = revision;
        let is_configured = || match control::revision(state, name, number) {
            Some(Ok(stored)) => {
                stored.record.removed || control::uses_local_settings(state, name, number)
            }
            _ => number == 0,
        };
        let run_limits = match configured {
            Some(limits) if !record.removed && is_configured() => limits,
            _ => control::run_limits(state, name, number),
        };
        Self { record, run_limits }
    }

    /// As [`Record::same_setting`].
    pub(crate) fn same_setting(&self, other: &Self) -> bool {
        self.run_limits == other.run_limits && self.record.same_setting(&other.record)
    }
}

/// A record without run limits.
impl From<Record> for VersionSettings {
    fn from(record: Record) -> Self {
        Self {
            record,
            run_limits: RunLimits::default(),
        }
    }
}

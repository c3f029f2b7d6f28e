//! When a tick stops starting statements.

use std::time::Duration;

use aedile_plugin::Job;

/// A point in the tick, as the wall time that is then left.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Duration);

impl Deadline {
    /// At least half of the remaining time is kept for the last statement and the cursor.
    pub(crate) fn after(host: &impl Job, time: Duration) -> Self {
        let left = host.wall_left();
        Self(left - time.min(left / 2))
    }

    pub(crate) fn remaining(self, host: &impl Job) -> Duration {
        host.wall_left().saturating_sub(self.0)
    }

    pub(crate) fn has_passed(self, host: &impl Job) -> bool {
        host.should_stop() || self.remaining(host).is_zero()
    }
}

//! Logs why a lease cannot be reached.

use std::time::Duration;

use aedile_clock::BootInstant;

use crate::LeaseName;
use crate::protocol::State;

/// The time between warnings about one connection, however many leases share it.
const REPEAT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct OutageLog {
    warned: Option<BootInstant>,
}

impl OutageLog {
    pub(crate) fn observe(&mut self, lease: &LeaseName, state: &State, now: BootInstant) {
        if let Some(error) = state.lasting_fault()
            && self.warned.is_none_or(|at| now.since(at) >= REPEAT)
        {
            self.warned = Some(now);
            tracing::warn!(
                %lease,
                "cannot acquire or renew the lease: {error}. Run `aedile check`; a slow or distant \
                 database needs a longer --ttl"
            );
        }
    }
}

//! Remembers that the last run was behind, so that the next does not look like a recovery.

use aedile_plugin::{Failure, Host};

use crate::keys;

const KEY: &str = "overdue";

/// Whether the latest run with this configuration has left overdue rows.
pub(crate) fn was_behind(host: &impl Host, config: u64) -> bool {
    host.get_json::<u64>(KEY).ok().flatten() == Some(config)
}

pub(crate) fn remember(host: &mut impl Host, config: u64) -> Result<(), Failure> {
    if was_behind(host, config) {
        return Ok(());
    }
    host.set_json(KEY, &config)
}

pub(crate) fn forget(host: &mut impl Host) {
    keys::discard_if_present(host, KEY);
}

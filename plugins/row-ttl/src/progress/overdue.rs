//! `max-overdue`: finds such rows, and remembers that the last run was behind, so that the next does
//! not look like a recovery.

use aedile_plugin::{Failure, Host, TimestampMs};

use crate::progress::keys;
use crate::read::walk::Walker;
use crate::rules::config::Config;

const KEY: &str = "overdue";

/// A walker for which a row has expired if it is overdue, even if it is protected.
pub(crate) fn walker<'a>(
    walker: &Walker<'a>,
    config: &Config,
    now: TimestampMs,
) -> Result<Walker<'a>, Failure> {
    let age = config.ttl + config.max_overdue.unwrap_or_default();
    Walker::new(walker.db, walker.statements.target, now, age)
}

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

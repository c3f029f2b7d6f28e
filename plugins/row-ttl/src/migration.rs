//! Gives a migration time to finish before a refusal ends the run.
//!
//! Between a migration's statements, any table, column, index, key or privilege can be missing.
//! Only time tells that from a mistake. Each attempt repeats all checks.

use std::time::Duration;

use aedile_plugin::{Failure, Host, TimestampMs};

use crate::keys;

const KEY: &str = "refused-since";
const DELAY: Duration = Duration::from_secs(5);
const PATIENCE_MS: i64 = 14_000;
/// After this time, a refusal may have a new cause.
const MEMORY_MS: i64 = 3_600_000;

/// What the time of the first refusal says about another.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    First,
    Recent,
    Lasting,
}

fn judge(since: Option<TimestampMs>, now: TimestampMs) -> Refusal {
    match since.map(|since| now.saturating_sub(since)) {
        Some(0..PATIENCE_MS) => Refusal::Recent,
        Some(PATIENCE_MS..MEMORY_MS) => Refusal::Lasting,
        _ => Refusal::First,
    }
}

/// The failure of a tick that was refused for this reason.
pub(crate) fn excuse(host: &mut impl Host, reason: String) -> Failure {
    let now = host.now();
    let is_temporary = match judge(host.get_json(KEY).ok().flatten(), now) {
        Refusal::First => host.set_json(KEY, &now).is_ok(),
        Refusal::Recent => true,
        Refusal::Lasting => false,
    };
    if is_temporary {
        Failure::retry(DELAY, format!("{reason}; a migration may be in progress"))
    } else {
        Failure::Reject(reason)
    }
}

/// Notes that a tick has passed all checks.
pub(crate) fn forget(host: &mut impl Host) {
    keys::discard_if_present(host, KEY);
}

#[cfg(test)]
mod tests {
    use super::*;
    use Refusal::{First, Lasting, Recent};

    #[test]
    fn a_refusal_is_temporary_only_at_first() {
        assert_eq!(judge(None, 0), First);
        let times = [-1, 0, PATIENCE_MS - 1, PATIENCE_MS, MEMORY_MS];
        let found = times.map(|now| judge(Some(0), now));
        assert_eq!(found, [First, Recent, Recent, Lasting, First]);
    }
}

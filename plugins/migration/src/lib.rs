//! Gives a migration time to finish before a refusal ends the run.
//!
//! Between a migration's statements, any table, column, index, key or privilege can be missing.
//! Only time tells that from a mistake. Each attempt repeats all checks.

use std::time::Duration;

use aedile_plugin::{Failure, Host, TimestampMs};

/// The key with the time of the first refusal. A tick that is not refused deletes or [`clear`]s it.
pub const KEY: &str = "refused-since";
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
pub fn excuse(host: &mut impl Host, reason: String) -> Failure {
    let now = host.now();
    let is_temporary = match judge(refused_since(host), now) {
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

/// Empties the key, for a job that has no grant to delete it.
pub fn clear(host: &mut impl Host) {
    if refused_since(host).is_some() && host.set_json(KEY, &None::<TimestampMs>).is_err() {
        host.debug(&format!("the key `{KEY}` could not be cleared"));
    }
}

fn refused_since(host: &impl Host) -> Option<TimestampMs> {
    host.get_json(KEY).ok().flatten().flatten()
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

//! Remembers runs that could delete nothing, so that locks neither look like a recovery nor hide
//! that the job achieves nothing.

use aedile_plugin::{Failure, Host, Report, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::progress::keys;
use crate::progress::stall::{DAY_MS, FEW_ROWS};

const KEY: &str = "standstill";

/// Why the latest runs with a configuration have deleted nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Standstill {
    /// One of them has failed.
    Failed,
    /// Each since this time has met more than a few locked rows.
    LockedSince(TimestampMs),
}

/// The standstill after a run that has not failed, and that locks have kept from these rows.
fn after_locks(earlier: Option<Standstill>, locked: u64, now: TimestampMs) -> Option<Standstill> {
    match earlier {
        Some(Standstill::Failed) if locked > 0 => earlier,
        _ if locked <= FEW_ROWS => None,
        Some(Standstill::LockedSince(since)) if now.saturating_sub(since) >= DAY_MS => {
            Some(Standstill::Failed)
        }
        Some(Standstill::LockedSince(since)) => Some(Standstill::LockedSince(since.min(now))),
        _ => Some(Standstill::LockedSince(now)),
    }
}

/// The result of a run with this `verdict`. If it has deleted nothing, `locked` are its locked rows.
pub(crate) fn judge(
    host: &mut impl Host,
    config: u64,
    verdict: Result<Report, Failure>,
    locked: u64,
) -> Result<Report, Failure> {
    let stored = host.get_json::<(u64, Standstill)>(KEY).ok().flatten();
    let earlier = stored.and_then(|(owner, standstill)| (owner == config).then_some(standstill));
    let current = match verdict {
        Ok(_) => after_locks(earlier, locked, host.now()),
        Err(_) => Some(Standstill::Failed),
    };
    match current {
        None => keys::discard_if_present(host, KEY),
        Some(standstill) if current != earlier => host.set_json(KEY, &(config, standstill))?,
        Some(_) => {}
    }
    let report = verdict?;
    if current == Some(Standstill::Failed) {
        return Err(Failure::Reject(format!(
            "earlier runs could delete no row, and neither could this one: {}",
            report.summary
        )));
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::Standstill::{Failed, LockedSince};
    use super::*;

    #[test]
    fn locks_end_no_failure_and_cause_one_only_after_a_day() {
        for (earlier, locked, now, expected) in [
            (Some(Failed), 0, 0, None),
            (Some(Failed), 1, 0, Some(Failed)),
            (None, 5, 0, None),
            (None, 6, 7, Some(LockedSince(7))),
            (Some(LockedSince(0)), 6, DAY_MS - 1, Some(LockedSince(0))),
            (Some(LockedSince(0)), 6, DAY_MS, Some(Failed)),
            (Some(LockedSince(0)), 5, DAY_MS, None),
        ] {
            assert_eq!(after_locks(earlier, locked, now), expected, "{earlier:?}");
        }
    }
}

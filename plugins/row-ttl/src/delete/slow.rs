//! Decides how long a batch may take, and when a run returns to the rows that took longer.
//!
//! A run's first pass gives every batch a few seconds, so that a slow row delays no other. Its last
//! pass gives each slow row most of a tick.

use std::time::Duration;

use aedile_plugin::{Failure, Host, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::progress::keys;

const KEY: &str = "slow";
/// It is longer than the default lock timeout, so that a lock is still reported as one.
const USUAL_LIMIT: Duration = Duration::from_secs(3);
/// How long runs leave slow rows alone after one of them has not fitted a tick.
const REST_MS: i64 = 3_600_000;

/// The limit of a batch in a tick of this length. The batch can start halfway through it.
pub(crate) fn usual_limit(wall: Duration) -> Duration {
    USUAL_LIMIT.min(wall / 3)
}

/// The limit of a slow row. The remaining time is for its rollback and the cursor.
pub(crate) fn patient_limit(wall_left: Duration) -> Duration {
    wall_left / 4 * 3
}

/// A last pass that has left slow rows.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Defeat {
    at: TimestampMs,
    wall: Duration,
}

impl Defeat {
    /// A tick measures its length only roughly.
    fn is_outdated(self, now: TimestampMs, wall: Duration) -> bool {
        !(0..REST_MS).contains(&now.saturating_sub(self.at)) || wall - wall / 10 > self.wall
    }
}

/// Whether a run whose ticks have this length returns to its slow rows.
pub(crate) fn is_due(host: &impl Host, wall: Duration) -> bool {
    let defeat = host.get_json::<Defeat>(KEY).ok().flatten();
    defeat.is_none_or(|defeat| defeat.is_outdated(host.now(), wall))
}

pub(crate) fn remember_defeat(host: &mut impl Host, wall: Duration) -> Result<(), Failure> {
    let at = host.now();
    host.set_json(KEY, &Defeat { at, wall })
}

pub(crate) fn forget_defeat(host: &mut impl Host) {
    keys::discard_if_present(host, KEY);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_rows_are_tried_again_after_an_hour_or_with_a_longer_tick() {
        let defeat = Defeat {
            at: 0,
            wall: Duration::from_secs(59),
        };
        for (now, seconds, is_outdated) in [
            (REST_MS - 1, 60, false),
            (1, 30, false),
            (REST_MS, 60, true),
            (1, 90, true),
            (-1, 60, true),
        ] {
            let found = defeat.is_outdated(now, Duration::from_secs(seconds));
            assert_eq!(found, is_outdated, "{now} {seconds}");
        }
    }

    #[test]
    fn a_batch_that_starts_late_still_ends_within_its_tick() {
        for wall in [1, 4, 60, 3600].map(Duration::from_secs) {
            assert!(usual_limit(wall) < wall / 2);
        }
    }
}

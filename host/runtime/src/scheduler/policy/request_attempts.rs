//! Decides how often, and how soon, a requested run is attempted again.

use std::time::Duration;

use aedile_clock::{UnixMillis, doubled};
use aedile_control::model::elapsed;
use aedile_control::model::timetable::Timetable;

use super::attempts::{self, MAX_REQUESTED_DELAY};
use crate::source::LoadedJob;

const DEFAULT_ATTEMPTS: u32 = 7;
/// By default, the delay before the second attempt, which then doubles.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// By default, the longest delay that a plugin can ask for. On demand, it also ends the doubling.
const MAX_DELAY: Duration = Duration::from_secs(300);

/// The job's `attempts`, if they bind its requests. An idempotent job's are for its schedule.
fn own_limit(loaded: &LoadedJob) -> Option<u32> {
    let binds = !loaded.is_idempotent() || matches!(loaded.timetable, Timetable::OnDemand);
    loaded.settings.run_limits.attempts.filter(|_| binds)
}

/// The attempts in a row without a successful tick after which a request fails.
pub(crate) fn limit(loaded: &LoadedJob) -> u32 {
    own_limit(loaded).unwrap_or(DEFAULT_ATTEMPTS)
}

/// The longest delay before an attempt.
pub(crate) fn max_delay(loaded: &LoadedJob) -> Duration {
    own_limit(loaded).map_or(MAX_DELAY, |_| MAX_REQUESTED_DELAY)
}

/// The delay at `now` after `used` attempts, the last of which has asked for at least `requested`.
pub(crate) fn delay(
    loaded: &LoadedJob,
    used: u32,
    requested: Duration,
    now: UnixMillis,
) -> Duration {
    let until_next = match &loaded.timetable {
        Timetable::Cron(cron) => cron.after(now).map(|next| elapsed(now.0, next.0)),
        other => other.interval(),
    };
    let backoff = match own_limit(loaded) {
        Some(_) => attempts::delay(used, until_next.unwrap_or(MAX_DELAY)),
        None => doubled(FIRST_DELAY, used.saturating_sub(1)),
    };
    backoff.max(requested).min(max_delay(loaded))
}

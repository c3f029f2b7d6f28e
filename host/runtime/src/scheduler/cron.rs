//! Cron scheduling that survives a change of leader.
//!
//! The time of the last completed run is stored in the replicated map, so the next leader
//! can detect missed runs. One tick makes up for any number of them.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_state::State;

use super::last_run;
use crate::backend::Backend;
use crate::control;
use crate::guard::Guards;
use crate::model::timetable::Cron;

/// Key prefix of each plugin's last completed run time.
const DONE_PREFIX: &str = "aedile/plugin-cron/";

/// Longer waits are recomputed on the way, because the database clock and the local clock
/// drift apart.
const NEAR: Duration = Duration::from_secs(10);

/// When to wake up next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Next {
    pub(crate) wait: Duration,
    /// The scheduled time that is then due; `None` to only recompute the wait.
    pub(crate) slot: Option<UnixMillis>,
    /// Time until the run itself.
    pub(crate) left: Duration,
}

/// The wake-up for the first run after `done`.
pub(crate) fn next(cron: &Cron, done: UnixMillis, now: UnixMillis) -> Option<Next> {
    let slot = cron.after(done)?;
    let left = u64::try_from(slot.0.saturating_sub(now.0)).unwrap_or(0);
    let left = Duration::from_millis(left);
    Some(if left > NEAR {
        Next {
            wait: left * 9 / 10,
            slot: None,
            left,
        }
    } else {
        Next {
            wait: left,
            slot: Some(slot),
            left,
        }
    })
}

/// The later of a plugin's last completed run and its deploy time, if either is plausible.
pub(crate) fn done(
    state: &State,
    name: &str,
    revision: Option<u64>,
    now: UnixMillis,
) -> Option<UnixMillis> {
    let noted = state
        .kv_get(&format!("{DONE_PREFIX}{name}"))
        .and_then(|value| std::str::from_utf8(value).ok()?.parse().ok());
    let deployed = revision
        .and_then(|number| control::revision(state, name, number)?.ok())
        .map(|revision| revision.record.at_ms);
    // A new schedule does not make up for times before it was set.
    let times = [noted, deployed].into_iter().flatten().map(UnixMillis);
    times
        .filter(|time| last_run::is_plausible(*time, now))
        .max()
}

/// Records that the runs up to `done` are complete.
pub(crate) async fn note<B: Backend>(guards: &Guards<B>, name: &str, done: UnixMillis) {
    last_run::write(guards, DONE_PREFIX, name, done.0.to_string()).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(seconds: i64) -> UnixMillis {
        UnixMillis(seconds * 1000)
    }

    #[test]
    fn missed_runs_cause_one_immediate_tick() {
        let hourly = Cron::parse("0 * * * *").expect("an expression");
        // Done up to 00:00; it is 05:30: five were missed.
        let now = ms(5 * 3600 + 1800);
        let due = next(&hourly, ms(0), now).expect("it comes");
        assert_eq!((due.wait, due.slot), (Duration::ZERO, Some(ms(3600))));
        // The tick covers every slot up to its own time.
        let after = next(&hourly, now, now).expect("it comes");
        assert_eq!(after.left, Duration::from_secs(1800));
        assert_eq!((after.slot, after.wait), (None, Duration::from_secs(1620)));
    }

    #[test]
    fn a_near_run_is_waited_for() {
        let every = Cron::parse("*/5 * * * * *").expect("an expression");
        let due = next(&every, ms(60), UnixMillis(61_000)).expect("it comes");
        assert_eq!(due.slot, Some(ms(65)));
        assert_eq!(due.wait, Duration::from_secs(4));
    }
}

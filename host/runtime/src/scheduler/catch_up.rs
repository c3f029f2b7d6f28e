//! Decides what becomes of the cron times that have passed without a run.

use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::failover::losses;
use aedile_control::model::timetable::Cron;
use aedile_state::State;
use serde_json::Value;

use super::last_run;
use super::policy::attempts::Ending;
use crate::source::LoadedJob;

/// How many of the latest times get a run of their own.
const MAX_BACKLOG: usize = 100;

/// How a job makes up for cron times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CatchUp {
    /// Whether a run works on its own period, so that no later one stands in for it.
    pub(super) is_per_period: bool,
    deadline: Option<Duration>,
    /// When the metadata last lost records. A run from before then may have happened.
    lost_until: Option<UnixMillis>,
    /// Whether such a run can be repeated under its id.
    pub(super) is_replayable: bool,
    is_idempotent: bool,
}

impl CatchUp {
    pub(super) fn of(loaded: &LoadedJob, state: &State, now: UnixMillis) -> Self {
        let config = &loaded.settings.config_value();
        let job = loaded.is_builtin.then_some(loaded.manifest().name.as_str());
        let is_per_period = job == Some("sql") && takes_scheduled_time(config);
        // Any other plugin must tolerate a tick that is repeated under its run's id.
        let is_replayable = match (job, config["mode"].as_str()) {
            _ if loaded.is_idempotent() => true,
            (Some("sql"), Some("autocommit")) => false,
            (Some("sql"), Some("repeat")) => !is_per_period,
            (Some("http"), _) => !sends_post_or_patch(config),
            _ => true,
        };
        let matters = is_per_period || !loaded.is_idempotent();
        let lost_until = || last_loss_of_runs(state, now);
        Self {
            is_per_period,
            deadline: loaded.settings.run_limits.deadline(),
            lost_until: matters.then(lost_until).flatten(),
            is_replayable,
            is_idempotent: loaded.is_idempotent(),
        }
    }

    /// Whether the record of a run at `time` may have been lost.
    pub(super) fn may_be_lost(&self, time: UnixMillis) -> bool {
        Some(time) <= self.lost_until
    }

    /// Whether a run with another id could therefore do its work again.
    pub(super) fn may_have_committed(&self, time: UnixMillis) -> bool {
        self.may_be_lost(time) && !self.is_idempotent
    }

    /// Whether such a run must even be left to an operator.
    pub(super) fn is_in_doubt(&self, time: UnixMillis) -> bool {
        self.may_be_lost(time) && !self.is_replayable
    }

    /// The time of the next run for the cron times from `first` up to `until`, and why it is missed,
    /// unless its deadline says so. A missed run stands for all the times up to its own.
    pub(super) fn next(
        &self,
        cron: &Cron,
        (first, until): (UnixMillis, UnixMillis),
        now: UnixMillis,
    ) -> (UnixMillis, Option<Ending>) {
        let deadline_ms = self
            .deadline
            .and_then(|span| i64::try_from(span.as_millis()).ok());
        let too_late = deadline_ms.map(|span| UnixMillis(now.0.saturating_sub(span)));
        if let Some(too_late) = too_late.filter(|too_late| first <= *too_late) {
            let time = latest(cron, first, too_late.min(until));
            return (time, self.is_in_doubt(time).then_some(Ending::Unrecorded));
        }
        if self.is_per_period
            && let Some(time) = before_backlog(cron, first, until)
        {
            return (time, Some(Ending::Displaced));
        }
        let in_doubt = self.lost_until.filter(|_| self.is_in_doubt(first));
        let time = match in_doubt {
            _ if self.is_per_period => first,
            Some(lost_until) => latest(cron, first, lost_until.min(until)),
            None => latest(cron, first, until),
        };
        (time, in_doubt.map(|_| Ending::Unrecorded))
    }
}

fn takes_scheduled_time(config: &Value) -> bool {
    let statements = config["statements"].as_array().into_iter().flatten();
    let mut values = statements
        .filter_map(|statement| statement["with"].as_array())
        .flatten();
    values.any(|value| value == "scheduled-time")
}

fn sends_post_or_patch(config: &Value) -> bool {
    match config["method"].as_str() {
        Some(method) => ["POST", "PATCH"].contains(&method.trim().to_ascii_uppercase().as_str()),
        None => !config["body"].is_null(),
    }
}

/// The latest [loss of stored records](losses::of_records).
pub(super) fn last_loss(state: &State, now: UnixMillis) -> Option<UnixMillis> {
    latest_plausible(losses::of_records(state), now)
}

/// The latest [loss of a scheduled run's record](losses::of_scheduled_runs).
pub(super) fn last_loss_of_runs(state: &State, now: UnixMillis) -> Option<UnixMillis> {
    latest_plausible(losses::of_scheduled_runs(state), now)
}

fn latest_plausible(
    times: impl Iterator<Item = UnixMillis>,
    now: UnixMillis,
) -> Option<UnixMillis> {
    times
        .filter(|time| last_run::is_plausible(*time, now))
        .max()
}

/// The latest cron time from `first` on that [`MAX_BACKLOG`] others follow by `until`.
fn before_backlog(cron: &Cron, first: UnixMillis, until: UnixMillis) -> Option<UnixMillis> {
    let times = std::iter::successors(Some(first), |time| cron.after(*time));
    times.take_while(|time| *time <= until).nth(MAX_BACKLOG)?;
    let previous = |time: &UnixMillis| Some(latest(cron, first, UnixMillis(time.0 - 1)));
    std::iter::successors(Some(latest(cron, first, until)), previous).nth(MAX_BACKLOG)
}

/// The latest cron time up to `until`, given that `first` is one. A binary search keeps a long outage
/// cheap.
fn latest(cron: &Cron, first: UnixMillis, until: UnixMillis) -> UnixMillis {
    let (mut found, mut bound) = (first, until);
    while let Some(next) = cron.after(found).filter(|next| *next <= bound) {
        let middle = UnixMillis(next.0.midpoint(bound.0));
        (found, bound) = match cron.after(middle).filter(|later| *later <= bound) {
            Some(later) => (later, bound),
            None => (next, middle),
        };
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(seconds: i64) -> UnixMillis {
        UnixMillis(seconds * 1000)
    }

    /// The next run of a job that is due every ten seconds from time zero.
    fn next(rules: CatchUp, now: i64) -> (i64, Option<Ending>) {
        let cron = Cron::parse("*/10 * * * * *").expect("an expression");
        let (time, ending) = rules.next(&cron, (ms(0), ms(now)), ms(now));
        (time.0 / 1000, ending)
    }

    #[test]
    fn one_run_stands_for_the_latest_time_that_has_passed() {
        const YEAR: i64 = 365 * 86_400;
        for (text, now, expected) in [
            ("0 * * * *", 3599, 0),
            ("0 * * * *", 3600, 3600),
            ("0,7 0 * * *", YEAR + 5000, YEAR + 420),
            ("* * * * * *", YEAR + 17, YEAR + 17),
        ] {
            let cron = Cron::parse(text).expect("an expression");
            assert_eq!(latest(&cron, ms(0), ms(now)), ms(expected), "{text}");
        }
    }

    #[test]
    fn times_past_their_deadline_come_before_the_latest() {
        for (now, deadline, expected) in [(21, 8, 10), (29, 8, 20), (21, 21, 0), (21, 22, 20)] {
            let rules = CatchUp {
                deadline: Some(Duration::from_secs(deadline)),
                ..CatchUp::default()
            };
            assert_eq!(next(rules, now), (expected, None));
        }
    }

    #[test]
    fn a_time_past_its_deadline_may_have_had_a_run_that_is_lost() {
        for (lost_until, expected) in [(25, Some(Ending::Unrecorded)), (15, None)] {
            let rules = CatchUp {
                deadline: Some(Duration::from_secs(8)),
                lost_until: Some(ms(lost_until)),
                ..CatchUp::default()
            };
            assert_eq!(next(rules, 29), (20, expected));
        }
    }

    #[test]
    fn the_latest_hundred_periods_run_oldest_first() {
        let rules = CatchUp {
            is_per_period: true,
            ..CatchUp::default()
        };
        assert_eq!(next(rules, 999), (0, None));
        assert_eq!(next(rules, 1000), (0, Some(Ending::Displaced)));
        assert_eq!(next(rules, 86_405), (85_400, Some(Ending::Displaced)));
    }

    #[test]
    fn only_a_replayable_run_follows_a_loss_of_its_record() {
        for (is_per_period, is_replayable, expected) in [
            (true, true, (0, None)),
            (true, false, (0, Some(Ending::Unrecorded))),
            (false, true, (50, None)),
            (false, false, (20, Some(Ending::Unrecorded))),
        ] {
            let rules = CatchUp {
                is_per_period,
                is_replayable,
                lost_until: Some(ms(25)),
                ..CatchUp::default()
            };
            assert_eq!(next(rules, 55), expected);
        }
    }
}

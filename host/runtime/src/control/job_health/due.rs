//! When a job is due after revisions that no leader has acted on, for example because a grant is
//! missing or no node is running. In doubt, the later time applies.

use aedile_clock::UnixMillis;
use aedile_state::State;

use super::facts::Facts;
use crate::control::read::{is_removed_since, numbers};
use crate::control::{Record, Schedule, latest_number, revision};
use crate::model::timetable::next_cron_runs;

/// Key prefix of the last runs on an interval. A value is `START_MS VERSION`.
pub(crate) const INTERVAL_RUNS: &str = "aedile/plugin-interval/";
/// Key prefix of each plugin's last completed cron time.
pub(crate) const CRON_RUNS: &str = "aedile/plugin-cron/";
/// How many of the latest revisions are considered.
const DEPTH: u64 = 20;

impl Facts {
    /// Whether they belong to a job that has since been removed.
    pub(crate) fn are_obsolete(&self, state: &State, name: &str) -> bool {
        self.revision
            .is_some_and(|number| is_removed_since(state, name, number))
    }

    /// Applies the revisions that they do not reflect yet. Returns whether there were any.
    pub(crate) fn catch_up(&mut self, state: &State, name: &str) -> bool {
        let latest = latest_number(state, name);
        if self.revision >= Some(latest) {
            return false;
        }
        let known = self.revision.unwrap_or(0);
        // An earlier release, or a database before its restore, has left only the log's records.
        let last_run = self
            .revision
            .is_none()
            .then(|| last_recorded_run(state, name))
            .flatten();
        if self.are_obsolete(state, name) {
            *self = Self::default();
        }
        let record = |number| Some(revision(state, name, number)?.ok()?.record);
        let mut in_force = record(known).map(|record| record.schedule);
        for later in (known.max(latest.saturating_sub(DEPTH)) + 1..=latest).filter_map(record) {
            let is_canary = later.canary > 0;
            let is_unchanged = in_force.as_ref() == Some(&later.schedule) && self.due.is_some();
            if !later.enabled || later.removed {
                (self.due, self.waiting) = (None, None);
            } else if !is_canary && !is_unchanged {
                self.due = first_run(&later, last_run);
                in_force = Some(later.schedule);
            }
        }
        self.revision = Some(latest);
        true
    }
}

/// When a revision that starts a schedule is first due after `last_run`.
fn first_run(record: &Record, last_run: Option<i64>) -> Option<i64> {
    let Schedule {
        cron,
        interval_ms,
        jitter_ms,
        on_demand,
    } = &record.schedule;
    match (cron, last_run.filter(|time| *time >= record.at_ms)) {
        _ if *on_demand => None,
        (Some(cron), last_run) => next_cron_time(cron, last_run.unwrap_or(record.at_ms)),
        (None, None) => Some(record.at_ms),
        // Only a node knows the interval in a manifest.
        (None, Some(time)) => {
            let longest = (*interval_ms)?.saturating_add(jitter_ms.unwrap_or(0));
            Some(time.saturating_add_unsigned(longest))
        }
    }
}

pub(super) fn next_cron_time(cron: &str, after: i64) -> Option<i64> {
    Some(next_cron_runs(cron, UnixMillis(after), 1).first()?.0)
}

/// When the job last ran according to the log, unless that is only the start of a cron schedule.
pub fn last_run_time(state: &State, name: &str) -> Option<i64> {
    let time = last_recorded_run(state, name)?;
    let records = numbers(state, name).filter_map(|number| revision(state, name, number)?.ok());
    let mut times = records.map(|revision| revision.record.at_ms);
    (times.find(|&set| set <= time) != Some(time)).then_some(time)
}

/// The time of the job's last run according to the log's schedule records.
pub(crate) fn last_recorded_run(state: &State, name: &str) -> Option<i64> {
    let read = |prefix: &str| {
        let value = std::str::from_utf8(state.kv_get(&format!("{prefix}{name}"))?).ok()?;
        value.split(' ').next()?.parse().ok()
    };
    read(INTERVAL_RUNS).max(read(CRON_RUNS))
}

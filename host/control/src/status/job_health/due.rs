//! When a job is due after revisions that no leader has acted on, for example because a grant is
//! missing or no node is running. In doubt, the later time applies.

use aedile_clock::UnixMillis;
use aedile_state::{Command, State};

use super::facts::Facts;
use crate::failover::losses;
use crate::model::timetable::next_cron_runs;
use crate::revisions::cron_history::{is_in_force, records, since_set};
use crate::revisions::read::{is_removed_since, numbers};
use crate::revisions::repetition::Repetition;
use crate::runs::pass_run::PassRun;
use crate::runs::resumable::{OpenRunSummary, open_run_key};
use crate::{Record, Schedule, latest_number, revision};

/// Key prefix of the last runs on an interval, and on any schedule if the job is not idempotent. A
/// value is `START_MS VERSION`.
pub const INTERVAL_RUNS: &str = "aedile/plugin-interval/";
/// Key prefix of each plugin's last completed cron time.
pub const CRON_RUNS: &str = "aedile/plugin-cron/";
/// How many of the latest revisions are considered.
const DEPTH: u64 = 20;

impl Facts {
    /// Whether they belong to a job that has since been removed.
    pub fn are_obsolete(&self, state: &State, name: &str) -> bool {
        self.revision
            .is_some_and(|number| is_removed_since(state, name, number))
    }

    /// Applies the revisions that they do not reflect yet. Returns whether there were any.
    pub fn catch_up(&mut self, state: &State, name: &str) -> bool {
        let latest = latest_number(state, name);
        if self.revision >= Some(latest) {
            return false;
        }
        let known = self.revision.unwrap_or(0);
        // An earlier release, or a database before its restore, has left only the log's records.
        let last_run = match self.revision {
            None => last_recorded_run(state, name),
            Some(_) => None,
        };
        if self.are_obsolete(state, name) {
            *self = Self::default();
        }
        let rests = Repetition::of_live(state, name).is_some_and(|live| !live.is_harmless());
        let rests_since = last_run_time(state, name).filter(|_| rests);
        let record = |number| Some(revision(state, name, number)?.ok()?.record);
        let mut in_force = record(known).map(|record| record.spec.schedule);
        for later in (known.max(latest.saturating_sub(DEPTH)) + 1..=latest).filter_map(record) {
            let is_canary = later.canary > 0;
            let is_unchanged =
                in_force.as_ref() == Some(&later.spec.schedule) && self.due.is_some();
            if !later.spec.enabled || later.removed {
                (self.due, self.waiting, self.paused) = (None, None, None);
            } else if !is_canary && !is_unchanged {
                self.due = first_run(&later, last_run, rests_since);
                in_force = Some(later.spec.schedule);
            }
        }
        self.revision = Some(latest);
        true
    }
}

/// When a revision that starts a schedule is first due after `last_run`. An interval also counts from
/// `rests_since`, although that precedes the revision.
fn first_run(record: &Record, last_run: Option<i64>, rests_since: Option<i64>) -> Option<i64> {
    let Schedule {
        cron,
        interval_ms,
        jitter_ms,
        on_demand,
    } = &record.spec.schedule;
    let last_run = last_run.filter(|time| *time >= record.at_ms);
    match (cron, last_run.max(rests_since)) {
        _ if *on_demand => None,
        (Some(cron), _) => next_cron_time(cron, last_run.unwrap_or(record.at_ms)),
        (None, None) => Some(record.at_ms),
        // Only a node knows the interval in a manifest.
        (None, Some(time)) => {
            let longest = (*interval_ms)?.saturating_add(jitter_ms.unwrap_or(0));
            Some(time.saturating_add_unsigned(longest).max(record.at_ms))
        }
    }
}

pub(super) fn next_cron_time(cron: &str, after: i64) -> Option<i64> {
    Some(next_cron_runs(cron, UnixMillis(after), 1).first()?.0)
}

/// When the job last ran according to the log. The start of a cron schedule does not count.
pub fn last_run_time(state: &State, name: &str) -> Option<i64> {
    let by_cron =
        recorded(state, CRON_RUNS, name).filter(|time| !is_revision_time(state, name, *time));
    recorded(state, INTERVAL_RUNS, name).max(by_cron)
}

fn is_revision_time(state: &State, name: &str, time: i64) -> bool {
    let records = numbers(state, name).filter_map(|number| revision(state, name, number)?.ok());
    let mut times = records.map(|revision| revision.record.at_ms);
    times.find(|set| *set <= time) == Some(time)
}

/// The same for a job that is being replaced, whose unfinished or unrecorded run counts too.
pub fn last_begun_time(state: &State, name: &str) -> Option<i64> {
    let unfinished = unfinished_run_time(state, name);
    (last_run_time(state, name).max(unfinished)).max(unrecorded_run_time(state, name))
}

/// When the metadata last lost records, if a scheduled run was due by then and no leader has ended it.
pub fn unrecorded_run_time(state: &State, name: &str) -> Option<i64> {
    let loss = losses::of_scheduled_runs(state).max()?.0;
    let records = records(state, name, latest_number(state, name));
    let mut before = records.skip_while(|record| record.at_ms > loss || !is_in_force(record));
    let mut live = before
        .next()
        .filter(|live| live.spec.enabled && !live.removed)?;
    let first = since_set(before, live.spec.schedule.cron.as_deref()).last();
    live.at_ms = first.map_or(live.at_ms, |first| first.at_ms);
    live.spec.schedule.jitter_ms = None;
    let last_run = last_recorded_run(state, name);
    let due = first_run(&live, last_run, last_run_time(state, name))?;
    if due <= loss { Some(loss) } else { None }
}

/// The time of the unfinished run of the job's schedule, or of a pass.
pub(crate) fn unfinished_run_time(state: &State, name: &str) -> Option<i64> {
    open_run_time(state, name).max(PassRun::read(state, name).map(|run| run.began))
}

/// The scheduled time of the job's unfinished run.
pub(crate) fn open_run_time(state: &State, name: &str) -> Option<i64> {
    let open = OpenRunSummary::parse(state.kv_get(&open_run_key(name))?)?;
    open.identity.scheduled_at
}

/// The command that gives a job the last run of one that it replaces, unless its own is later.
pub fn inherit_last_run(state: &State, heir: &str, former: &str) -> Option<Command> {
    let time = last_begun_time(state, former)?;
    if last_run_time(state, heir) >= Some(time) {
        return None;
    }
    Some(Command::PutKv {
        key: format!("{INTERVAL_RUNS}{heir}"),
        value: format!("{time} {former}").into(),
    })
}

/// The version that made a job's last run, or the name of the job from which it has inherited that run.
pub(crate) fn last_runner<'a>(state: &'a State, name: &str) -> Option<&'a str> {
    let value = std::str::from_utf8(state.kv_get(&format!("{INTERVAL_RUNS}{name}"))?).ok()?;
    Some(value.split_once(' ')?.1)
}

/// The command that moves a job's last run forward to `time`. It keeps the recorded version, because
/// a leader before Aedile 0.2.0 starts a run if that differs.
pub(crate) fn advance_last_run(state: &State, name: &str, time: i64) -> Option<Command> {
    let version = last_runner(state, name).unwrap_or("-");
    if recorded(state, INTERVAL_RUNS, name) >= Some(time) {
        return None;
    }
    Some(Command::PutKv {
        key: format!("{INTERVAL_RUNS}{name}"),
        value: format!("{time} {version}").into(),
    })
}

/// The time of the job's last run according to the log's schedule records.
pub fn last_recorded_run(state: &State, name: &str) -> Option<i64> {
    recorded(state, INTERVAL_RUNS, name).max(recorded(state, CRON_RUNS, name))
}

pub(crate) fn recorded(state: &State, prefix: &str, name: &str) -> Option<i64> {
    let value = std::str::from_utf8(state.kv_get(&format!("{prefix}{name}"))?).ok()?;
    value.split(' ').next()?.parse().ok()
}

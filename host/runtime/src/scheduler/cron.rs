//! Cron scheduling that survives a change of leader.
//!
//! The time of the last completed run is stored in the replicated map, so the next leader
//! can detect missed runs. `catch_up` decides what becomes of them.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_control::model::elapsed;
use aedile_control::model::timetable::{Cron, Timetable};
use aedile_control::revisions::cron_history::{is_in_force, records, since_set};
use aedile_control::revisions::upgrade::former_offset;
use aedile_control::status::job_health::due::CRON_RUNS as DONE_PREFIX;
use aedile_control::{Origin, Problem, Record};
use aedile_guard::Guards;
use aedile_guard::backend::Backend;
use aedile_state::{Command, State};

use super::{last_run, open_run};
use crate::source::{JobSet, LoadedJob};

/// Key prefix of the schedule that the last run belongs to. It is empty while none is in force.
const SCHEDULE_PREFIX: &str = "aedile/plugin-cron-schedule/";
/// Key prefix of `TIME OFFSET`: the zone's offset at that time, by the rules that its leader had.
/// Without it, the rules of Aedile 0.1.3 apply.
const OFFSET_PREFIX: &str = "aedile/plugin-cron-offset/";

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
    let left = elapsed(now.0, slot.0);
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

/// The recorded time up to which runs have ended, if it is plausible.
pub(super) fn noted(state: &State, name: &str, now: UnixMillis) -> Option<UnixMillis> {
    let time = UnixMillis(parse_time(state.kv_get(&format!("{DONE_PREFIX}{name}"))?)?);
    if last_run::is_plausible(time, now) {
        Some(time)
    } else {
        None
    }
}

/// The same local time as `noted` by this node's zone rules, so that a correction of the rules
/// neither repeats nor skips a run.
fn under_current_rules(state: &State, name: &str, cron: &Cron, noted: UnixMillis) -> UnixMillis {
    let stored = state.kv_get(&format!("{OFFSET_PREFIX}{name}"));
    let stored = stored
        .and_then(|value| parse_time(value.strip_prefix(format!("{} ", noted.0).as_bytes())?));
    let offset = stored.and_then(|seconds| seconds.try_into().ok());
    let offset = offset.filter(|seconds| (-86_400..86_400).contains(seconds));
    cron.carried_over(noted, offset.unwrap_or_else(|| former_offset(cron, noted)))
}

fn recorded_schedule<'a>(state: &'a State, name: &str) -> Option<&'a [u8]> {
    state.kv_get(&format!("{SCHEDULE_PREFIX}{name}"))
}

fn parse_time(value: &[u8]) -> Option<i64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// The keys of the plugin's records that cannot be read.
pub(super) fn damaged_keys(state: &State, name: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let done = format!("{DONE_PREFIX}{name}");
    if (state.kv_get(&done)).is_some_and(|value| parse_time(value).is_none()) {
        keys.push(done);
    }
    let is_damaged = |text: &[u8]| !text.is_empty() && !text.starts_with(b"cron ");
    if recorded_schedule(state, name).is_some_and(is_damaged) {
        keys.push(format!("{SCHEDULE_PREFIX}{name}"));
    }
    keys
}

/// Whether the recorded time belongs to another schedule.
pub(crate) fn has_changed(state: &State, loaded: &LoadedJob) -> bool {
    recorded_schedule(state, loaded.name())
        .is_some_and(|text| text != loaded.timetable.text().as_bytes())
}

/// The time up to which the runs of the current schedule have ended, if that is recorded.
fn last_ended(
    state: &State,
    loaded: &LoadedJob,
    cron: &Cron,
    now: UnixMillis,
) -> Option<UnixMillis> {
    let noted = noted(state, loaded.name(), now).filter(|_| !has_changed(state, loaded))?;
    Some(under_current_rules(state, loaded.name(), cron, noted))
}

/// The periods that have cron times without a run, and that a disable has since followed; newest
/// first. Each starts after its first time, and includes its second.
pub(super) fn due_before_disable(
    state: &State,
    loaded: &LoadedJob,
    cron: &Cron,
    now: UnixMillis,
) -> Vec<(UnixMillis, UnixMillis)> {
    let ended = last_ended(state, loaded, cron, now);
    let in_force = records(state, loaded.name(), loaded.revision.unwrap_or(0)).filter(is_in_force);
    let (mut periods, mut end) = (Vec::new(), None);
    for record in in_force.take_while(|record| has_same_cron(record, loaded)) {
        let set = UnixMillis(record.at_ms);
        if let Some(end) = end.filter(|_| record.spec.enabled) {
            periods.push((ended.unwrap_or(set).max(set), end));
        }
        if end.is_some() || !record.spec.enabled {
            end = Some(set);
        }
        if Some(set) <= ended {
            break;
        }
    }
    periods.retain(|&(start, end)| cron.after(start).is_some_and(|time| time <= end.min(now)));
    periods
}

fn has_same_cron(record: &Record, loaded: &LoadedJob) -> bool {
    let cron = &record.spec.schedule.cron;
    !record.removed && cron.is_some() && *cron == loaded.settings.schedule.cron
}

/// The time up to which no run is owed: the last completed run, or when the schedule was set.
/// `None` if neither is known.
pub(crate) fn done(
    state: &State,
    loaded: &LoadedJob,
    cron: &Cron,
    now: UnixMillis,
) -> Option<UnixMillis> {
    let changed = has_changed(state, loaded);
    let noted = last_ended(state, loaded, cron, now);
    let mut records = records(state, loaded.name(), loaded.revision.unwrap_or(0));
    // A revision without a schedule says nothing about a change to the node's own settings.
    let set = records
        .next()
        .filter(|newest| !changed || newest.spec.schedule.cron.is_some())
        .map(|newest| {
            let mut earlier = since_set(records, newest.spec.schedule.cron.as_deref());
            let mut since = newest.at_ms;
            // Revisions from before the last run cannot change the result.
            while noted < Some(UnixMillis(since))
                && let Some(record) = earlier.next()
            {
                since = record.at_ms;
            }
            since
        });
    let set = set
        .map(UnixMillis)
        .filter(|time| last_run::is_plausible(*time, now));
    noted.max(set)
}

/// The command that records the current schedule, unless it is recorded already.
pub(super) fn begin(state: &State, loaded: &LoadedJob) -> Option<Command> {
    let (name, text) = (loaded.name(), loaded.timetable.text());
    if recorded_schedule(state, name) == Some(text.as_bytes()) {
        return None;
    }
    Some(last_run::put(SCHEDULE_PREFIX, name, text))
}

/// A directory or built-in plugin, without its module.
#[derive(Debug)]
pub(super) struct LocalPlugin {
    origin: Origin,
    is_idempotent: bool,
}

pub(super) type LocalPlugins = BTreeMap<String, LocalPlugin>;

pub(super) fn local(set: &JobSet) -> impl Iterator<Item = &LoadedJob> {
    let plugins = set.plugins.values().map(AsRef::as_ref);
    plugins.filter(|plugin: &&LoadedJob| plugin.revision.is_none() && !plugin.canary_only)
}

pub(super) fn local_plugins(set: &JobSet) -> LocalPlugins {
    let mut plugins = LocalPlugins::new();
    for plugin in local(set) {
        let entry = LocalPlugin {
            origin: plugin.origin.clone(),
            is_idempotent: plugin.is_idempotent(),
        };
        plugins.insert(plugin.name().to_owned(), entry);
    }
    plugins
}

/// The plugins whose files have disappeared. One that is merely absent or fails to load here may be
/// running on the next leader.
pub(super) fn removed<'a>(
    before: &'a LocalPlugins,
    now: &'a JobSet,
) -> impl Iterator<Item = &'a str> {
    before
        .iter()
        .filter(|(name, _)| !now.plugins.contains_key(*name))
        .filter(|(name, plugin)| !has_problem(now, name, &plugin.origin))
        .map(|(name, _)| name.as_str())
}

pub(super) fn has_problem(set: &JobSet, name: &str, origin: &Origin) -> bool {
    let is_own =
        |problem: &Problem| problem.origin == *origin || problem.plugin.as_deref() == Some(name);
    set.problems.iter().any(is_own)
}

/// Records that directory and built-in plugins are disabled, removed or no longer on a cron
/// schedule, so that they do not make up for that time later. For a deployed plugin, its
/// revisions show this. Returns whether everything is recorded.
pub(super) async fn suspend_inactive<B: Backend>(
    guards: &Guards<B>,
    before: &LocalPlugins,
    now: &JobSet,
) -> bool {
    let present = local(now).map(|plugin| {
        if plugin.settings.enabled {
            (plugin.name(), Some(&plugin.timetable))
        } else {
            (plugin.name(), None)
        }
    });
    let view = guards.backend.latest();
    let mut commands = Vec::new();
    for (name, timetable) in present.chain(removed(before, now).map(|name| (name, None))) {
        let follows_cron = matches!(timetable, Some(Timetable::Cron(_)));
        if !follows_cron
            && recorded_schedule(&view.state, name).is_some_and(|schedule| !schedule.is_empty())
        {
            commands.push(Command::PutKv {
                key: format!("{SCHEDULE_PREFIX}{name}"),
                value: Vec::new(),
            });
        }
        if timetable.is_none() && before.get(name).is_some_and(|plugin| plugin.is_idempotent) {
            commands.extend(last_run::forget(&view.state, name));
        }
    }
    for name in removed(before, now) {
        // The unfinished run of any other plugin goes on if its file returns.
        if before[name].is_idempotent && view.state.kv_get(&open_run::key(name)).is_some() {
            commands.extend(open_run::forget(name));
        }
    }
    guards.write_own_keys(commands).await.is_ok()
}

/// The commands that record that the runs up to `done` have ended.
pub(super) fn note(name: &str, cron: &Cron, done: UnixMillis) -> Vec<Command> {
    let mut commands = vec![last_run::put(DONE_PREFIX, name, done.0.to_string())];
    let offset = cron.offset_at(done);
    if offset != 0 || former_offset(cron, done) != 0 {
        commands.push(last_run::put(
            OFFSET_PREFIX,
            name,
            format!("{} {offset}", done.0),
        ));
    }
    commands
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
    fn corrected_zone_rules_neither_repeat_nor_skip_a_run() {
        // From 2027-01-01T00:00:00Z.
        let hour = |hours: i64| ms(1_798_761_600 + hours * 3600);
        for (text, released_run, next_runs) in [
            ("0 9 * * * Africa/Casablanca", 8, [33, 57]),
            ("0 * * * * Africa/Casablanca", 8, [9, 10]),
            ("0 9,10 * * * America/Vancouver", 17, [17, 40]),
            ("0 9 * * * Europe/Berlin", 8, [32, 56]),
        ] {
            let cron = Cron::parse(text).expect("an expression");
            let (mut state, mut done) = (State::new(), hour(released_run));
            for expected in next_runs {
                done = cron
                    .after(under_current_rules(&state, "job", &cron, done))
                    .expect("it comes");
                assert_eq!(done, hour(expected), "{text}");
                for command in note("job", &cron, done) {
                    state.apply(&command).expect("a write");
                }
            }
        }
    }

    #[test]
    fn a_near_run_is_waited_for() {
        let every = Cron::parse("*/5 * * * * *").expect("an expression");
        let due = next(&every, ms(60), UnixMillis(61_000)).expect("it comes");
        assert_eq!(due.slot, Some(ms(65)));
        assert_eq!(due.wait, Duration::from_secs(4));
    }
}

//! Since when a job has followed its cron schedule, also under a former name.
//!
//! The key `aedile/plugin-cron-heir/NAME` holds a `Handover`. It is written before the former job is
//! removed, so that job may still complete some of those times.

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use crate::status::job_health::due::{CRON_RUNS, open_run_time, recorded};
use crate::{Record, Revision, latest_number, revision};

#[derive(Debug, Serialize, Deserialize)]
struct Handover {
    /// The first revision under the new name.
    revision: u64,
    former: String,
    /// When the former job's schedule began, in Unix milliseconds.
    since: i64,
}

fn key(plugin: &str) -> String {
    format!("aedile/plugin-cron-heir/{plugin}")
}

/// Revision `newest` and the readable ones before it, newest first. Each has the time at which its
/// schedule starts.
pub fn records(state: &State, plugin: &str, newest: u64) -> impl Iterator<Item = Record> {
    (1..=newest).rev().map_while(move |number| {
        let mut revision = revision(state, plugin, number)?.ok()?;
        revision.record.at_ms = schedule_start(state, plugin, &revision);
        Some(revision.record)
    })
}

/// A canary's schedule is not in force.
pub fn is_in_force(record: &Record) -> bool {
    record.canary == 0 || !record.spec.enabled
}

/// The latest revision that is neither a canary nor a removal.
pub fn last_in_force(state: &State, plugin: &str) -> Option<Record> {
    let mut records = records(state, plugin, latest_number(state, plugin));
    records.find(|record| record.canary == 0 && !record.removed)
}

/// These [`records`], back to the one that has set or enabled `cron`.
pub fn since_set(
    records: impl Iterator<Item = Record>,
    cron: Option<&str>,
) -> impl Iterator<Item = Record> {
    records.filter(is_in_force).take_while(move |record| {
        record.spec.enabled && !record.removed && record.spec.schedule.cron.as_deref() == cron
    })
}

/// The command that lets `next`, the next revision of `heir`, continue the cron schedule of `former`.
/// `None` unless both are enabled, and have the same one.
pub fn inherit_cron_times(
    state: &State,
    heir: &str,
    next: &Record,
    former: &str,
) -> Option<Command> {
    let cron = next
        .spec
        .schedule
        .cron
        .as_deref()
        .filter(|_| next.spec.enabled)?;
    let records = records(state, former, latest_number(state, former));
    let first = since_set(records, Some(cron)).last()?;
    let handover = Handover {
        revision: latest_number(state, heir) + 1,
        former: former.to_owned(),
        since: first.at_ms,
    };
    Some(Command::PutKv {
        key: key(heir),
        value: serde_json::json!(handover).to_string().into(),
    })
}

/// The time after which a revision owes its cron times: its own, unless it has inherited earlier ones.
fn schedule_start(state: &State, plugin: &str, revision: &Revision) -> i64 {
    let stored = state.kv_get(&key(plugin));
    let handover = stored.and_then(|value| serde_json::from_slice::<Handover>(value).ok());
    match handover.filter(|handover| handover.revision == revision.number) {
        Some(Handover { former, since, .. }) => {
            let begun = recorded(state, CRON_RUNS, &former).max(open_run_time(state, &former));
            begun.unwrap_or(since).max(since).min(revision.record.at_ms)
        }
        None => revision.record.at_ms,
    }
}

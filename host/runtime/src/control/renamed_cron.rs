//! Hands the cron times that are due from a job to its rename.
//!
//! The key `aedile/plugin-cron-heir/NAME` holds a [`Handover`]. It is written before the former job is
//! removed, so that job may still complete some of those times.

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::job_health::due::{CRON_RUNS, open_run_time, recorded};
use super::{Record, Revision, history, latest_number};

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

/// The command that lets `next`, the next revision of `heir`, continue the cron schedule of `former`.
/// `None` unless both are enabled, and have the same one.
pub fn inherit_cron_times(
    state: &State,
    heir: &str,
    next: &Record,
    former: &str,
) -> Option<Command> {
    let cron = next.schedule.cron.as_ref().filter(|_| next.enabled)?;
    let has_it = |Revision { record, .. }: &Revision| {
        record.enabled && !record.removed && record.schedule.cron.as_ref() == Some(cron)
    };
    let newest_first = history(state, former)
        .into_iter()
        .rev()
        .map_while(Result::ok);
    // A canary's schedule is not in force.
    let in_force =
        newest_first.filter(|Revision { record, .. }| record.canary == 0 || !record.enabled);
    let first = in_force.take_while(has_it).last()?;
    let handover = Handover {
        revision: latest_number(state, heir) + 1,
        former: former.to_owned(),
        since: schedule_start(state, former, &first),
    };
    Some(Command::PutKv {
        key: key(heir),
        value: serde_json::json!(handover).to_string().into(),
    })
}

/// The time after which a revision owes its cron times: its own, unless it has inherited earlier ones.
pub(crate) fn schedule_start(state: &State, plugin: &str, revision: &Revision) -> i64 {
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

//! Decides what to report, and when. It makes no host call.

use std::collections::VecDeque;
use std::time::Duration;

use aedile_plugin::{Condition, Incident, JobHealth, RunTrigger, TimestampMs, fingerprint};

use crate::record::{Kind, Record, Records};

/// A message waits until no further job has changed for this long.
const QUIET: Duration = Duration::from_secs(10);
/// It waits no longer than this in all.
const MAX_GATHERING: Duration = Duration::from_mins(2);
/// The host begins the reason with this if only a freeze has made a job late.
const AFTER_FREEZE: &str = "after a freeze, ";
/// After this long, the host alerts on a failure that is not permanent.
const HOST_WAIT: Duration = Duration::from_mins(5);
/// A job can be missing for a while, for example because the leader lacks its file.
const FORGET_AFTER: Duration = Duration::from_hours(24);
/// The incident of a job that has been missing for this long is resolved.
const RESOLVE_AFTER: Duration = Duration::from_mins(5);

/// What a receiver makes of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// It shows them, several in a message.
    Messages,
    /// It takes them one by one. A problem pages someone, and stays open until its end is sent.
    Incidents,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Context {
    pub(crate) now: TimestampMs,
    /// What had ended by this time is old news.
    pub(crate) watching_since: TimestampMs,
    pub(crate) wait: Option<Duration>,
    pub(crate) medium: Medium,
    pub(crate) trigger: RunTrigger,
}

#[derive(Debug)]
pub(crate) struct Decision {
    /// With the new events.
    pub(crate) records: Records,
    /// The jobs whose pending events are to be sent now, in that order.
    pub(crate) due: VecDeque<String>,
}

/// Compares the health of the watched jobs with what is known of them.
pub(crate) fn decide(mut known: Records, jobs: &[JobHealth], context: Context) -> Decision {
    let mut records = Records::new();
    for job in jobs {
        let mut record = known.remove(&job.name).unwrap_or_default();
        record.missing = None;
        note_missed_problem(&mut record, job, context);
        note_rollback(&mut record, job, context);
        note_condition(&mut record, job, context);
        if !record.pending.is_empty() {
            record.waiting.get_or_insert(context.now);
        }
        if record != Record::default() {
            records.insert(job.name.clone(), record);
        }
    }
    for (name, mut record) in known {
        let absence = between(*record.missing.get_or_insert(context.now), context.now);
        if context.medium == Medium::Incidents && absence >= RESOLVE_AFTER {
            record.end(Kind::Off);
        }
        if !record.pending.is_empty() || absence < FORGET_AFTER {
            records.insert(name, record);
        }
    }
    Decision {
        due: due(&records, context),
        records,
    }
}

/// Notes a problem that began and ended between two ticks.
fn note_missed_problem(record: &mut Record, job: &JobHealth, context: Context) {
    let Some(incident) = &job.resolved else {
        return;
    };
    let is_known = incident.since <= record.since || record.caught_up == Some(incident.since);
    let is_old = incident.until <= context.watching_since;
    if is_known || is_old || is_waited_out(incident, context.wait) {
        return;
    }
    let Some(kind) = problem(incident.condition) else {
        return;
    };
    record.caught_up = Some(incident.since);
    let would_page_for_nothing = (context.medium, kind) == (Medium::Incidents, Kind::Late);
    if would_page_for_nothing || is_after_freeze(incident.condition, &incident.reason) {
        return;
    }
    let has_worsened = (record.open, kind) == (Some(Kind::Late), Kind::Failing);
    if !has_worsened {
        record.end(Kind::Recovered);
    }
    record.begin(kind, incident.since, &incident.reason);
}

fn is_after_freeze(condition: Condition, reason: &str) -> bool {
    condition == Condition::Late && reason.starts_with(AFTER_FREEZE)
}

/// Whether a failure alerted only because the host is less patient. A shorter one was permanent.
fn is_waited_out(incident: &Incident, wait: Option<Duration>) -> bool {
    let length = between(incident.since, incident.until);
    incident.condition == Condition::Failing
        && wait.is_some_and(|wait| (HOST_WAIT..wait).contains(&length))
}

/// Nothing would resolve the incident of a rollback, and it would absorb the job's next failure.
fn note_rollback(record: &mut Record, job: &JobHealth, context: Context) {
    if let Some(rollback) = &job.rollback
        && context.medium == Medium::Messages
        && rollback.at > context.watching_since
        && record.rolled_back != Some(rollback.at)
    {
        record.rolled_back = Some(rollback.at);
        let reason = format!("revision {}: {}", rollback.revision, rollback.reason);
        record.push(Kind::RolledBack, rollback.at, &reason);
    }
}

fn note_condition(record: &mut Record, job: &JobHealth, context: Context) {
    let since = job.since.unwrap_or(record.since);
    let is_another_problem = since != record.since && job.last_success >= Some(record.since);
    match job.condition {
        Condition::Off => record.end(Kind::Off),
        Condition::Ok => record.end(Kind::Recovered),
        Condition::Late | Condition::Failing if is_another_problem => record.end(Kind::Recovered),
        Condition::Late | Condition::Failing | Condition::New => {}
    }
    match problem(job.condition) {
        Some(kind) if record.open == Some(kind) && !record.lacks_run_of(&job.reason) => {
            record.since = since;
        }
        Some(kind) if is_alerting(job, context) => record.begin(kind, since, &job.reason),
        _ => {}
    }
}

fn problem(condition: Condition) -> Option<Kind> {
    match condition {
        Condition::Failing => Some(Kind::Failing),
        Condition::Late => Some(Kind::Late),
        Condition::Ok | Condition::New | Condition::Off => None,
    }
}

fn is_alerting(job: &JobHealth, context: Context) -> bool {
    match (job.condition, job.since, context.wait) {
        (Condition::Failing, Some(since), Some(wait)) => {
            job.permanent || between(since, context.now) >= wait
        }
        _ => job.alerting && !is_after_freeze(job.condition, &job.reason),
    }
}

/// The longest wait comes first, and jobs that have been refused come last.
fn due(records: &Records, context: Context) -> VecDeque<String> {
    let (mut refused, mut others): (Vec<_>, Vec<_>) = records
        .iter()
        .filter(|(_, record)| !record.pending.is_empty())
        .partition(|(_, record)| record.is_refused);
    let waiting = others.iter().filter_map(|(_, record)| record.waiting);
    let mut waits = waiting.map(|since| between(since, context.now));
    let is_gathering =
        waits.clone().any(|wait| wait < QUIET) && waits.all(|wait| wait < MAX_GATHERING);
    let may_gather = (context.medium, context.trigger) == (Medium::Messages, RunTrigger::Schedule);
    // A tick that only gathers would succeed, which ends the notifier's own failure.
    if is_gathering && may_gather && refused.is_empty() {
        return VecDeque::new();
    }
    others.sort_by_key(|(_, record)| record.waiting);
    // A tick tries only some of them, and a varying order gives each its turn without a write.
    refused.sort_by_cached_key(|(name, _)| fingerprint((context.now, name)));
    let jobs = others.into_iter().chain(refused);
    jobs.map(|(name, _)| name.clone()).collect()
}

/// In either direction, so that a clock that is set back cannot hold a message for long.
pub(crate) fn between(one: TimestampMs, other: TimestampMs) -> Duration {
    Duration::from_millis(one.abs_diff(other))
}

//! Bounds the time since which a job has had a due run that has not started.

use std::ops::Range;

use aedile_ops::runs::RequestedRun;

use super::attempts::{counts, is_certain};
use super::{REFRESH, VISIBLE};
use crate::jobs::probe::End;
use crate::jobs::trace::time_of;
use crate::jobs::{Era, Harm, Schedule, Time, secs};

/// For a job that is neither failing nor off during `sampled`.
pub(super) fn due(
    era: &Era,
    requests: &[RequestedRun],
    sampled: &Range<Time>,
) -> Option<Range<Time>> {
    let active = last_activity(era, sampled.end);
    if let Some(latest) = next_run(era.job.schedule, active) {
        return Some(earliest(era, sampled)?..latest);
    }
    let waiting = requests.iter().filter(|request| {
        let is_open = request
            .ended
            .is_none_or(|ended| sampled.start < time_of(ended) + VISIBLE);
        request.plugin == era.job.name && is_open
    });
    let requested = waiting.map(|request| time_of(request.at)).min()?;
    Some(requested..requested.max(active))
}

fn next_run(schedule: Schedule, after: Time) -> Option<Time> {
    match schedule {
        Schedule::OnDemand => None,
        Schedule::Interval(interval) => Some(after + interval),
        Schedule::Cron(period) => Some(secs(
            (after.as_secs() + 1).next_multiple_of(period.as_secs()),
        )),
    }
}

fn earliest(era: &Era, sampled: &Range<Time>) -> Option<Time> {
    let schedule = era.job.schedule;
    let last = era.ticks.iter().rfind(|tick| {
        // A tick that changes nothing is stored only with the next refresh.
        let unstored = tick.ended..sampled.end.min(tick.ended + REFRESH);
        counts(era, tick)
            && is_certain(era, tick)
            && tick.ended + VISIBLE <= sampled.start
            && era.disturbances.worst(unstored) != Some(Harm::Loss)
    });
    let mut due = match last {
        Some(tick) if tick.has_succeeded() && tick.end != Some(End::More) => {
            next_run(schedule, tick.began)?
        }
        Some(tick) => tick.began,
        None => era.revisions[0].at,
    };
    if let (Schedule::Interval(_), Some(tick)) = (schedule, last) {
        let changes = era.changes_in(tick.began..sampled.end);
        due = changes.map(|(_, new)| new.at).fold(due, Time::min);
    }
    // No run is due while a job is off.
    let enables = era
        .changes()
        .filter(|(old, new)| !old.enabled && new.at <= sampled.start);
    Some(enables.map(|(_, new)| new.at).fold(due, Time::max))
}

/// The time of the last revision, or the end of the last tick.
fn last_activity(era: &Era, now: Time) -> Time {
    let ticks = era
        .ticks
        .iter()
        .filter(|tick| tick.began <= now && counts(era, tick));
    ticks
        .map(|tick| era.end_of(tick))
        .fold(era.revision_at(now).at, Time::max)
}

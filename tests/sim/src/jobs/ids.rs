//! J4 and J5: runs and ids correspond one to one, in the ticks and in the history.

use std::collections::BTreeMap;

use super::probe::End;
use super::trace::{RECORDING, Run, Tick, Trigger, time_of};
use super::{Era, Findings, Harm, Schedule, Time};

/// What tells a job's runs apart, other than their ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Origin<'a> {
    Scheduled(Time),
    Input(&'a str),
    PlainRequest,
}

/// `None` if the trigger, the scheduled time and the input contradict each other.
fn origin<'a>(era: &Era, tick: &'a Tick, run: &Run) -> Option<Origin<'a>> {
    let fits = |time: Time| match era.job.schedule {
        Schedule::Cron(period) => time.as_millis().is_multiple_of(period.as_millis()),
        Schedule::Interval(_) => true,
        Schedule::OnDemand => false,
    };
    match (run.trigger, run.scheduled, &tick.input) {
        (Trigger::Request, None, Some(input)) => Some(Origin::Input(input)),
        (Trigger::Request, None, None) => Some(Origin::PlainRequest),
        (Trigger::Request | Trigger::Schedule, Some(time), None) if fits(time) => {
            Some(Origin::Scheduled(time))
        }
        _ => None,
    }
}

fn is_well_formed(id: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=64).contains(&id.len()) && id.bytes().all(is_allowed) && id != "dry-run"
}

pub(super) fn check(eras: &[Era], findings: &mut Findings) {
    let (mut readers, mut ids) = (BTreeMap::new(), BTreeMap::new());
    for era in eras {
        for (tick, run) in with_runs(&era.dry_runs).filter(|(_, run)| run.id != "dry-run") {
            findings.violation(
                tick.began,
                "J5",
                &era.job,
                &format!("{tick} was a dry run, but read {run:?}"),
            );
        }
        for (tick, run) in with_runs(&era.ticks) {
            let Some(origin) = origin(era, tick, run).filter(|_| is_well_formed(&run.id)) else {
                findings.violation(
                    tick.began,
                    "J4",
                    &era.job,
                    &format!("{tick} cannot belong to {run:?}"),
                );
                continue;
            };
            let key = (&era.job.name, origin);
            let id = *ids.entry(key).or_insert(&run.id);
            if origin != Origin::PlainRequest && *id != run.id {
                let message = format!("{origin:?} had the id {id}, but {tick} read {}", run.id);
                findings.violation(tick.began, "J4", &era.job, &message);
            }
            match readers.insert(&run.id, (key, tick)) {
                // A run on an interval gets its scheduled time only from its first tick.
                Some(((job, Origin::Scheduled(_)), earlier))
                    if *job == era.job.name
                        && matches!(era.job.schedule, Schedule::Interval(_))
                        && earlier.began < era.period.start =>
                {
                    let event = "J5: a run on an interval had its old id after a restore";
                    findings.events.push(event);
                }
                Some((other, _)) if other != key => {
                    let message = format!("{other:?} and {key:?} share the id {}", run.id);
                    findings.violation(tick.began, "J5", &era.job, &message);
                }
                Some((_, earlier)) => count(era, earlier, tick, findings),
                None => {}
            }
            let stands_in = run.trigger == Trigger::Request && run.scheduled.is_some();
            findings.event_if(stands_in, "J5: a request stood in for a scheduled run");
            check_recorded(era, tick, run, findings);
        }
        check_endings(era, findings);
    }
}

fn with_runs(ticks: &[Tick]) -> impl Iterator<Item = (&Tick, &Run)> {
    ticks
        .iter()
        .filter_map(|tick| Some((tick, tick.run.as_ref()?)))
}

/// Counts what two ticks with the same id have shown.
fn count(era: &Era, earlier: &Tick, tick: &Tick, findings: &mut Findings) {
    let is_replay = earlier.began < era.period.start;
    findings.events.push(match era.job.schedule {
        _ if is_replay && tick.input.is_some() => "J5: a request had its old id after a restore",
        Schedule::Cron(_) if is_replay => "J5: a cron time had its old id after a restore",
        _ if earlier.machine != tick.machine => "J4: an id outlasted a leader",
        _ if earlier.version != tick.version => "J4: an id outlasted a version",
        _ => return,
    });
}

fn check_recorded(era: &Era, tick: &Tick, run: &Run, findings: &mut Findings) {
    if tick.end != Some(End::Done)
        || era.disturbances.worst(tick.began..tick.ended + RECORDING) == Some(Harm::Loss)
    {
        return;
    }
    if era
        .history
        .iter()
        .any(|entry| entry.detail["run_id"] == run.id)
    {
        findings.events.push("J4: the history showed an id");
    } else {
        findings.violation(
            tick.ended,
            "J4",
            &era.job,
            &format!("the history lacks the id {} of {tick}", run.id),
        );
    }
}

/// A run that the history calls missed has no scheduled tick, and a failed one has no later one.
fn check_endings(era: &Era, findings: &mut Findings) {
    for entry in &era.history {
        let at = time_of(entry.ended.0);
        let has_deadline = era.job.deadline.is_some();
        let (rule, is_possible, quiet_from) = match entry.outcome.as_str() {
            "missed" => ("J7", has_deadline, Time::ZERO),
            "failed" => (
                "J6",
                has_deadline || era.job.attempts.is_some(),
                at + super::trace::LAG,
            ),
            _ => continue,
        };
        let has_ticked = with_runs(&era.ticks).any(|(tick, run)| {
            run.trigger == Trigger::Schedule
                && entry.detail["run_id"] == run.id
                && tick.began > quiet_from
        });
        if !is_possible || has_ticked {
            let message = format!(
                "the entry `{}` at {at:.3?} is untrue: {}",
                entry.outcome, entry.summary
            );
            findings.violation(at, rule, &era.job, &message);
        }
    }
}

//! J2 to J8: when each scheduled tick begins, and to which run it belongs.
//!
//! A fault can hide whether a result was stored. The check therefore keeps every [`Expectation`]
//! that the manual allows, and a tick must meet one of them.

use std::collections::BTreeSet;
use std::time::Duration;

use super::expectations::{Expectation, OpenRun, Reason, Rules};
use super::probe::End;
use super::trace::{LAG, Tick, Trigger};
use super::{Era, Findings, Harm, Schedule, Time, secs};

/// How far a node's estimate of the database clock may be off, including the start of a tick.
const CLOCK: Duration = Duration::from_millis(150);

/// A rule, and how it was broken.
type Breach = (&'static str, String);

pub(super) fn check(era: &Era, findings: &mut Findings) {
    let mut ticks = era.ticks.iter().filter(|tick| tick.input.is_none());
    let (Schedule::Cron(period) | Schedule::Interval(period)) = era.job.schedule else {
        if let Some(tick) = ticks.find(|tick| era.trigger_of(tick) == Some(Trigger::Schedule)) {
            findings.violation(
                tick.began,
                "T3",
                &era.job,
                &format!("nobody asked for {tick}"),
            );
        }
        return;
    };
    let rules = Rules::new(era, period);
    let mut expected = rules.initial();
    for tick in ticks {
        expected = rules.until(expected, tick.began);
        match era.trigger_of(tick) {
            Some(Trigger::Schedule) => match advance(&rules, &expected, tick, findings) {
                Ok(next) => expected = next,
                Err((rule, message)) => {
                    return findings.violation(tick.began, rule, &era.job, &message);
                }
            },
            Some(Trigger::Request | Trigger::Pass) => {
                let all = expected.iter();
                expected = all
                    .flat_map(|before| rules.after_request(before, tick))
                    .collect();
            }
            None => {
                let if_scheduled = advance(&rules, &expected, tick, &mut Findings::default());
                expected.extend(if_scheduled.unwrap_or_default());
            }
        }
    }
    let end = era.period.end;
    let expected = rules.until(expected, end);
    let verdicts = expected
        .iter()
        .map(|expectation| check_not_overdue(&rules, expectation, end));
    if let Err((rule, message)) = any_of(verdicts) {
        findings.violation(end, rule, &era.job, &message);
    }
}

/// The successes if there are any, and otherwise all breaches under the rule of the first.
fn any_of<T>(verdicts: impl Iterator<Item = Result<T, Breach>>) -> Result<Vec<T>, Breach> {
    let (mut met, mut rules, mut messages) = (Vec::new(), Vec::new(), Vec::new());
    for verdict in verdicts {
        match verdict {
            Ok(value) => met.push(value),
            Err((rule, message)) => {
                rules.push(rule);
                messages.push(message);
            }
        }
    }
    messages.dedup();
    if met.is_empty() {
        Err((rules[0], messages.join(", or ")))
    } else {
        Ok(met)
    }
}

/// What may follow a scheduled tick.
fn advance(
    rules: &Rules,
    expected: &BTreeSet<Expectation>,
    tick: &Tick,
    findings: &mut Findings,
) -> Result<BTreeSet<Expectation>, Breach> {
    let verdicts = expected
        .iter()
        .map(|expectation| Ok((expectation, admit(rules, expectation, tick)?)));
    let met = any_of(verdicts).map_err(|(rule, message)| (rule, format!("{tick}: {message}")))?;
    if met.iter().all(|(other, _)| other.reason == met[0].0.reason) {
        count(rules.era, met[0].0, tick, findings);
    }
    Ok(met
        .iter()
        .flat_map(|(before, run)| rules.after_tick(before, run, tick))
        .collect())
}

fn check_not_overdue(rules: &Rules, expected: &Expectation, now: Time) -> Result<(), Breach> {
    let Expectation { reason, latest, .. } = expected;
    let outcome = match reason {
        Reason::Exhausted | Reason::Expired => Some("failed"),
        Reason::Missed => Some("missed"),
        _ => None,
    };
    if let Some(outcome) = outcome
        && rules.era.lacks_entry(outcome, expected.since..now)
    {
        return Err((
            reason.rule(),
            format!("the history lacks a `{outcome}` run ({reason:?})"),
        ));
    }
    if now > rules.obstacles.after_calm(*latest, LAG) {
        return Err((
            reason.rule(),
            format!("a tick was due by {latest:.3?} ({reason:?})"),
        ));
    }
    Ok(())
}

/// The run of a tick that meets the expectation.
fn admit(rules: &Rules, expected: &Expectation, tick: &Tick) -> Result<OpenRun, Breach> {
    let Expectation {
        reason, earliest, ..
    } = expected;
    let era = rules.era;
    if tick.began + CLOCK < *earliest {
        let is_repeat = *reason == Reason::Completed && era.moves_in(expected.since..tick.began);
        let rule = if is_repeat { "J3" } else { reason.rule() };
        return Err((
            rule,
            format!("nothing was due before {earliest:.3?} ({reason:?})"),
        ));
    }
    check_not_overdue(rules, expected, tick.began)?;
    let run = match &expected.open {
        Some(open) => continued(rules, open, tick)?,
        None => started(rules, expected, tick)?,
    };
    if let Some((time, deadline)) = run.cron_time.zip(era.job.deadline)
        && *reason != Reason::More
        && tick.began > time + deadline + CLOCK
    {
        return Err((
            "J7",
            format!("the deadline of the run for {time:?} had passed"),
        ));
    }
    Ok(run)
}

fn continued(rules: &Rules, open: &OpenRun, tick: &Tick) -> Result<OpenRun, Breach> {
    let Some(run) = &tick.run else {
        return Ok(open.clone());
    };
    match &open.id {
        Some(id) if *id != run.id => Err(("J4", format!("the run {id} was unfinished"))),
        _ => Ok(OpenRun {
            failures: open.failures,
            ..rules.open(run)
        }),
    }
}

fn started(rules: &Rules, expected: &Expectation, tick: &Tick) -> Result<OpenRun, Breach> {
    let latest = rules.cron_time(tick.began + CLOCK);
    let Some(run) = &tick.run else {
        return Ok(OpenRun {
            cron_time: latest,
            ..OpenRun::default()
        });
    };
    let earliest = match rules
        .era
        .disturbances
        .worst(expected.earliest.min(tick.began)..tick.began)
    {
        // The run may have been stored, and its first tick lost.
        Some(Harm::Fence | Harm::Loss) => expected.earliest,
        _ => rules
            .cron_time(tick.began - CLOCK)
            .unwrap_or(tick.began)
            .max(expected.earliest),
    };
    let times = earliest.saturating_sub(CLOCK)..=tick.began + CLOCK;
    let mut earlier = rules
        .era
        .ticks
        .iter()
        .take_while(|other| other.began < tick.began);
    if earlier.any(|other| other.run == tick.run) {
        return Err((
            "J5",
            format!("the run {} had ended ({:?})", run.id, expected.reason),
        ));
    }
    if !run.scheduled.is_some_and(|time| times.contains(&time)) {
        return Err((
            "J4",
            format!("a new run must be scheduled in {times:.3?}, unlike {run:?}"),
        ));
    }
    Ok(rules.open(run))
}

/// Counts what a tick has shown by meeting an expectation.
fn count(era: &Era, met: &Expectation, tick: &Tick, findings: &mut Findings) {
    let Some(last) = era.ticks.iter().rfind(|last| last.began <= met.since) else {
        return;
    };
    let has_new_leader = last.machine != tick.machine;
    let mut changes = era.changes_in(met.since..tick.began);
    let lost_candidate =
        changes.any(|(old, new)| old.candidate.is_some() && !new.differs_from(old));
    let is_cron = matches!(era.job.schedule, Schedule::Cron(_));
    let cron_time = met.open.as_ref().and_then(|open| open.cron_time);
    let is_past_deadline = cron_time
        .zip(era.job.deadline)
        .is_some_and(|(time, deadline)| tick.began > time + deadline);
    findings.events.push(match met.reason {
        Reason::Completed if !is_cron && lost_candidate => "J2: an interval outlasted a canary",
        Reason::Completed if is_cron && era.moves_in(last.began..last.ended) => {
            "J3: a cron time was completed once across leases"
        }
        Reason::Completed if is_cron && tick.run.is_some() && met.earliest < last.ended => {
            "J5: cron times during a run caused one more"
        }
        Reason::More if is_past_deadline => "J7: a run had more after its deadline",
        Reason::Interrupted if era.job.attempts.is_some() => "J6: an interruption used no attempt",
        Reason::Attempt if last.was_killed => "J6: a crash used an attempt",
        Reason::Attempt if has_new_leader => "J6: a new leader waited for the next attempt",
        Reason::Attempt if met.earliest > last.ended + secs(55) => "J6: the wait doubled",
        Reason::Attempt if met.earliest < last.ended + secs(25) => {
            "J6: the schedule shortened a wait"
        }
        Reason::Exhausted if last.end == Some(End::Reject) => "J6: a rejection ended a run",
        Reason::Exhausted => "J6: a new run followed the last attempt",
        Reason::Expired => "J7: a run failed at its deadline",
        Reason::Missed => "J7: a run was missed",
        Reason::Asked if has_new_leader => "J8: a new leader kept a requested delay",
        Reason::Backoff => "J8: a run was retried after its backoff",
        _ => return,
    });
}

//! J1 and J2: what an automatic rollback must not change, and when there must be one.

use std::time::Duration;

use aedile_ops::rollout::Verdict;

use super::probe::{BROKEN, End};
use super::trace::{LAG, Tick};
use super::{Era, Findings, Harm, Revision, Time, secs};

/// The default of `--roll-back-after`.
const FAILURES: usize = 3;
/// How long a leader may take to write a rollback, or to report that it does not.
const DECIDING: Duration = secs(3);

pub(super) fn check(era: &Era, findings: &mut Findings) {
    for (old, new) in era
        .changes()
        .filter(|(_, new)| era.period.contains(&new.at))
    {
        let changes_config = new.live.config != old.live.config;
        if new.is_automatic_rollback() && changes_config && era.job.kind.effect.is_some() {
            let message = format!(
                "automatic revision {} changed the configuration, from {:?} to {:?}",
                new.number, old.live, new.live
            );
            findings.violation(new.at, "J1", &era.job, &message);
        }
        // No probe uses the grant that gives it effects.
        if new.is_automatic && new.action == "promote" && era.job.kind.effect.is_some() {
            let message = format!(
                "automatic revision {} promoted a canary whose effects were not seen",
                new.number
            );
            findings.violation(new.at, "J1", &era.job, &message);
        }
        if new.live != old.live && ["deploy", "set"].contains(&new.action.as_str()) {
            check_probation(era, old, new, findings);
        }
        check_canary(era, new, findings);
    }
    for tick in &era.ticks {
        check_version(era, tick, findings);
    }
}

/// A node must not change the configuration without a revision either.
fn check_version(era: &Era, tick: &Tick, findings: &mut Findings) {
    let latest = era.revision_at(tick.began);
    let replaced = era.changes_in(tick.began..tick.began).map(|(old, _)| old);
    if !replaced
        .chain([latest])
        .any(|revision| revision.live == tick.version)
    {
        let message = format!("{tick} ran {:?}, which is not live", tick.version);
        findings.violation(tick.began, "J1", &era.job, &message);
    }
}

/// The first revision that follows `revision` and satisfies a condition.
fn next<'a>(
    era: &'a Era,
    revision: &Revision,
    test: impl Fn(&Revision) -> bool,
) -> Option<&'a Revision> {
    era.revisions
        .iter()
        .find(|later| later.number > revision.number && test(later))
}

/// When a new version first failed its probation beyond doubt, and the latest revision then.
fn failed_probation<'a>(era: &'a Era, new: &Revision) -> Option<(Time, &'a Revision)> {
    let replaced = next(era, new, |later| later.differs_from(new))
        .map_or(era.period.end, |later| later.at + LAG);
    let ticks = era
        .ticks
        .iter()
        .filter(|tick| tick.version == new.live && (new.at..replaced).contains(&tick.began));
    let on_probation: Vec<_> = ticks.take_while(|tick| !tick.has_succeeded()).collect();
    on_probation.windows(FAILURES).find_map(|ticks| {
        let (began, ended) = (ticks[0].began, ticks[FAILURES - 1].ended);
        let all_count = ticks.iter().all(|tick| {
            tick.end == Some(End::Trap) || (tick.end == Some(End::Reject) && tick.input.is_none())
        });
        let period = began..ended + DECIDING;
        let latest = era.revision_at(began);
        let is_left_alone = next(era, latest, |later| period.contains(&later.at))
            .is_none_or(Revision::is_automatic_rollback);
        let is_calm = is_left_alone && era.disturbances.worst(period).is_none();
        (all_count && is_calm && latest.candidate.is_none() && latest.enabled)
            .then_some((ended, latest))
    })
}

fn check_probation(era: &Era, old: &Revision, new: &Revision, findings: &mut Findings) {
    let since = era
        .changes()
        .filter(|(earlier, later)| later.number < new.number && later.differs_from(earlier));
    let since = since.last().map_or(Time::ZERO, |(_, later)| later.at);
    let has_worked = era.ticks.iter().any(|tick| {
        let is_old = tick.version == old.live && since <= tick.began && tick.ended + LAG < new.at;
        is_old
            && tick.has_succeeded()
            && era.disturbances.worst(tick.began..tick.ended + LAG) < Some(Harm::Fence)
    });
    let Some((failed, latest)) = failed_probation(era, new).filter(|_| has_worked) else {
        return;
    };
    let (has_effects, changes_config) = (
        era.job.kind.effect.is_some(),
        new.live.config != old.live.config,
    );
    if has_effects && changes_config {
        findings.events.push("J1: a failing configuration stayed");
        return check_report(era, latest, failed, findings);
    }
    let was_given_up = era.changes().any(|(before, rollback)| {
        rollback.is_automatic_rollback()
            && (new.number..=latest.number).contains(&rollback.number)
            && before.candidate == Some(old.live)
    });
    if was_given_up {
        // The old version has since failed as a canary, so the leader never restores it.
        return;
    }
    let was_revised = latest.number != new.number;
    if next(era, latest, |later| later.at <= failed + DECIDING)
        .is_none_or(|rollback| rollback.live.module != old.live.module)
    {
        let message = format!(
            "revision {} failed its probation at {failed:.3?}, under revision {}, and the module that worked was not restored",
            new.number, latest.number
        );
        return findings.violation(
            failed,
            if was_revised { "J2" } else { "J1" },
            &era.job,
            &message,
        );
    }
    findings.event_if(has_effects, "J1: a module with effects was rolled back");
    findings.event_if(
        changes_config,
        "J1: a configuration without effects was rolled back",
    );
    findings.event_if(was_revised, "J2: a probation outlasted a revision");
}

fn check_report(era: &Era, revision: &Revision, failed: Time, findings: &mut Findings) {
    let is_decided =
        |ended| failed + DECIDING < ended && era.disturbances.worst(failed..ended).is_none();
    let mut waits = era.waits.iter();
    let Some(wait) = waits.find(|wait| wait.revision == revision.number && is_decided(wait.ended))
    else {
        return;
    };
    if matches!(&wait.verdict, Verdict::Failing(detail) if detail.contains("plugin rollback")) {
        findings
            .events
            .push("J1: a report named the manual rollback");
    } else {
        let message = format!("the report does not name the manual rollback: {wait:?}");
        findings.violation(wait.ended, "J1", &era.job, &message);
    }
}

/// A broken canary gives way to a live version that works, whatever their configurations.
fn check_canary(era: &Era, revision: &Revision, findings: &mut Findings) {
    let Some(canary) = revision.candidate.filter(|canary| canary.module == BROKEN) else {
        return;
    };
    let decision = next(era, revision, |_| true);
    let decided = decision.map_or(era.period.end, |decision| decision.at);
    if decision.is_some_and(Revision::is_automatic_rollback) {
        let had_own_config = era.job.kind.effect.is_some() && canary.config != revision.live.config;
        findings.event_if(
            had_own_config,
            "J1: a canary with effects and its own configuration gave way",
        );
    }
    let failure = era
        .dry_runs
        .iter()
        .find(|tick| tick.version == canary && tick.input.is_none() && tick.began >= revision.at);
    let Some(failure) = failure else { return };
    let period = revision.at..failure.ended + DECIDING;
    let mut mirrors = era
        .dry_runs
        .iter()
        .filter(|tick| tick.version != canary && period.contains(&tick.began));
    let live_works = mirrors.all(|tick| tick.has_succeeded() && tick.ended < failure.ended + LAG);
    if live_works && decided > period.end && era.disturbances.worst(period).is_none() {
        let message = format!(
            "canary {} did not give way after {failure}",
            revision.number
        );
        findings.violation(failure.ended, "J1", &era.job, &message);
    }
}

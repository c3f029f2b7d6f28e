//! Prints what applying a jobs file would do.

use aedile_clock::UnixMillis;
use aedile_ops::jobs::{Job, JobOutcome, JobsPlan};
use aedile_ops::{Difference, format};

use super::causes::{self, Cause, Message};
use crate::commands::control::{changes, render};
use crate::output::style::Style;
use crate::output::{self, line};

/// Prints each job, then what several have in common, and a total.
pub(super) fn print(plan: &JobsPlan) {
    let style = Style::stdout();
    let removals = plan
        .removals
        .iter()
        .map(|job| (&job.plugin, job.notes.clone()));
    let jobs = plan.jobs.iter().map(|job| (&job.plugin, remarks(job)));
    let remarks: Vec<_> = removals.chain(jobs).collect();
    let Remarks { own, shared } = Remarks::sort(&remarks);
    let mut own = own.into_iter();
    for (removal, remarks) in plan.removals.iter().zip(&mut own) {
        let state = style.bad("to remove, because it has left the file");
        line(&format!("{}: {state}", style.bold(&removal.plugin)));
        remarks.iter().for_each(|text| line(&format!("  {text}")));
    }
    for (job, remarks) in plan.jobs.iter().zip(own) {
        print_job(job, &remarks);
    }
    line("");
    shared.iter().for_each(|text| line(text));
    print_other_jobs(plan);
    line(&style.bold(&total(plan)));
}

/// Splits off the last clause of a preflight's summary if it recommends a setting, as many jobs' may.
fn split_advice(summary: &str) -> (&str, Option<&str>) {
    match summary.rsplit_once("; ") {
        Some((findings, advice)) if advice.starts_with("set `") => (findings, Some(advice)),
        _ => (summary, None),
    }
}

/// A job's notes, its preflight's advice and further warnings, and the grants that it needs.
fn remarks(job: &Job) -> Vec<String> {
    let logged = job.preflight.iter().flat_map(|tick| {
        let warnings = tick.log.iter().filter(|line| line.level == "warn");
        warnings.filter(|line| !tick.summary.contains(&line.text))
    });
    let logged = logged.map(|line| format!("warning: {}", line.text));
    let grants = job.needs_approval.iter();
    let grants = grants.map(|grant| format!("needs --grant {grant}, which is destructive"));
    let advice = (job.preflight.as_ref()).and_then(|tick| split_advice(&tick.summary).1);
    let all = advice.map(str::to_owned).into_iter().chain(logged);
    let all = all.chain(job.notes.iter().cloned()).chain(grants);
    all.map(|text| output::diagnostic(&text)).collect()
}

struct Remarks<'a> {
    /// For each job, those that no other has.
    own: Vec<Vec<&'a str>>,
    /// The lines about the others.
    shared: Vec<String>,
}

impl<'a> Remarks<'a> {
    fn sort(jobs: &'a [(&String, Vec<String>)]) -> Self {
        let (owners, messages): (Vec<usize>, Vec<Message<'a>>) = (jobs.iter().enumerate())
            .flat_map(|(owner, (job, texts))| {
                texts.iter().map(move |text| (owner, Message { job, text }))
            })
            .unzip();
        let mut sorted = Self {
            own: vec![Vec::new(); jobs.len()],
            shared: Vec::new(),
        };
        for cause in causes::merge(&messages) {
            match cause {
                Cause::Own(at) => sorted.own[owners[at]].push(messages[at].text),
                Cause::Shared(shared) => {
                    let mut cases: Vec<_> = (shared.cases.iter())
                        .map(|(at, words)| causes::case_line(messages[*at].job, words))
                        .collect();
                    if shared.cases.iter().all(|(_, words)| words.is_empty()) {
                        cases = vec![cases.join(", ")];
                    }
                    sorted.shared.push(shared.lines(cases).join("\n"));
                }
            }
        }
        sorted
    }
}

fn print_job(job: &Job, remarks: &[&str]) {
    let style = Style::stdout();
    let state = match (job.outcome, job.revision) {
        (JobOutcome::Valid, None) => "new".to_owned(),
        (JobOutcome::Valid, _) if job.only_joins() => {
            "joins the group, which starts no run".to_owned()
        }
        (JobOutcome::Valid, Some(number)) => format!("changes revision {number}"),
        (JobOutcome::Skipped, _) => style.warn("not applied"),
        _ => "unchanged".to_owned(),
    };
    line(&format!("{}: {state}", style.bold(&job.plugin)));
    let mut shown = job.changes.clone();
    if job.revision.is_none() {
        shown.retain(|change| !goes_without_saying(change));
        changes::print_new("  ", &shown);
    } else {
        shown.retain(|change| !(job.only_joins() && change.before.is_null()));
        changes::print_lines("  ", &shown);
    }
    if job.preflight.is_some() || (job.outcome == JobOutcome::Valid && !job.only_joins()) {
        print_schedule(job);
    }
    if let Some(tick) = job
        .preflight
        .as_ref()
        .filter(|tick| !tick.summary.is_empty())
    {
        line(&format!("  preflight {}", split_advice(&tick.summary).0));
    }
    remarks.iter().for_each(|text| line(&format!("  {text}")));
    for kept in &job.kept {
        let (text, remedy) = (&kept.text, &kept.remedy);
        line(&style.warn(&format!("  kept      {text}; to undo that: {remedy}")));
    }
}

fn print_schedule(job: &Job) {
    line(&format!("  schedule  {}", job.schedule));
    let times = job.next_runs.iter().map(|&time| match &job.cron {
        Some(cron) => render::run_time(cron, UnixMillis(time)),
        None => format::time(time),
    });
    if !job.next_runs.is_empty() {
        line(&format!(
            "  next runs {}",
            times.collect::<Vec<_>>().join(", ")
        ));
    }
}

/// Whether a new job's setting has its usual value, or is shown elsewhere.
fn goes_without_saying(change: &Difference) -> bool {
    match change.key.as_str() {
        "enabled" => change.after == true,
        "fenced" | "removed" => change.after == false,
        "canary" => change.after == 0,
        "kv_prefixes" => change.after.as_array().is_some_and(Vec::is_empty),
        "group" | "version" => true,
        key => key.starts_with("schedule.") && key != "schedule.jitter_ms",
    }
}

fn print_other_jobs(plan: &JobsPlan) {
    if !plan.prunable.is_empty() {
        line(&Style::stdout().warn(&format!(
            "in the group but not in the file, and still deployed unless you add --prune: {}",
            plan.prunable.join(", ")
        )));
    }
    let mut others = plan.unrelated.clone();
    if let count @ 1.. = plan.in_other_groups {
        others.push(format!(
            "{} of other groups",
            format::count(count as u64, "job")
        ));
    }
    if !others.is_empty() {
        let names = others.join(", ");
        line(&format!(
            "deployed but not in the file, and left as they are: {names}"
        ));
    }
}

fn total(plan: &JobsPlan) -> String {
    let count = |outcome| plan.jobs.iter().filter(move |job| job.outcome == outcome);
    let new = count(JobOutcome::Valid).filter(|job| job.revision.is_none());
    let new = new.count();
    let counts = [
        (new, "new"),
        (count(JobOutcome::Valid).count() - new, "to change"),
        (plan.removals.len(), "to remove"),
        (count(JobOutcome::Unchanged).count(), "unchanged"),
        (count(JobOutcome::Skipped).count(), "not applied"),
    ];
    let counts = counts.iter().filter(|(count, _)| *count > 0);
    let counts: Vec<_> = counts
        .map(|(count, what)| format!("{count} {what}"))
        .collect();
    let group = plan
        .group
        .as_ref()
        .map(|name| format!(" of the group {name}"));
    match &counts[..] {
        [] => "the file has no job".to_owned(),
        _ => format!("total{}: {}", group.unwrap_or_default(), counts.join(", ")),
    }
}

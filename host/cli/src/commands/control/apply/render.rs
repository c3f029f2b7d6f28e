//! Prints the plan of a jobs file, and its result.

use std::path::Path;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_ops::internal::{Job, JobOutcome, JobsPlan};
use aedile_ops::{Difference, format};

use crate::commands;
use crate::commands::control::{diff, input, render};
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, line, stderr};

/// More would scroll the first ones off the screen.
const SHOWN_MISTAKES: usize = 20;

/// Reports a file's mistakes, and returns the exit code of the first.
pub(super) fn mistakes(path: &Path, mut plan: JobsPlan, json: bool) -> anyhow::Result<Exit> {
    let file = match path {
        _ if input::is_stdio(path) => "standard input".to_owned(),
        _ => path.display().to_string(),
    };
    let label = Style::stderr().bad("error:");
    for mistake in plan.mistakes.iter().take(SHOWN_MISTAKES) {
        let job = mistake.plugin.as_ref().map(|name| format!("{name}: "));
        let (number, job, message) = (mistake.line, job.unwrap_or_default(), &mistake.message);
        stderr::line(&format!("{label} {file}, line {number}: {job}{message}"));
    }
    let count = format::count(plan.mistakes.len() as u64, "mistake");
    stderr::line(&format!("{file} has {count}; nothing was written"));
    if json {
        mask_secrets(&mut plan);
        output::json(&plan)?;
    }
    Ok(plan
        .mistakes
        .first()
        .map_or(Exit::Usage, |first| first.kind.into()))
}

/// Masks the values that look like credentials, because this output often ends up in a CI log.
pub(super) fn mask_secrets(plan: &mut JobsPlan) {
    for job in &mut plan.jobs {
        diff::mask_secrets(&mut job.changes);
    }
    for mistake in &mut plan.mistakes {
        mistake.message = output::diagnostic(&mistake.message);
    }
}

/// Prints what would become of each job.
pub(super) fn preview(plan: &JobsPlan) {
    for job in &plan.jobs {
        preview_job(job);
    }
    if plan.jobs.is_empty() {
        line("the file has no job");
    }
    if !plan.not_in_file.is_empty() {
        let names = plan.not_in_file.join(", ");
        line(&format!(
            "deployed but not in the file, and left as they are: {names}"
        ));
    }
}

fn preview_job(job: &Job) {
    let style = Style::stdout();
    let state = match (job.outcome, job.revision) {
        (JobOutcome::Valid, None) => "new".to_owned(),
        (JobOutcome::Valid, Some(number)) => format!("changes revision {number}"),
        (JobOutcome::Skipped, _) => style.warn("not applied"),
        _ => "unchanged".to_owned(),
    };
    line(&format!("{}: {state}", style.bold(&job.plugin)));
    let shown = job.changes.iter().filter(|change| !is_default(change));
    diff::print_lines("  ", &shown.cloned().collect::<Vec<_>>());
    let times = job.next_runs.iter().map(|&time| match &job.cron {
        Some(cron) => render::run_time(cron, UnixMillis(time)),
        None => format::time(time),
    });
    line(&format!("  schedule  {}", job.schedule));
    if !job.next_runs.is_empty() {
        line(&format!("  next runs {}", Vec::from_iter(times).join(", ")));
    }
    if let Some(tick) = &job.preflight {
        commands::print_tick("  preflight ", tick);
    }
    for note in &job.notes {
        line(&format!("  {note}"));
    }
    for kept in &job.kept {
        let (text, remedy) = (&kept.text, &kept.remedy);
        line(&style.warn(&format!("  kept      {text}; to undo that: {remedy}")));
    }
    for permission in &job.needs_approval {
        line(&style.warn(&format!(
            "  needs --grant {permission}, which is destructive"
        )));
    }
    line("");
}

/// Whether a new job's setting has the value that goes without saying.
fn is_default(change: &Difference) -> bool {
    let is_usual = match change.key.as_str() {
        "enabled" => change.after == true,
        "fenced" | "removed" => change.after == false,
        "canary" => change.after == 0,
        "kv_prefixes" => change.after.as_array().is_some_and(Vec::is_empty),
        _ => false,
    };
    change.before.is_null() && is_usual
}

fn written_jobs(plan: &JobsPlan) -> impl Iterator<Item = &Job> {
    plan.jobs
        .iter()
        .filter(|job| job.outcome == JobOutcome::Written)
}

/// Prints a job's new revision, unless a concurrent command has made the same change.
pub(super) fn written(job: &Job) {
    if let (JobOutcome::Written, Some(number)) = (job.outcome, job.revision) {
        let deployed = Style::stdout().good("deployed");
        line(&format!("{deployed} {}: revision {number}", job.plugin));
    }
}

pub(super) fn if_nothing_written(plan: &JobsPlan) {
    if written_jobs(plan).next().is_none() {
        line("nothing was written");
    }
}

/// Says how far a command has come that cannot go on.
pub(super) fn progress(plan: &JobsPlan) -> String {
    let written = format::count(written_jobs(plan).count() as u64, "job");
    format!("stopped after deploying {written}; repeat the command to complete it")
}

/// Prints the result of waiting for the nodes.
pub(super) fn waited(plan: &JobsPlan, elapsed: Duration) {
    for job in &plan.jobs {
        if let Some(rollout) = &job.rollout {
            line(&job.plugin);
            render::waited(rollout, elapsed);
        }
    }
}

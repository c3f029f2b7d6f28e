//! Prints a jobs file's mistakes, and the result of applying it.

use std::path::Path;
use std::time::Duration;

use aedile_ops::format;
use aedile_ops::jobs::{CheckedFile, JobOutcome, JobsPlan, Mistake, Progress};
use aedile_ops::rollout::{Rollout, Verdict};

use super::causes::{self, Cause, Message};
use crate::commands::control::{input, render};
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, line, stderr};

/// More would scroll the first ones off the screen.
const SHOWN_MISTAKES: usize = 20;

fn name_of(path: &Path) -> String {
    match path {
        _ if input::is_stdio(path) => "standard input".to_owned(),
        _ => path.display().to_string(),
    }
}

/// Reports a file's mistakes, and returns the exit code of the first.
pub(super) fn mistakes(path: &Path, mut plan: JobsPlan, json: bool) -> anyhow::Result<Exit> {
    // Merging could part a secret from the words that mark it as one.
    mask_secrets(&mut plan);
    let (file, mistakes) = (name_of(path), &plan.mistakes);
    let label = Style::stderr().bad("error:");
    let place = |Mistake { line, plugin, .. }: &Mistake| match plugin {
        Some(job) => format!("line {line}: {job}"),
        None => format!("line {line}"),
    };
    let messages = mistakes.iter().map(|mistake| Message {
        job: mistake.plugin.as_deref().unwrap_or_default(),
        text: &mistake.message,
    });
    let causes = causes::merge(&messages.collect::<Vec<_>>());
    let mut shown = 0;
    for cause in causes.iter().take(SHOWN_MISTAKES) {
        match cause {
            Cause::Own(at) => {
                let (place, message) = (place(&mistakes[*at]), &mistakes[*at].message);
                stderr::line(&format!("{label} {file}, {place}: {message}"));
                shown += 1;
            }
            Cause::Shared(shared) => {
                let cases: Vec<_> = (shared.cases.iter().take(SHOWN_MISTAKES))
                    .map(|(at, words)| causes::case_line(&place(&mistakes[*at]), words))
                    .collect();
                shown += cases.len();
                let mut lines = shared.lines(cases);
                lines[0] = format!("{label} {file}, {}", lines[0]);
                for line in &lines {
                    stderr::line(line);
                }
            }
        }
    }
    if let more @ 1.. = mistakes.len() - shown {
        stderr::line(&format!("… {more} more; --json lists them"));
    }
    let count = format::count(mistakes.len() as u64, "mistake");
    stderr::line(&format!("{file} has {count}; nothing was written"));
    let exit = mistakes
        .first()
        .map_or(Exit::Usage, |first| first.kind.into());
    if json {
        output::json(&plan)?;
    }
    Ok(exit)
}

/// Prints the result of `--check` for a file without mistakes.
pub(super) fn checked(path: &Path, file: &CheckedFile) {
    for job in &file.jobs {
        for note in &job.notes {
            line(&format!(
                "warning: line {}: {}: {note}",
                job.line, job.plugin
            ));
        }
    }
    let jobs = format::count(file.jobs.len() as u64, "job");
    line(&format!(
        "{} is valid, with {jobs}; only --dry-run checks their databases and URLs",
        name_of(path)
    ));
}

/// Masks the secrets that the mistakes quote.
fn mask_secrets(plan: &mut JobsPlan) {
    for mistake in &mut plan.mistakes {
        mistake.message = output::diagnostic(&mistake.message);
    }
}

/// Prints a step, unless a concurrent command has made the same change.
pub(super) fn progress(step: Progress<'_>) {
    let (verb, job, revision) = match step {
        Progress::AwaitsAttempt(job) => {
            return line(&format!("waiting for the run of {job} before renaming it"));
        }
        Progress::AwaitsRemovals => return line("waiting for the end of their ticks"),
        Progress::Removed(job) if job.outcome == JobOutcome::Written => {
            ("removed", &job.plugin, job.revision)
        }
        Progress::Deployed(job) if job.outcome == JobOutcome::Written => {
            let verb = if job.only_joins() {
                "added to the group"
            } else {
                "deployed"
            };
            (verb, &job.plugin, job.revision.unwrap_or_default())
        }
        _ => return,
    };
    line(&format!(
        "{} {job}: revision {revision}",
        Style::stdout().good(verb)
    ));
}

/// How many jobs have been written; `None` if none has.
fn written(plan: &JobsPlan) -> Option<String> {
    let count = |outcomes: Vec<JobOutcome>| {
        let written = outcomes
            .iter()
            .filter(|outcome| **outcome == JobOutcome::Written);
        written.count() as u64
    };
    let removed = count(plan.removals.iter().map(|job| job.outcome).collect());
    let applied = count(plan.jobs.iter().map(|job| job.outcome).collect());
    let jobs = |count| format::count(count, "job");
    match (removed, applied) {
        (0, 0) => None,
        (0, _) => Some(format!("applied {}", jobs(applied))),
        (_, 0) => Some(format!("removed {}", jobs(removed))),
        _ => Some(format!("removed {} and applied {applied}", jobs(removed))),
    }
}

/// Prints the closing line.
pub(super) fn summary(plan: &JobsPlan) {
    line(written(plan).as_deref().unwrap_or("nothing was written"));
}

/// Says how far a command has come that cannot go on.
pub(super) fn interruption(plan: &JobsPlan) -> String {
    let written = written(plan).unwrap_or_else(|| "written nothing".to_owned());
    format!("stopped, having {written}; repeat the command to complete it")
}

/// Prints what holds up the removed and the disabled jobs.
pub(super) fn pending_stops(plan: &JobsPlan) {
    let removed = plan.removals.iter().map(|job| (&job.plugin, &job.rollout));
    let disabled = plan.jobs.iter().map(|job| (&job.plugin, &job.rollout));
    for (name, rollout) in removed.chain(disabled) {
        if let Some(rollout) = rollout.as_ref().filter(|rollout| !rollout.succeeded()) {
            line(name);
            render::pending_nodes(&rollout.nodes);
        }
    }
}

/// Prints the result of waiting for the nodes: what all jobs have in common, and then the rest.
pub(super) fn waited(plan: &JobsPlan, elapsed: Duration) {
    let jobs = plan.jobs.iter();
    let awaited = jobs.filter_map(|job| Some((job, job.rollout.as_ref()?)));
    let is_plain =
        |rollout: &Rollout| rollout.succeeded() && rollout.verdict != Verdict::Superseded;
    let (plain, notable): (Vec<_>, Vec<_>) = awaited.partition(|(_, rollout)| is_plain(rollout));
    if let Some((_, rollout)) = plain.first() {
        render::rollout(&rollout.nodes, elapsed);
    }
    let mut untried = Vec::new();
    for (job, rollout) in plain {
        match job.result.as_ref().map(|attempt| attempt.summary.as_str()) {
            Some("") => line(&format!("{}: ran, and had nothing to report", job.plugin)),
            Some(summary) => line(&format!("{}: {summary}", job.plugin)),
            None if rollout.verdict == Verdict::Undecided && !rollout.nodes.is_empty() => {
                untried.push(job.plugin.as_str());
            }
            None => {}
        }
    }
    if !untried.is_empty() {
        line(&format!("not run yet: {}", untried.join(", ")));
    }
    for (job, rollout) in notable {
        line(&job.plugin);
        render::waited(rollout, elapsed);
    }
}

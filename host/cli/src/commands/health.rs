//! Renders the jobs' health and their held runs for `status`, `plugin list` and `plugin show`.

use std::time::Duration;

use aedile_control::{HealthState, JobHealth};
use aedile_ops::runs::HeldRun;

use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format};

/// The state, and how long a job has been failing or late.
pub(super) fn state(job: &JobHealth, now: i64) -> String {
    let word = job.state.as_str();
    let time = format::span(job.time_in(job.state, now).max(Duration::from_secs(1)));
    match job.state {
        HealthState::Failing => format!("{word} for {time}"),
        HealthState::Late => format!("{word} by {time}"),
        _ => word.to_owned(),
    }
}

pub(super) fn last_success(job: &JobHealth, now: i64) -> String {
    job.last_success
        .map_or("none".to_owned(), |at| format::ago(at, now))
}

fn next_run(job: &JobHealth, now: i64) -> String {
    match job.next_run.map(|at| u64::try_from(at.saturating_sub(now))) {
        None => String::new(),
        Some(Ok(left @ 1000..)) => format!("in {}", format::span(Duration::from_millis(left))),
        Some(_) if job.state == HealthState::Ok => "soon".to_owned(),
        Some(_) => "due".to_owned(),
    }
}

pub(super) fn table(jobs: &[JobHealth], now: i64) -> Table {
    let columns = ["job", "health", "last success", "next run", "schedule"];
    let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
    for job in jobs {
        table.row([
            job.plugin.clone(),
            state(job, now),
            last_success(job, now),
            next_run(job, now),
            job.schedule.clone(),
        ]);
    }
    table
}

/// One line for each reason, with the jobs that share it.
pub(super) fn reasons(jobs: &[JobHealth]) -> Vec<String> {
    let mut groups: Vec<(&str, Vec<&str>)> = Vec::new();
    for job in jobs {
        let Some(reason) = job.reason.as_deref() else {
            continue;
        };
        match groups.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, names)) => names.push(&job.plugin),
            None => groups.push((reason, vec![&job.plugin])),
        }
    }
    groups
        .iter()
        .map(|(reason, names)| format!("{}: {reason}", names.join(", ")))
        .collect()
}

/// When a run was held, and what has happened since.
fn held_state(run: &HeldRun, now: i64) -> String {
    let ago = format::ago(run.since, now);
    match (run.outdated, run.approved) {
        (true, _) => format!("{ago}, before the job changed"),
        (false, true) => format!("{ago}, and approved"),
        (false, false) => ago,
    }
}

pub(super) fn held_table(runs: &[HeldRun], now: i64) -> Table {
    let mut table = Table::new(&[
        ("to continue", Align::Left),
        ("count", Align::Right),
        ("held", Align::Left),
    ]);
    for run in runs {
        table.row([run.next_command(), run.count_text(), held_state(run, now)]);
    }
    table
}

/// Prints the held run of `plugin show`.
pub(super) fn print_held(run: &HeldRun, now: i64) {
    let (state, summary) = (held_state(run, now), output::diagnostic(&run.summary));
    output::line(&Style::stdout().warn(&format!("held      {state}: {summary}")));
    output::line(&format!("          to continue: {}", run.next_command()));
}

/// Prints the fields of `plugin show`.
pub(super) fn print_fields(job: &JobHealth, now: i64) {
    let health = format!("health    {}", state(job, now));
    output::line(&match &job.reason {
        Some(reason) => Style::stdout().bad(&format!("{health}: {reason}")),
        None => health,
    });
    if let Some(attempt) = &job.last_attempt {
        let (outcome, ago) = (
            &attempt.result.outcome,
            format::ago(attempt.result.started, now),
        );
        let summary = match attempt.summary.as_str() {
            summary if summary.is_empty() || job.state == HealthState::Failing => String::new(),
            summary => format!(": {summary}"),
        };
        output::line(&format!(
            "last run  {outcome}, {ago} on {}{summary}",
            attempt.node
        ));
    }
    if let Some(at) = job.last_success {
        output::line(&format!(
            "succeeded {}, at {}",
            format::ago(at, now),
            format::time(at)
        ));
    }
}

//! Asks about the runs that the new revisions would hold, and says what has become of them.

use aedile_ops::jobs::{JobOutcome, JobsPlan};

use crate::commands;
use crate::commands::control::render;
use crate::output::stderr;

/// Asks a question for each such run. A job is deployed whatever the answer.
pub(super) fn ask(plan: &mut JobsPlan) -> std::io::Result<()> {
    for job in &mut plan.jobs {
        let Some(held) = job.approvable() else {
            continue;
        };
        stderr::line(&format!("{}: {}", held.plugin, held.summary));
        let question = format!(
            "Approve this run of {} (count: {})? Otherwise it will be held.",
            held.plugin,
            held.count_text()
        );
        if commands::ask(&question)? {
            job.approve();
        }
    }
    Ok(())
}

/// Prints whether the first run of each job that has been deployed can go on.
pub(super) fn print(plan: &JobsPlan) {
    let jobs = plan.jobs.iter();
    let written = jobs.filter(|job| job.outcome == JobOutcome::Written);
    for held in written.filter_map(|job| job.held.as_ref()) {
        render::next_run(held);
    }
}

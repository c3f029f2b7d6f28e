//! Ends a scheduled run that has failed or was missed, and reports it.

use aedile_control::{RunDetail, RunTrigger, awaits_approval, retry_advice};
use aedile_guard::backend::Backend as _;
use jiff::Timestamp;

use super::open_run::OpenRun;
use super::policy::Due;
use super::policy::attempts::Ending;
use super::recorded_schedule::RecordedSchedule;
use super::runner::Runner;
use super::waiting::Waiting;
use crate::source::LoadedJob;

/// Gives up the open run, if it has reached its end. Returns why, and when the next one is due.
pub(super) async fn give_up(
    runner: &Runner,
    schedule: &mut RecordedSchedule,
    loaded: &LoadedJob,
) -> Option<(String, Due)> {
    let (run, (ending, _)) = (schedule.open_run()?.clone(), schedule.ending(loaded)?);
    let (plugin, run_id, outcome) = (loaded.name(), &run.identity.id, run.attempts.outcome());
    let guards = &runner.leader.tasks.guards;
    let times = covered_times(schedule, loaded).unwrap_or_default();
    let cause = cause(runner, plugin, &run, ending) + &times;
    let is_in_doubt = run.may_have_committed && !loaded.is_idempotent();
    let summary = if is_in_doubt {
        format!("{cause}; {}", retry_advice(run_id))
    } else if awaits_approval(&guards.backend.latest().state, plugin) {
        // The plugin's error names the command that helps.
        cause
    } else if schedule.is_per_period() {
        format!("{cause}; to run it for its time, use `aedile runs retry {run_id}`")
    } else if ending == Ending::Exhausted {
        format!("{cause}; once the cause has gone, use `aedile plugin run {plugin}`")
    } else {
        format!("{cause}; to run the job now, use `aedile plugin run {plugin}`")
    };
    let health = &runner.health;
    health
        .given_up(loaded, Some(run_id), outcome, summary.clone())
        .await;
    let due = schedule.give_up(loaded, ending).await;
    // Otherwise the next leader comes to the same end, and records it.
    if schedule.is_saved() || guards.authority().is_ok() {
        tracing::error!(plugin, run_id, "{summary}");
        let detail = RunDetail {
            totals: runner.totals_of(&run.identity),
            ..RunDetail::of_end(run.identity, RunTrigger::Schedule, is_in_doubt)
        };
        runner
            .history()
            .given_up(loaded, outcome, summary.clone(), detail)
            .await;
    }
    Some((summary, due))
}

/// What to add if one entry stands for several cron times.
fn covered_times(schedule: &RecordedSchedule, loaded: &LoadedJob) -> Option<String> {
    let (first, last) = schedule.covered_times(loaded)?;
    let first = Timestamp::from_millisecond(first.0)
        .ok()?
        .strftime("%F %T UTC");
    let last = Timestamp::from_millisecond(last.0)
        .ok()?
        .strftime("%F %T UTC");
    Some(format!(
        " (this entry stands for all cron times from {first} to {last})"
    ))
}

fn cause(runner: &Runner, plugin: &str, run: &OpenRun, ending: Ending) -> String {
    let (reason, is_missed) = (ending.reason(), !run.attempts.has_begun());
    let error = runner.leader.stats.run_ended(plugin);
    match error.or_else(|| runner.health.last_error(Some(&run.identity.id))) {
        _ if let Some(Waiting { wait, .. }) = &runner.waiting
            && matches!(ending, Ending::Missed | Ending::Overdue) =>
        {
            format!("{reason} (it waited for {})", wait.text)
        }
        _ if is_missed && run.may_have_committed && ending != Ending::Unrecorded => {
            format!("{reason}, unless it happened before the metadata lost records")
        }
        _ if is_missed => reason.to_owned(),
        // An earlier leader may have come to this end, too late to record it.
        Some(error) if !error.contains(reason) => format!("{error}; {reason}"),
        _ if run.may_have_committed => reason.to_owned(),
        _ => format!("{reason}, but may have done some of its work"),
    }
}

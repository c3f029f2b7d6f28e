//! Warns before a job with effects does its work again.

use aedile_log::Log;
use aedile_log::internal::{RowKind, RunHistory};
use aedile_runtime::control::Record;
use aedile_runtime::internal::{
    RunOutcome, UnsettledRun, has_effects, last_run_time, open_runs_in_doubt, retry_advice,
};
use aedile_state::State;

use crate::{Report, format};

/// How to make up for a failed run: by a new one, unless that could apply it twice.
pub(crate) fn remedy(state: &State, plugin: &str) -> String {
    if let Some((_, run_id)) = open_runs_in_doubt(state).find(|(name, _)| *name == plugin) {
        return format!(
            "run {run_id} may have committed. It goes on under its id if the job keeps its \
             schedule; otherwise settle it with `aedile runs retry {run_id}`"
        );
    }
    match UnsettledRun::at_risk_of_repeat(state, plugin) {
        Some(run) => retry_advice(&run.run_id),
        None => format!("to run the job now: aedile plugin run {plugin}"),
    }
}

/// The warning for a new run of a plugin whose last one may have committed.
pub fn new_run_warning(state: &State, plugin: &str) -> Option<String> {
    let advice = retry_advice(&UnsettledRun::at_risk_of_repeat(state, plugin)?.run_id);
    Some(format!(
        "a new run has a new id, and can apply the same work again; {advice}"
    ))
}

/// The start of the plugin's latest success in the history, which outlasts a change of schedule.
async fn last_success(log: &Log, plugin: &str) -> Option<i64> {
    const ENTRIES: usize = 10;
    let (records, of_plugin) = (log.records(), RowKind::Runs(Some(plugin)).all());
    let entries = RunHistory::Records(&records)
        .newest(of_plugin, ENTRIES)
        .await;
    let mut entries = entries.ok()?.into_iter();
    let success = entries.find(|entry| RunOutcome::parse(&entry.outcome).is_success())?;
    Some(success.started.0)
}

/// The note for a change after which `next` is due at once, if its interval has not passed.
pub(crate) async fn early_run(log: &Log, report: &Report, next: &Record) -> Option<String> {
    let schedule = next.schedule.settings();
    let has_interval = schedule.cron.is_none() && !schedule.on_demand;
    if !(has_interval && next.enabled && !next.removed && has_effects(next)) || report.rests {
        return None;
    }
    let recorded = last_run_time(&log.view().state, &report.plugin);
    let last = recorded.max(last_success(log, &report.plugin).await)?;
    // Only a deploy knows the interval in the manifest. In doubt, it warns.
    if let Some(interval) = schedule.interval.or(report.default_interval)
        && let Ok(now) = log.database_now().await
        && u128::try_from(now.0.saturating_sub(last)).is_ok_and(|age| age >= interval.as_millis())
    {
        return None;
    }
    let when = if next.canary > 0 {
        "once it is promoted"
    } else {
        "at once"
    };
    Some(format!(
        "this change makes {} run again {when}, although it last ran at {}; a job that must not \
         repeat needs a cron schedule",
        report.plugin,
        format::time(last)
    ))
}

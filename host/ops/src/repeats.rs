//! Warns before a job with effects does its work again, and of runs that may have committed.

use aedile_log::Log;
use aedile_log::internal::RunHistory;
use aedile_runtime::control::{self, Record};
use aedile_runtime::internal::{
    Doubt, RunOutcome, UnsettledRun, has_effects, last_run_time, open_run_in_doubt,
    open_runs_in_doubt, retry_advice,
};
use aedile_state::State;

use crate::runs::search::latest_entries;
use crate::{Report, format};

/// How long `status` and `check` report a loss of commits, or a run whose outcome is unknown.
pub(crate) const REPORTED_MS: i64 = 24 * 3_600_000;

/// The warnings about runs that may have committed, and that nothing will settle by itself.
pub(crate) fn unsettled_warnings(state: &State, now: i64) -> impl Iterator<Item = String> {
    let failures = recently_unsettled(state, Doubt::MayHaveCommitted, now).map(|names| {
        format!(
            "these runs did not succeed, but may have committed; settle each with `aedile runs \
             retry ID`: {names}"
        )
    });
    let is_disabled = |plugin| {
        let latest = control::latest(state, plugin).and_then(Result::ok);
        latest.is_some_and(|latest| !latest.record.enabled && !latest.record.removed)
    };
    let halted = open_runs_in_doubt(state).filter(move |(plugin, _)| is_disabled(plugin));
    let halted = halted.map(|(plugin, run_id)| {
        format!(
            "{plugin} was disabled during run {run_id}, which may have committed; once it is \
             enabled, that run goes on or is listed for a retry"
        )
    });
    failures.into_iter().chain(halted)
}

/// Lists the runs that have recently become unsettled for this reason.
pub(crate) fn recently_unsettled(state: &State, doubt: Doubt, now: i64) -> Option<String> {
    let mut runs = UnsettledRun::all(state);
    runs.retain(|run| run.doubt == doubt && now.saturating_sub(run.since) < REPORTED_MS);
    let name = |run: UnsettledRun| {
        let scheduled = || format!("{} of {}", run.run_id, run.plugin);
        run.request.clone().unwrap_or_else(scheduled)
    };
    let names: Vec<String> = runs.into_iter().map(name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// How to make up for a failed run: by a new one, unless that could apply it twice.
pub(crate) fn remedy(state: &State, plugin: &str) -> String {
    if let Some(run_id) = open_run_in_doubt(state, plugin) {
        return format!(
            "run {run_id} may have committed. It goes on under its id if the job keeps its \
             schedule and its key; otherwise settle it with `aedile runs retry {run_id}`"
        );
    }
    match UnsettledRun::at_risk_of_repeat(state, plugin) {
        Some(run) => retry_advice(&run.run_id),
        None => format!("to start a new run: aedile plugin run {plugin}"),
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
    let records = log.records();
    let entries = latest_entries(RunHistory::Records(&records), plugin, ENTRIES).await;
    let mut entries = entries.ok()?.into_iter();
    let success = entries.find(|entry| RunOutcome::parse(&entry.outcome).is_success())?;
    Some(success.started.0)
}

/// The note for a change from `live` after which `next` is due at once, if its interval has not
/// passed or its last run may have committed.
pub(crate) async fn early_run(
    log: &Log,
    report: &Report,
    live: &Record,
    next: &Record,
) -> Option<String> {
    let schedule = next.schedule.settings();
    let has_interval = schedule.cron.is_none() && !schedule.on_demand;
    if !(has_interval && next.enabled && !next.removed && has_effects(next)) || report.rests {
        return None;
    }
    let (state, plugin) = (&log.view().state, &report.plugin);
    let when = if next.canary > 0 {
        "once it is promoted"
    } else {
        "at once"
    };
    let in_doubt = match open_run_in_doubt(state, plugin) {
        // A run on an interval goes on under its id.
        Some(_) if live.schedule.cron.is_none() => None,
        Some(run_id) => Some((run_id, "first let that run end, and if it fails, settle it")),
        None => UnsettledRun::at_risk_of_repeat(state, plugin)
            .map(|run| (run.run_id, "first settle it")),
    };
    if let Some((run_id, advice)) = in_doubt {
        return Some(format!(
            "this change makes {plugin} run again {when} under a new id, which can apply the same \
             work twice, because run {run_id} may have committed; {advice} with `aedile runs \
             retry {run_id}`"
        ));
    }
    let last = last_run_time(state, plugin).max(last_success(log, plugin).await)?;
    // Only a deploy knows the interval in the manifest. In doubt, it warns.
    if let Some(interval) = schedule.interval.or(report.default_interval)
        && let Ok(now) = log.database_now().await
        && u128::try_from(now.0.saturating_sub(last)).is_ok_and(|age| age >= interval.as_millis())
    {
        return None;
    }
    Some(format!(
        "this change makes {plugin} run again {when}, although it last ran at {}; a job that must not \
         repeat needs a cron schedule",
        format::time(last)
    ))
}

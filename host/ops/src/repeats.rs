//! Warns before a job with effects does its work again, and of runs that may have committed.

use aedile_log::internal::RunHistory;
use aedile_log::{Log, RunRecord};
use aedile_runtime::control::{self, Record};
use aedile_runtime::internal::{
    Doubt, RunDetail, RunOutcome, UnfinishedRun, UnsettledRun, has_effects, last_run_time,
    retry_advice,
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
    let halted = control::names(state).into_iter().filter_map(|plugin| {
        let record = control::latest(state, &plugin)?.ok()?.record;
        if record.enabled || record.removed {
            return None;
        }
        let run = UnfinishedRun::all(state, &plugin).find(|run| run.may_have_committed)?;
        Some(format!(
            "{plugin} was disabled during run {}, which may have committed; once it is enabled, \
             that run goes on or is listed for a retry",
            run.id
        ))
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
    if let Some(UnfinishedRun { id, .. }) = UnfinishedRun::all(state, plugin).next() {
        return format!(
            "run {id} has not ended, and may have committed. It goes on under its id if the job \
             keeps its schedule and its key; otherwise settle it with `aedile runs retry {id}`"
        );
    }
    match UnsettledRun::at_risk_of_repeat(state, plugin) {
        Some(run) => retry_advice(&run.run_id),
        None => format!("to start a new run: aedile plugin run {plugin}"),
    }
}

/// The warning for a new run of a plugin whose last one may have committed.
pub fn new_run_warning(state: &State, plugin: &str) -> Option<String> {
    if let Some(run) = UnsettledRun::at_risk_of_repeat(state, plugin) {
        let advice = retry_advice(&run.run_id);
        return Some(format!(
            "a new run has a new id, and can apply the same work again; {advice}"
        ));
    }
    let record = control::latest(state, plugin)?.ok()?.record;
    let run = UnfinishedRun::all(state, plugin).find(|_| has_effects(&record))?;
    Some(format!(
        "run {} has not ended, and may have committed. A request that joins it skips what it has \
         committed under a key, and any other can apply the same work again",
        run.id
    ))
}

/// The plugin's latest entry that has succeeded or may have committed. The history outlasts a
/// removal and a change of schedule.
async fn last_applied(log: &Log, plugin: &str) -> Option<RunRecord> {
    const ENTRIES: usize = 10;
    let records = log.records();
    let entries = latest_entries(RunHistory::Records(&records), plugin, ENTRIES).await;
    let mut entries = entries.ok()?.into_iter();
    entries.find(|entry| is_success(entry) || RunDetail::of(entry).may_have_committed)
}

fn is_success(entry: &RunRecord) -> bool {
    RunOutcome::parse(&entry.outcome).is_success()
}

/// The run whose work a new run on an interval could repeat, and what to do before it is retried.
fn run_in_doubt(
    state: &State,
    plugin: &str,
    live: Option<&Record>,
    last: Option<&RunRecord>,
) -> Option<(String, &'static str)> {
    let Some(live) = live else {
        // A removal has ended the job's runs, and left only their history.
        let run_id = RunDetail::of(last.filter(|entry| !is_success(entry))?).run_id?;
        return Some((run_id, "first deploy it with --on-demand, and settle it"));
    };
    match UnfinishedRun::all(state, plugin).next() {
        // A run on an interval goes on under its id.
        Some(run) if run.is_scheduled && live.schedule.cron.is_none() => None,
        Some(run) => Some((run.id, "first let that run end, and if it fails, settle it")),
        None => UnsettledRun::at_risk_of_repeat(state, plugin)
            .map(|run| (run.run_id, "first settle it")),
    }
}

/// The note for a change after which `next` is due at once, if its interval has not passed or its
/// last run may have committed. A removed job has no `live` version.
pub(crate) async fn early_run(
    log: &Log,
    report: &Report,
    live: Option<&Record>,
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
    let last = last_applied(log, plugin).await;
    if let Some((run_id, advice)) = run_in_doubt(state, plugin, live, last.as_ref()) {
        return Some(format!(
            "this change makes {plugin} run again {when} under a new id, which can apply the same \
             work twice, because run {run_id} may have committed; {advice} with `aedile runs \
             retry {run_id}`"
        ));
    }
    let last = last_run_time(state, plugin).max(last.map(|entry| entry.started.0))?;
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

//! Warns before a job with effects does its work again, and of runs that may have committed.

use aedile_log::internal::RunHistory;
use aedile_log::{Log, RunRecord};
use aedile_runtime::control::{self, Record};
use aedile_runtime::internal::{
    Doubt, RunDetail, RunOrigin, RunOutcome, RunStage, UnfinishedRun, UnsettledRun, has_effects,
    last_run_time, retry_advice,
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
        let run = UnfinishedRun::possibly_committed(state, &plugin, RunStage::InAttempt).next()?;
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
    advice_in_doubt(state, plugin)
        .unwrap_or_else(|| format!("to start a new run: aedile plugin run {plugin}"))
}

/// How to settle a run that may have committed, if the plugin has one.
pub(crate) fn advice_in_doubt(state: &State, plugin: &str) -> Option<String> {
    let mut unfinished = UnfinishedRun::possibly_committed(state, plugin, RunStage::Begun);
    if let Some(UnfinishedRun { id, .. }) = unfinished.next() {
        return Some(format!(
            "run {id} has not ended, and may have committed. It goes on under its id if the job \
             keeps its schedule and its key; otherwise settle it with `aedile runs retry {id}`"
        ));
    }
    UnsettledRun::at_risk_of_repeat(state, plugin).map(|run| retry_advice(&run.run_id))
}

/// The warning for a new run of a plugin whose last one may have committed.
pub fn new_run_warning(state: &State, plugin: &str) -> Option<String> {
    if let Some(run) = UnsettledRun::at_risk_of_repeat(state, plugin) {
        let advice = retry_advice(&run.run_id);
        return Some(format!(
            "a new run has a new id, and can apply the same work again; {advice}"
        ));
    }
    // A run that is merely in progress is no cause for a warning.
    let run = UnfinishedRun::all(state, plugin).find(|run| run.stage == RunStage::InDoubt)?;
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

/// The run whose work a new run on an interval could repeat, and what to do about it.
fn run_in_doubt(
    state: &State,
    plugin: &str,
    live: Option<&Record>,
    last: Option<&RunRecord>,
) -> Option<(String, String)> {
    let retry = |run_id: String, steps: &str| {
        let advice = format!("first {steps} with `aedile runs retry {run_id}`");
        (run_id, advice)
    };
    let mut unfinished = UnfinishedRun::possibly_committed(state, plugin, RunStage::Begun);
    let unsettled = UnsettledRun::at_risk_of_repeat(state, plugin).map(|run| run.run_id);
    let Some(live) = live else {
        let recorded = || RunDetail::of(last.filter(|entry| !is_success(entry))?).run_id;
        if let Some(run_id) = unsettled.or_else(recorded) {
            return Some(retry(run_id, "deploy it with --on-demand, and settle it"));
        }
        // No leader has recorded this run since it crashed, so it cannot be retried.
        return Some((unfinished.next()?.id, "first check the data".to_owned()));
    };
    // A run on an interval goes on under its id, also if a request has joined it.
    let continued = UnfinishedRun::all(state, plugin)
        .next()
        .filter(|run| run.origin == RunOrigin::Schedule && live.schedule.cron.is_none())
        .map(|run| run.id);
    match unfinished.find(|run| continued.as_ref() != Some(&run.id)) {
        Some(run) => Some(retry(run.id, "let it end, and if it fails, settle it")),
        None => Some(retry(unsettled?, "settle it")),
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
             work twice, because run {run_id} may have committed; {advice}"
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

#[cfg(test)]
mod tests {
    use aedile_runtime::PluginSettings;
    use aedile_state::Command;
    use serde_json::{Value, json};

    use super::*;

    const OPEN_RUN: &str = "aedile/plugin-open-run/job";
    const RETRY: &str = "aedile/plugin-retry/job/1";

    fn record(grant: &str) -> Record {
        control::builtin_record(PluginSettings::default(), vec![grant.to_owned()])
    }

    fn state(record: &Record, keys: &[(&str, Value)]) -> State {
        let mut state = State::new();
        let mut revision = json!(record);
        revision["v"] = json!(1);
        let key = control::revision_key("job", 1);
        for (key, value) in keys.iter().chain([&(key.as_str(), revision)]) {
            let (key, value) = ((*key).to_owned(), value.to_string().into());
            state.apply(&Command::PutKv { key, value }).unwrap();
        }
        state
    }

    fn open_run(phase: &str, may_have_committed: bool) -> (&'static str, Value) {
        let run = json!({"id": "open", "is_read": true, "attempt": 1, "attempts": {"phase": phase}, "may_have_committed": may_have_committed});
        (OPEN_RUN, run)
    }

    #[test]
    fn a_new_request_is_warned_of_a_failed_run_but_not_of_a_healthy_one() {
        for (phase, may_have_committed, warns) in [
            ("due", false, false),
            ("retrying", false, false),
            ("continuing", true, false),
            ("retrying", true, true),
        ] {
            let state = state(
                &record("sql.execute"),
                &[open_run(phase, may_have_committed)],
            );
            assert_eq!(new_run_warning(&state, "job").is_some(), warns, "{phase}");
        }
    }

    #[test]
    fn a_crashed_run_is_named_only_if_its_job_can_write() {
        for (grant, is_named) in [("sql.execute", true), ("sql.query", false)] {
            let mut record = record(grant);
            record.enabled = false;
            let state = state(&record, &[open_run("due", false)]);
            assert_eq!(remedy(&state, "job").contains("runs retry open"), is_named);
            assert_eq!(unsettled_warnings(&state, 0).next().is_some(), is_named);
            assert_eq!(run_in_doubt(&state, "job", None, None).is_some(), is_named);
        }
    }

    #[test]
    fn a_run_on_an_interval_does_not_hide_another_that_is_in_doubt() {
        let record = record("sql.execute");
        for (retried, named) in [("other", Some("other")), ("open", None)] {
            let retry = json!({"id": retried, "may_have_committed": true});
            let request = json!({"v": 1, "who": "test", "at_ms": 0, "retry": retry});
            let state = state(&record, &[open_run("retrying", true), (RETRY, request)]);
            let run = run_in_doubt(&state, "job", Some(&record), None);
            assert_eq!(run.map(|(id, _)| id).as_deref(), named);
        }
    }
}

//! Reports the runs that may have committed.

use aedile_control as control;
use aedile_control::{Doubt, RunStage, UnfinishedRun, UnsettledRun, retry_advice};
use aedile_state::State;

/// How long `status` and `check` report a loss of commits, or a run whose outcome is unknown.
pub(crate) const REPORTED_MS: i64 = 24 * 3_600_000;

/// The note for a removal that leaves a run unfinished.
pub(crate) const CUTS_RUN_SHORT: &str = "warning: a run is in progress; its current tick may still \
                                         commit, but no job does the rest";

/// The warnings about runs that may have committed or have left a period out, and that nothing will
/// settle by itself.
pub(crate) fn unsettled_warnings(state: &State, now: i64) -> impl Iterator<Item = String> {
    let failures = recently_unsettled(state, Doubt::MayHaveCommitted, now).map(|names| {
        format!(
            "these runs did not succeed, but may have committed; settle each with `aedile runs \
             retry ID`: {names}"
        )
    });
    let omissions = recently_unsettled(state, Doubt::Omitted, now).map(|names| {
        format!(
            "these runs did not succeed, and no later run works on their periods; make up for each \
             with `aedile runs retry ID`: {names}"
        )
    });
    let names = control::names(state).into_iter();
    let halted = names.filter_map(move |plugin| halted_run(state, &plugin, now));
    failures.into_iter().chain(omissions).chain(halted)
}

/// The warning if a disable or a recent removal has halted a run that may have committed.
fn halted_run(state: &State, plugin: &str, now: i64) -> Option<String> {
    let record = control::latest(state, plugin)?.ok()?.record;
    if record.removed {
        let id = UnsettledRun::left_by_removal(state, plugin)?.run_id;
        return (now.saturating_sub(record.at_ms) < REPORTED_MS).then(|| {
            format!(
                "{plugin} was removed during run {id}, which may have committed; check the data, or \
                 deploy it again and use `aedile runs retry {id}`"
            )
        });
    }
    if record.spec.enabled {
        return None;
    }
    let run = UnfinishedRun::possibly_committed(state, plugin, RunStage::InAttempt).next()?;
    Some(format!(
        "{plugin} was disabled during run {}, which may have committed; once it is enabled, that run \
         goes on or is listed for a retry",
        run.id
    ))
}

/// Lists the runs that have recently become unsettled for this reason.
pub(crate) fn recently_unsettled(state: &State, doubt: Doubt, now: i64) -> Option<String> {
    let mut runs = UnsettledRun::all(state);
    runs.retain(|run| run.doubt == doubt && now.saturating_sub(run.since) < REPORTED_MS);
    runs.retain(|run| run.needs_operator(state));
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
            "run {id} has not ended, and may have committed. It goes on under its id; if it fails, \
             settle it with `aedile runs retry {id}`"
        ));
    }
    UnsettledRun::at_risk_of_repeat(state, plugin).map(|run| retry_advice(&run.run_id))
}

#[cfg(test)]
mod tests {
    use aedile_control::{JobSpec, Record};
    use aedile_state::Command;
    use serde_json::{Value, json};

    use super::*;

    const OPEN_RUN: &str = "aedile/plugin-open-run/job";

    fn record(grant: &str) -> Record {
        control::builtin_record(JobSpec::default(), vec![grant.to_owned()])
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
    fn a_crashed_run_is_named_only_if_its_job_can_write() {
        for (grant, is_named) in [("sql.execute", true), ("sql.query", false)] {
            let mut record = record(grant);
            record.spec.enabled = false;
            let state = state(&record, &[open_run("due", false)]);
            assert_eq!(remedy(&state, "job").contains("runs retry open"), is_named);
            assert_eq!(unsettled_warnings(&state, 0).next().is_some(), is_named);
        }
    }
}

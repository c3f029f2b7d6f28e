//! The runs of a plugin that can still have another tick.

use std::collections::BTreeSet;

use aedile_state::State;
use serde::Deserialize;

use super::requested::queue;
use crate::model::run_id::RunIdentity;

pub(crate) const OPEN_RUNS: &str = "aedile/plugin-open-run/";

/// The part of the scheduler's record of an unfinished run that others read.
#[derive(Debug, Deserialize)]
pub(crate) struct OpenRunSummary {
    #[serde(flatten)]
    pub(crate) identity: RunIdentity,
    /// Set while an attempt is in progress.
    pub(crate) attempt: Option<u64>,
    #[serde(default)]
    may_have_committed: bool,
}

impl OpenRunSummary {
    pub(crate) fn parse(record: &[u8]) -> Option<Self> {
        serde_json::from_slice(record).ok()
    }
}

/// The key of a plugin's unfinished scheduled run.
pub(crate) fn open_run_key(plugin: &str) -> String {
    format!("{OPEN_RUNS}{plugin}")
}

/// The plugin's unfinished scheduled run, if that is recorded.
pub(crate) fn open_run(state: &State, plugin: &str) -> Option<RunIdentity> {
    let record = state.kv_get(&open_run_key(plugin))?;
    Some(OpenRunSummary::parse(record)?.identity)
}

/// The ids of the unfinished scheduled runs that may have committed, by plugin.
pub fn open_runs_in_doubt(state: &State) -> impl Iterator<Item = (&str, String)> {
    state
        .kv_scan(OPEN_RUNS, None)
        .filter_map(|(key, value)| Some((&key[OPEN_RUNS.len()..], id_in_doubt(value)?)))
}

/// The id of the plugin's unfinished scheduled run, if that may have committed.
pub fn open_run_in_doubt(state: &State, plugin: &str) -> Option<String> {
    id_in_doubt(state.kv_get(&open_run_key(plugin))?)
}

fn id_in_doubt(record: &[u8]) -> Option<String> {
    let run = OpenRunSummary::parse(record)?;
    run.may_have_committed.then_some(run.identity.id)
}

/// What can still give a run another tick.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Continuation {
    /// The schedule, or the request that has begun it.
    Unfinished,
    /// The retry with this id, which is the first in the queue.
    Retry(String),
}

/// What can still give one of a plugin's runs another tick, if anything.
pub fn continuation(state: &State, plugin: &str, run_id: &str) -> Option<Continuation> {
    if open_run(state, plugin).is_some_and(|run| run.id == run_id) {
        return Some(Continuation::Unfinished);
    }
    let request = queue::pending(state, plugin).find(|request| match &request.progress.run {
        Some(run) => run.id == run_id,
        None => RunIdentity::of_request(&request.key).id == run_id,
    })?;
    Some(match request.stored.retry {
        Some(_) => Continuation::Retry(request.id),
        None => Continuation::Unfinished,
    })
}

/// The ids of the plugin's runs that may have begun and can resume, other than `current`.
///
/// A run is recorded before a tick gets its id, and stays so while it is retried. Only a request
/// that a restore has suspended may have run without a trace.
pub(crate) fn resumable_runs(state: &State, plugin: &str, current: &str) -> Vec<String> {
    let scheduled = open_run(state, plugin);
    let requested = queue::pending(state, plugin).filter_map(|request| {
        let untraced = || {
            request
                .is_suspended
                .then(|| RunIdentity::of_request(&request.key))
        };
        request.progress.run.or_else(untraced)
    });
    let mut ids = BTreeSet::from_iter(requested.chain(scheduled).map(|run| run.id));
    ids.remove(current);
    ids.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::queue::{Pending, SUSPENDED, StoredRequest};
    use super::*;

    #[test]
    fn open_begun_and_suspended_runs_can_resume() {
        let [mut begun, suspended, waiting] = ["1", "2", "3"]
            .map(|key| Pending::new("job", queue::prefix("job") + key, StoredRequest::default()));
        begun.progress.run = Some(RunIdentity {
            id: "requested".to_owned(),
            scheduled_at: None,
        });
        let put = |key, value: &str| Command::PutKv {
            key,
            value: value.into(),
        };
        let mut state = State::new();
        for command in [
            begun.enqueue(),
            begun.save_progress(),
            suspended.enqueue(),
            put(format!("{SUSPENDED}{}", suspended.id), "1"),
            waiting.enqueue(),
            put(open_run_key("job"), r#"{"id":"scheduled","is_read":true}"#),
        ] {
            state.apply(&command).unwrap();
        }
        let suspended = RunIdentity::of_request(&suspended.key).id;
        for (current, other) in [("scheduled", "requested"), ("requested", "scheduled")] {
            assert_eq!(
                resumable_runs(&state, "job", current),
                [suspended.as_str(), other]
            );
        }
        assert!(resumable_runs(&state, "other", "").is_empty());
    }
}

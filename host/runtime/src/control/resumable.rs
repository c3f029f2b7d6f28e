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
    is_read: bool,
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

/// A run that has read its id, as it must before it uses a key, or may have committed without one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnfinishedRun {
    /// The id that its ticks can read.
    pub id: String,
    /// Whether the schedule has begun it, and not a request.
    pub is_scheduled: bool,
    /// Whether a tick has reported that it may have committed. One that is running or has crashed
    /// has not.
    pub may_have_committed: bool,
}

impl UnfinishedRun {
    /// Those of a plugin, beginning with the scheduled one.
    pub fn all<'a>(state: &'a State, plugin: &'a str) -> impl Iterator<Item = Self> + 'a {
        let record = state.kv_get(&open_run_key(plugin));
        let scheduled = (record.and_then(OpenRunSummary::parse))
            .filter(|run| run.is_read || run.may_have_committed)
            .map(|run| Self {
                id: run.identity.id,
                is_scheduled: true,
                may_have_committed: run.may_have_committed,
            });
        let requested = queue::pending(state, plugin).filter_map(|request| {
            let may_have_committed = request.progress.may_have_committed;
            let unread = || may_have_committed.then(|| RunIdentity::of_request(&request.key));
            Some(Self {
                id: request.progress.run.or_else(unread)?.id,
                is_scheduled: false,
                may_have_committed,
            })
        });
        scheduled.into_iter().chain(requested)
    }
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

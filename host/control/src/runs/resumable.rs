//! The runs of a plugin that have not ended.

use std::collections::BTreeSet;

use aedile_state::State;
use serde::Deserialize;

use super::pass_run::PassRun;
use super::requested::queue::{self, Pending};
use super::run_mark::may_have_acted;
use crate::model::run_id::RunIdentity;
use crate::model::run_phase::Phase;
use crate::revisions::read::was_granted_writes;
use crate::revisions::repetition::is_idempotent;

/// Key prefix of the unfinished scheduled runs, by job.
pub const OPEN_RUNS: &str = "aedile/plugin-open-run/";

/// The part of the scheduler's record of an unfinished run that others read.
#[derive(Debug, Deserialize)]
pub struct OpenRunSummary {
    /// The run's id.
    #[serde(flatten)]
    pub identity: RunIdentity,
    /// Set while an attempt is in progress.
    pub attempt: Option<u64>,
    #[serde(default)]
    is_read: bool,
    #[serde(default)]
    may_have_committed: bool,
    #[serde(default)]
    attempts: AttemptsSummary,
}

#[derive(Debug, Default, Deserialize)]
struct AttemptsSummary {
    phase: Phase,
}

impl OpenRunSummary {
    /// Reads the scheduler's record; `None` if it is unreadable.
    pub fn parse(record: &[u8]) -> Option<Self> {
        serde_json::from_slice(record).ok()
    }
}

/// The key of a plugin's unfinished scheduled run.
pub fn open_run_key(plugin: &str) -> String {
    format!("{OPEN_RUNS}{plugin}")
}

/// What gives an unfinished run its next tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOrigin {
    /// The plugin's schedule.
    Schedule,
    /// A request for a new run.
    Request,
    /// The retry with this id.
    Retry(String),
    /// The single pass that names the plugin. If that has stopped, the next leader ends the run.
    Pass,
}

/// What is known of an unfinished run, from the weakest evidence of a commit to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RunStage {
    /// No tick has read its id, as it must before it uses a key.
    Waiting,
    /// A tick has read its id, or a restore has left that unknown.
    Begun,
    /// An attempt is in progress, or has crashed.
    InAttempt,
    /// A tick may have committed, and the last one has succeeded with more work.
    Continuing,
    /// A tick may have committed, and the last attempt has not succeeded.
    InDoubt,
}

/// A run that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnfinishedRun {
    /// The id that its ticks can read.
    pub id: String,
    /// What gives it the next tick.
    pub origin: RunOrigin,
    /// How far it has come.
    pub stage: RunStage,
}

impl UnfinishedRun {
    /// A plugin's scheduled run, that of a pass, and then its queue. A run that serves several of those repeats.
    pub fn all<'a>(state: &'a State, plugin: &'a str) -> impl Iterator<Item = Self> + 'a {
        let record = state.kv_get(&open_run_key(plugin));
        let scheduled = record.and_then(OpenRunSummary::parse).map(Self::scheduled);
        let named = PassRun::read(state, plugin).map(|run| Self {
            id: run.identity.id,
            origin: RunOrigin::Pass,
            stage: RunStage::InAttempt,
        });
        let requested = queue::pending(state, plugin).map(Self::requested);
        scheduled.into_iter().chain(named).chain(requested)
    }

    /// Whether any of them has an attempt that is in progress, or has crashed.
    pub fn is_any_in_attempt(state: &State, plugin: &str) -> bool {
        Self::all(state, plugin).any(|run| run.stage == RunStage::InAttempt)
    }

    /// Those that may have committed. A crash leaves no report, so the runs of a plugin that can
    /// write count from `stage` on.
    pub fn possibly_committed<'a>(
        state: &'a State,
        plugin: &'a str,
        stage: RunStage,
    ) -> impl Iterator<Item = Self> + 'a {
        Self::all(state, plugin).filter(move |run| {
            run.stage >= RunStage::Continuing
                || (run.stage >= stage && run.may_have_acted(state, plugin))
        })
    }

    fn may_have_acted(&self, state: &State, plugin: &str) -> bool {
        !is_idempotent(state, plugin)
            && may_have_acted(
                state,
                plugin,
                Some(&self.id),
                was_granted_writes(state, plugin),
            )
    }

    fn scheduled(run: OpenRunSummary) -> Self {
        let stage = match run.attempts.phase {
            Phase::Continuing if run.may_have_committed => RunStage::Continuing,
            _ if run.may_have_committed => RunStage::InDoubt,
            _ if run.attempt.is_some() => RunStage::InAttempt,
            _ if run.is_read => RunStage::Begun,
            _ => RunStage::Waiting,
        };
        Self {
            id: run.identity.id,
            origin: RunOrigin::Schedule,
            stage,
        }
    }

    fn requested(request: Pending) -> Self {
        let progress = request.progress;
        // A retry has its id before its first attempt.
        let is_read =
            progress.run.is_some() && (request.stored.retry.is_none() || progress.attempts > 0);
        let is_continuing = progress.claim.is_some() && progress.unsuccessful == 0;
        let stage = match progress.claim {
            _ if progress.may_have_committed && is_continuing => RunStage::Continuing,
            _ if progress.may_have_committed => RunStage::InDoubt,
            Some(_) => RunStage::InAttempt,
            None if is_read || request.is_suspended => RunStage::Begun,
            None => RunStage::Waiting,
        };
        let own = || RunIdentity::of_request(&request.key);
        Self {
            id: progress.run.unwrap_or_else(own).id,
            origin: match request.stored.retry {
                Some(_) => RunOrigin::Retry(request.id),
                None => RunOrigin::Request,
            },
            stage,
        }
    }
}

/// What gives one of a plugin's runs its next tick, if anything.
pub fn continuation(state: &State, plugin: &str, run_id: &str) -> Option<RunOrigin> {
    let run = UnfinishedRun::all(state, plugin).find(|run| run.id == run_id)?;
    Some(run.origin)
}

/// The ids of the plugin's runs that may have begun and can resume, other than `current`.
pub fn resumable_runs(state: &State, plugin: &str, current: &str) -> Vec<String> {
    let is_new =
        |run: &UnfinishedRun| run.origin == RunOrigin::Request && run.stage == RunStage::Waiting;
    let runs = UnfinishedRun::all(state, plugin).filter(|run| !is_new(run) && run.id != current);
    let ids: BTreeSet<String> = runs.map(|run| run.id).collect();
    ids.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::queue::{Claim, RetriedRun, SUSPENDED, StoredRequest};
    use super::*;

    #[test]
    fn a_request_has_the_stage_of_its_progress() {
        let stored = StoredRequest {
            retry: Some(RetriedRun::new("missed".to_owned(), None)),
            ..StoredRequest::default()
        };
        let mut request = Pending::new("job", queue::retry_prefix("job") + "1", stored);
        let stage = |request: &Pending| UnfinishedRun::requested(request.clone()).stage;
        assert_eq!(stage(&request), RunStage::Waiting);
        let claim = Claim {
            lease: "main".to_owned(),
            epoch: 1,
        };
        request.progress.begin_attempt(claim.clone());
        assert_eq!(stage(&request), RunStage::InAttempt);
        request.progress.claim = None;
        assert_eq!(stage(&request), RunStage::Begun);
        request.progress.may_have_committed = true;
        assert_eq!(stage(&request), RunStage::InDoubt);
        request.progress.begin_attempt(claim);
        assert_eq!(stage(&request), RunStage::InDoubt);
        request.progress.unsuccessful = 0;
        assert_eq!(stage(&request), RunStage::Continuing);
    }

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

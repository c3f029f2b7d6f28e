//! Handles operators' run and step-down requests.
//!
//! A run request is deleted only after the run's last tick, so a crash cannot lose it. The next
//! leader then continues the run, perhaps repeating a tick, which commands are designed to tolerate.

use std::collections::{BTreeMap, BTreeSet};

use aedile_log::Answer;
use aedile_state::{Command, State};

use crate::backend::{Backend, BackendError};
use crate::control::{self, StepDown};
use crate::guard::Guards;

/// Maximum number of requests that one tick serves.
const MAX_REQUESTS: usize = 100;

/// Tracks the run requests of one plugin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    /// Requests that were served but are not deleted yet, so that they do not run twice.
    answered: BTreeSet<String>,
    /// The requests of the current run, by key, with their authors.
    serving: BTreeMap<String, String>,
    input: Option<String>,
}

/// Takes the step-down request for this term, if any. It is deleted first, so that no
/// successor acts on it.
pub(super) async fn step_down<B: Backend>(
    guards: &Guards<B>,
    lease: Option<&str>,
    epoch: u64,
) -> Option<StepDown> {
    let mut asked = control::step_downs(&guards.backend.latest().state);
    asked.retain(|request| request.lease.as_deref() == lease);
    if asked.is_empty() {
        return None;
    }
    let remove = asked.iter().map(|request| Command::DeleteKv {
        key: request.key.clone(),
    });
    match guards.propose("aedile", remove.collect()).await {
        Ok(answers) if !answers.contains(&Answer::Unknown) => {}
        // The next round retries.
        _ => return None,
    }
    // Requests for earlier terms are obsolete.
    let now = asked.into_iter().filter(|request| request.epoch == epoch);
    let request = now.max_by_key(|request| request.cool_down)?;
    tracing::warn!(
        lease = lease.unwrap_or(control::SHARED_LEASE),
        who = request.who,
        cool_down = ?request.cool_down,
        "stepping down at an operator's request"
    );
    Some(request)
}

impl Requests {
    /// Adds waiting requests to the current run, and returns whether there were any. A request
    /// with an input has a run to itself.
    pub(crate) fn admit(&mut self, state: &State, name: &str) -> bool {
        self.answered.retain(|key| state.kv_get(key).is_some());
        let (prefix, before) = (
            format!("{}{name}/run/", control::PREFIX),
            self.serving.len(),
        );
        for (key, value) in state.kv_scan(&prefix, None) {
            if self.answered.contains(key) || self.serving.contains_key(key) {
                continue;
            }
            let form: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
            let input = form["input"].as_str().map(str::to_owned);
            let has_input = input.is_some() || self.input.is_some();
            if self.serving.len() >= MAX_REQUESTS || has_input && !self.serving.is_empty() {
                break;
            }
            self.input = input;
            self.serving.insert(
                key.to_owned(),
                form["who"].as_str().unwrap_or("somebody").to_owned(),
            );
        }
        self.serving.len() > before
    }

    /// Makes the current run's requests wait again, so that a new version continues it at once.
    pub(crate) fn restart(&mut self) {
        self.serving.clear();
        self.input = None;
    }

    /// Who asked for the current run.
    pub(crate) fn authors(&self) -> Vec<String> {
        self.serving.values().cloned().collect()
    }

    /// The current run's input.
    pub(crate) fn input(&self) -> Option<String> {
        self.input.clone()
    }

    /// Ends the current run, and deletes its requests.
    pub(crate) async fn answer<B: Backend>(&mut self, guards: &Guards<B>, name: &str) {
        self.input = None;
        let keys: Vec<String> = std::mem::take(&mut self.serving).into_keys().collect();
        if keys.is_empty() {
            return;
        }
        self.answered.extend(keys.iter().cloned());
        let remove = keys
            .into_iter()
            .map(|key| Command::DeleteKv { key })
            .collect();
        match guards.propose("aedile", remove).await {
            Ok(answers) if !answers.contains(&Answer::Unknown) => {}
            Err(BackendError::LeaseLost) => {}
            Ok(_) => tracing::warn!(
                plugin = name,
                "the log did not confirm the removal of a run request"
            ),
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(plugin = name, %reason, "failed to remove a completed run request");
            }
        }
    }
}

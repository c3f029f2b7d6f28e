//! Handles operators' run and step-down requests.
//!
//! A run request is deleted only after its tick, so a crash cannot lose it. The next leader
//! then repeats the tick, which commands are designed to tolerate.

use std::collections::BTreeSet;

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

/// A request's key and its author.
pub(crate) type Asked = (String, String);

impl Requests {
    /// The plugin's unserved requests.
    pub(crate) fn waiting(&mut self, state: &State, name: &str) -> Vec<Asked> {
        self.answered.retain(|key| state.kv_get(key).is_some());
        let prefix = format!("{}{name}/run/", control::PREFIX);
        state
            .kv_scan(&prefix, None)
            .filter(|(key, _)| !self.answered.contains(*key))
            .take(MAX_REQUESTS)
            .map(|(key, value)| {
                let form: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
                let who = form["who"].as_str().unwrap_or("somebody").to_owned();
                (key.to_owned(), who)
            })
            .collect()
    }

    /// Deletes the requests that a tick has served.
    pub(crate) async fn answer<B: Backend>(
        &mut self,
        guards: &Guards<B>,
        name: &str,
        asked: Vec<Asked>,
    ) {
        let keys: Vec<String> = asked.into_iter().map(|(key, _)| key).collect();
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

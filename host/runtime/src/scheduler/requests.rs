//! What operators ask for: one tick of a plugin, now; or that this node steps
//! down.
//!
//! A request goes when its tick has ended, so that a crash on the way loses
//! none: whoever leads next ticks again, which commands are made for.

use std::collections::BTreeSet;

use aedile_log::Answer;
use aedile_state::{Command, State};

use crate::backend::{Backend, BackendError};
use crate::control::{self, StepDown};
use crate::guard::Guards;

/// Most requests that one tick answers.
const MOST: usize = 100;

/// The requests that wait for a plugin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    /// Those answered that are still there: they are not answered again.
    answered: BTreeSet<String>,
}

/// How an operator wants this node to leave the lease to others; none while nobody
/// asks for it. The request is gone when this returns, so that no successor heeds it.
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
        // It is looked at again.
        _ => return None,
    }
    // One of an earlier term has come too late: who led then leads no more.
    let now = asked.into_iter().filter(|request| request.epoch == epoch);
    let request = now.max_by_key(|request| request.cool_down)?;
    tracing::warn!(
        lease = lease.unwrap_or(control::SHARED_LEASE),
        who = request.who,
        cool_down = ?request.cool_down,
        "steps down, as an operator asks"
    );
    Some(request)
}

/// A request: its key, and who asks.
pub(crate) type Asked = (String, String);

impl Requests {
    /// What waits in this view.
    pub(crate) fn waiting(&mut self, state: &State, name: &str) -> Vec<Asked> {
        self.answered.retain(|key| state.kv_get(key).is_some());
        let prefix = format!("{}{name}/run/", control::PREFIX);
        state
            .kv_scan(&prefix, None)
            .filter(|(key, _)| !self.answered.contains(*key))
            .take(MOST)
            .map(|(key, value)| {
                let form: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
                let who = form["who"].as_str().unwrap_or("somebody").to_owned();
                (key.to_owned(), who)
            })
            .collect()
    }

    /// A tick has answered these.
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
                "it is not known whether a request to run was removed"
            ),
            Err(BackendError::Unavailable(reason)) => {
                tracing::warn!(plugin = name, %reason, "a request to run was answered and is still there");
            }
        }
    }
}

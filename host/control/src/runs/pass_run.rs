//! The record of the run that a single pass starts for a named job that is not idempotent.
//!
//! Neither the schedule nor a request records it, and no later leader continues it. So the key
//! `aedile/plugin-pass-run/NAME` holds it from the first read of its id until it ends.

use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::unsettled::{Doubt, UnsettledRun};
use crate::model::run_id::RunIdentity;

fn key(plugin: &str) -> String {
    format!("aedile/plugin-pass-run/{plugin}")
}

/// A run that a pass has begun.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PassRun {
    /// The run's id.
    #[serde(flatten)]
    pub identity: RunIdentity,
    /// In Unix milliseconds by the database clock.
    pub began: i64,
    /// Whether a tick that has ended may have taken effect.
    #[serde(skip)]
    pub may_have_committed: bool,
}

impl PassRun {
    /// A run that began at this database time.
    pub fn new(identity: RunIdentity, began: i64) -> Self {
        Self {
            identity,
            began,
            may_have_committed: false,
        }
    }

    /// The job's unfinished run of a pass, if it has one.
    pub fn read(state: &State, plugin: &str) -> Option<Self> {
        serde_json::from_slice(state.kv_get(&key(plugin))?).ok()
    }

    /// The command that stores it, unless an earlier tick has done so.
    pub fn announce(&self, state: &State, plugin: &str) -> Option<Command> {
        let key = key(plugin);
        if state.kv_get(&key).is_some() {
            return None;
        }
        Some(Command::PutKv {
            key,
            value: serde_json::json!(self).to_string().into(),
        })
    }

    /// The commands that end it, and leave it unsettled if it may have committed.
    pub fn end(&self, state: &State, plugin: &str, now: i64) -> Vec<Command> {
        let mut commands = Vec::new();
        if self.may_have_committed {
            let identity = self.identity.clone();
            let mut run = UnsettledRun::new(state, plugin, identity, Doubt::MayHaveCommitted, now);
            run.began = self.began;
            commands = run.store_unscheduled(state);
        }
        commands.extend(Self::forget(state, plugin));
        commands
    }

    /// The command that removes the plugin's record, if it has one.
    pub fn forget(state: &State, plugin: &str) -> Option<Command> {
        let key = key(plugin);
        state.kv_get(&key).map(|_| Command::DeleteKv { key })
    }
}

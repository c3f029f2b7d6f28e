//! What the host tells a job about itself and about other jobs, as read-only virtual keys.
//!
//! - Below [`ARCHIVED_TABLES`], each other job that archives a table has a key with its name.
//! - Below [`EARLIER_CONFIGS`] are the job's configurations from before Aedile 0.2.0, newest first.

use std::sync::OnceLock;

use aedile_state::State;
use serde_json::json;

use super::view::virtual_keys;
use crate::control::archiving::{self, ProposedConfigs};
use crate::control::earlier;

const ARCHIVED_TABLES: &str = "aedile/archived-tables/";
const EARLIER_CONFIGS: &str = "aedile/earlier-configs/";

/// One tick's keys, each set of which is built on first use.
#[derive(Debug, Default)]
pub(super) struct Facts {
    archived_tables: OnceLock<State>,
    earlier_configs: OnceLock<State>,
}

impl Facts {
    /// The keys that answer a read of this key or prefix, if it is among them.
    pub(super) fn keys_for(
        &self,
        key: &str,
        plugin: &str,
        state: &State,
        proposed: &ProposedConfigs,
    ) -> Option<&State> {
        if key.starts_with(ARCHIVED_TABLES) {
            let build = || archived_tables(plugin, state, proposed);
            Some(self.archived_tables.get_or_init(build))
        } else if key.starts_with(EARLIER_CONFIGS) {
            let build = || earlier_configs(plugin, state);
            Some(self.earlier_configs.get_or_init(build))
        } else {
            None
        }
    }
}

fn archived_tables(plugin: &str, state: &State, proposed: &ProposedConfigs) -> State {
    let jobs = archiving::all(state, proposed).into_iter();
    let others = jobs.filter(|(job, _)| job != plugin);
    let entries = others.map(|(job, archiving)| (job, json!(archiving).to_string()));
    virtual_keys(ARCHIVED_TABLES, entries)
}

fn earlier_configs(plugin: &str, state: &State) -> State {
    let configs = earlier::configs(state, plugin).into_iter().enumerate();
    let entries = configs.map(|(age, config)| (format!("{age:010}"), json!(config).to_string()));
    virtual_keys(EARLIER_CONFIGS, entries)
}

//! What the host tells a job about itself and about other jobs, as read-only virtual keys.
//!
//! - Below [`ARCHIVED_TABLES`], each other job that archives a table has a key with its name.
//! - Below [`LIVE_CONFIGS`] are the configurations with which the job has been live, newest first.
//! - Below [`EARLIER_CONFIGS`] are those of them from before Aedile 0.2.0.

use std::sync::OnceLock;

use aedile_control::revisions::earlier::Releases;
use aedile_control::revisions::{archiving, earlier};
use aedile_outbound::Services;
use aedile_outbound::services::Assumptions;
use aedile_state::State;
use serde_json::json;

use super::view::virtual_keys;

const ARCHIVED_TABLES: &str = "aedile/archived-tables/";
const LIVE_CONFIGS: &str = "aedile/live-configs/";
const EARLIER_CONFIGS: &str = "aedile/earlier-configs/";

/// One tick's keys, each set of which is built on first use.
#[derive(Debug, Default)]
pub(super) struct Facts {
    archived_tables: OnceLock<State>,
    live_configs: OnceLock<State>,
    earlier_configs: OnceLock<State>,
}

impl Facts {
    /// The keys that answer a read of this key or prefix, if it is among them.
    pub(super) fn keys_for(
        &self,
        key: &str,
        plugin: &str,
        state: &State,
        services: &Services,
        assumptions: &Assumptions,
    ) -> Option<&State> {
        if key.starts_with(ARCHIVED_TABLES) {
            Some(
                self.archived_tables
                    .get_or_init(|| archived_tables(plugin, state, services, assumptions)),
            )
        } else if key.starts_with(LIVE_CONFIGS) {
            Some(
                self.live_configs
                    .get_or_init(|| configs(LIVE_CONFIGS, plugin, state, Releases::All)),
            )
        } else if key.starts_with(EARLIER_CONFIGS) {
            Some(
                self.earlier_configs
                    .get_or_init(|| configs(EARLIER_CONFIGS, plugin, state, Releases::Earlier)),
            )
        } else {
            None
        }
    }
}

fn archived_tables(
    plugin: &str,
    state: &State,
    services: &Services,
    assumptions: &Assumptions,
) -> State {
    let mut entries = Vec::new();
    for (job, archiving) in archiving::all(state, &assumptions.proposed_configs) {
        if job != plugin {
            let mut value = json!(archiving);
            value["aliases"] = json!(services.databases.aliases(plugin, &archiving.database));
            entries.push((job, value.to_string()));
        }
    }
    virtual_keys(ARCHIVED_TABLES, entries)
}

fn configs(prefix: &str, plugin: &str, state: &State, releases: Releases) -> State {
    let configs = earlier::configs(state, plugin, releases)
        .into_iter()
        .enumerate();
    let entries = configs.map(|(age, config)| (format!("{age:010}"), json!(config).to_string()));
    virtual_keys(prefix, entries)
}

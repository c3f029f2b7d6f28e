//! The settings that a job runs with on one node.

use aedile_engine::Grant;
use aedile_state::State;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::model::heartbeat::{Heartbeat, Permissions};
use crate::revisions::versions::Versions;
use crate::{NodeConfig, Record, revision, uses_local_settings};

/// The settings that a plugin runs with.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RunningSettings {
    /// Its grants.
    pub grants: Vec<String>,
    /// Those of them that can destroy data.
    pub destructive: Vec<String>,
    /// The prefixes that it may write below, in addition to its own.
    pub kv_prefixes: Vec<String>,
    /// Its configuration; null if only a file on the node has it.
    #[cfg_attr(feature = "openapi", schema(required, value_type = Option<Object>))]
    pub config: Option<Map<String, Value>>,
}

impl RunningSettings {
    /// A plugin's settings on the node that wrote `heartbeat`; `None` if it does not say.
    pub fn of(state: &State, heartbeat: &Heartbeat, name: &str) -> Option<Self> {
        let mut loaded = Self::loaded(state, heartbeat, name)?;
        let number = heartbeat.plugin(name)?.revision.unwrap_or(0);
        Versions::of(state, name, None).restrict(
            number,
            &mut loaded.grants,
            &mut loaded.kv_prefixes,
        );
        Some(Self::new(loaded.grants, loaded.kv_prefixes, loaded.config))
    }

    /// The settings before any later revocation.
    fn loaded(state: &State, heartbeat: &Heartbeat, name: &str) -> Option<Self> {
        let plugin = heartbeat.plugin(name)?;

        let Some(number) = plugin.revision else {
            let Permissions {
                grants,
                kv_prefixes,
            } = plugin.permissions.clone()?;
            let record = if plugin.is_from_file() {
                None
            } else {
                configured(heartbeat, name)
            };
            return Some(Self::new(
                grants,
                kv_prefixes,
                record.map(|record| record.spec.config),
            ));
        };
        let record = revision(state, name, number)?.ok()?.record;
        if !uses_local_settings(state, name, number) {
            return Some(Self::new(
                record.spec.grants,
                record.spec.kv_prefixes,
                Some(record.spec.config),
            ));
        }
        Some(match configured(heartbeat, name) {
            Some(local) => Self::new(
                record.spec.grants,
                local.spec.kv_prefixes,
                Some(local.spec.config),
            ),
            None => Self::new(record.spec.grants, record.spec.kv_prefixes, None),
        })
    }

    fn new(
        grants: Vec<String>,
        kv_prefixes: Vec<String>,
        config: Option<Map<String, Value>>,
    ) -> Self {
        let mut destructive = grants.clone();
        destructive.retain(|name| name.parse().is_ok_and(|grant: Grant| grant.destructive()));
        Self {
            grants,
            destructive,
            kv_prefixes,
            config,
        }
    }
}

/// A built-in job's settings in the configuration of the node that wrote `heartbeat`.
fn configured(heartbeat: &Heartbeat, name: &str) -> Option<Record> {
    NodeConfig::in_heartbeat(heartbeat).plugins.remove(name)?
}

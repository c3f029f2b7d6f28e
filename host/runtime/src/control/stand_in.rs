//! Whether an earlier version may run in place of the live one without an operator: after an
//! automatic rollback, or on a node that has not loaded the live one.

use aedile_engine::Grant;
use aedile_engine::internal::has_effects;
use serde_json::{Map, Value};

use super::Record;
use crate::model::settings::PluginSettings;

/// Ends the report of a load failure if the node therefore runs no version.
pub const NO_STAND_IN: &str = "; no earlier version runs meanwhile, because the plugin can delete or \
    send, and had another configuration";

/// What a version does, as far as its settings show.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Behaviour<'a> {
    config: Option<&'a Map<String, Value>>,
    has_effects: bool,
}

impl<'a> Behaviour<'a> {
    pub(crate) fn of_record(record: &'a Record) -> Self {
        Self {
            config: Some(&record.config),
            has_effects: any_has_effects(&record.grants),
        }
    }

    pub(crate) fn of_settings(settings: &'a PluginSettings) -> Self {
        Self {
            config: settings.config.as_object(),
            has_effects: any_has_effects(&settings.grants),
        }
    }

    pub(crate) fn with_grants(mut self, grants: &[Grant]) -> Self {
        self.has_effects |= grants.iter().any(has_effects);
        self
    }

    /// Old rules could delete what the operator now wants to keep, so a plugin with effects runs
    /// only with the `live` configuration.
    pub(crate) fn may_stand_in_for(self, live: Self) -> bool {
        self.config == live.config || !(self.has_effects || live.has_effects)
    }
}

/// A grant from a later release is assumed to have effects.
fn any_has_effects(grants: &[String]) -> bool {
    grants
        .iter()
        .any(|text| text.parse().ok().is_none_or(|grant| has_effects(&grant)))
}

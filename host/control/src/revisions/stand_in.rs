//! Whether an earlier version may run in place of the live one without an operator: after an
//! automatic rollback, or on a node that has not loaded the live one.

use aedile_engine::Grant;
use serde_json::{Map, Value};

use crate::Record;
use crate::model::spec::JobSpec;

/// Ends the report of a load failure if the node therefore runs no version.
pub const NO_STAND_IN: &str = "; no earlier version runs meanwhile, because the job can delete or \
    send, and had another configuration";

/// What a version does, as far as its settings show.
#[derive(Clone, Copy, Debug)]
pub struct Behaviour<'a> {
    config: &'a Map<String, Value>,
    granted: &'a [String],
    requested: &'a [Grant],
}

impl<'a> Behaviour<'a> {
    /// That of a version with these settings.
    pub fn of(settings: &'a JobSpec) -> Self {
        Self {
            config: &settings.config,
            granted: &settings.grants,
            requested: &[],
        }
    }

    /// Adds the grants that its module requests.
    pub fn with_grants(self, requested: &'a [Grant]) -> Self {
        Self { requested, ..self }
    }

    /// Old rules could delete what the operator now wants to keep, so a plugin with effects runs
    /// only with the `live` configuration.
    pub fn may_stand_in_for(self, live: Self) -> bool {
        self.config == live.config || !(self.has_effects() || live.has_effects())
    }

    /// A grant from a later release is assumed to have effects.
    pub fn has_effects(self) -> bool {
        let mut granted = self.granted.iter().map(|text| text.parse().ok());
        self.requested.iter().any(aedile_engine::has_effects)
            || granted.any(|grant| grant.as_ref().is_none_or(aedile_engine::has_effects))
    }
}

/// Whether a version can delete or send.
pub fn has_effects(record: &Record) -> bool {
    Behaviour::of(&record.spec).has_effects()
}

/// Whether the two have different configurations, and either has effects.
pub fn reconfigures_effects(one: &Record, other: &Record) -> bool {
    !Behaviour::of(&one.spec).may_stand_in_for(Behaviour::of(&other.spec))
}

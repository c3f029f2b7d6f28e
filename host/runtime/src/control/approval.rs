//! The grants that a deployed module requests. They are stored with each of its revisions, so that the
//! log alone shows whether one can run. Those of releases up to 0.1.2 lack them.

use aedile_engine::Grant;
use aedile_state::State;

use super::instance::instance_of;
use super::read::numbers;
use super::stored::Annex;
use super::{Record, missing_grants, revision};

fn stored(state: &State, name: &str, number: u64) -> Option<Vec<Grant>> {
    let names = Annex::of(state, name, number).requests?;
    Some(names.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Whether revision `number` has the grants that its module is known to request.
pub(super) fn is_approved(state: &State, name: &str, number: u64, record: &Record) -> bool {
    stored(state, name, number).is_none_or(|wanted| missing_grants(&wanted, record).is_empty())
}

/// The grants that the module of `record` requests, if any of the plugin's revisions says.
pub fn requested_grants(state: &State, name: &str, record: &Record) -> Option<Vec<Grant>> {
    let digest = record.module.digest();
    // Of the built-in modules, only the jobs are deployed, and they are instances.
    digest.or(instance_of(name))?;
    numbers(state, name).find_map(|number| {
        let found = revision(state, name, number)?.ok()?;
        let has_module = found.record.module.digest() == digest;
        has_module.then(|| stored(state, name, number))?
    })
}

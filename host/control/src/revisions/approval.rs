//! The grants that a deployed module requests. They are stored with each of its revisions, so that the
//! log alone shows whether one can run. Those of releases up to 0.1.2 lack them.

use aedile_engine::Grant;
use aedile_state::State;

use super::instance::instance_of;
use super::read::annexes_of_module;
use super::stored::Annex;
use crate::{Record, missing_grants};

fn requests(annex: &Annex) -> Option<Vec<Grant>> {
    let names = annex.requests.as_ref()?;
    Some(names.iter().filter_map(|name| name.parse().ok()).collect())
}

/// Whether a revision has the grants that its module is known to request.
pub(crate) fn is_approved(record: &Record, annex: &Annex) -> bool {
    requests(annex).is_none_or(|wanted| missing_grants(&wanted, record).is_empty())
}

/// The grants that the module of `record` requests, if any of the job's revisions says.
pub fn requested_grants(state: &State, name: &str, record: &Record) -> Option<Vec<Grant>> {
    // Of the built-in modules, only the jobs are deployed, and they are instances.
    record.module.digest().or(instance_of(name))?;
    annexes_of_module(state, name, record).find_map(|annex| requests(&annex))
}

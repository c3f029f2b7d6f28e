//! Validates and submits operator requests, for the CLI and the admin API.

use std::collections::BTreeSet;

use aedile_clock::SharedClock;
use aedile_log::Log;
use aedile_state::{ObjectId, State};

use super::{Asked, Parked, Request};
use crate::ControlError;
use crate::keys::confirm::write_keys;
use crate::model::entropy::nonce;

/// Maximum number of ids listed in an error.
const MAX_LISTED: usize = 20;

/// Whether a marked object is also live or reserved. An operator can drop such a mark,
/// which leaves the object unchanged.
pub fn is_conflict(state: &State, id: ObjectId) -> bool {
    state.mark(id).is_some() && (state.is_live(id) || state.is_reserved(id))
}

impl Asked {
    /// Checks that every object is parked or, for [`Self::Forget`], in conflict. Any other
    /// id is probably a typo.
    ///
    /// # Errors
    /// Returns a message listing the ineligible ids.
    pub fn check(&self, state: &State) -> Result<(), String> {
        let (ids, what, or) = match self {
            Self::RetryAll => return Ok(()),
            Self::Retry { objects } => (objects, "not parked", ""),
            Self::Forget { objects } => (
                objects,
                "neither parked nor in conflict",
                " and `aedile plan`",
            ),
        };
        let parked = Parked::read(state);
        let parked: BTreeSet<u64> = parked.objects().map(|object| object.id).collect();
        let forget = matches!(self, Self::Forget { .. });
        let ineligible: Vec<String> = ids
            .iter()
            .filter(|id| !parked.contains(id))
            .filter(|id| !(forget && is_conflict(state, ObjectId(**id))))
            .map(u64::to_string)
            .collect();
        if ineligible.is_empty() {
            return Ok(());
        }
        let more = match ineligible.len().saturating_sub(MAX_LISTED) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let ineligible = ineligible[..ineligible.len().min(MAX_LISTED)].join(" ");
        Err(format!(
            "{what}: {ineligible}{more}; see `aedile parked list`{or}. No request was submitted"
        ))
    }
}

/// Queues a request for the current or next leader.
///
/// # Errors
/// Fails if the log does not confirm the write.
pub async fn ask(
    log: &Log,
    clock: &SharedClock,
    asked: Asked,
    by: &str,
) -> Result<(), ControlError> {
    let at = log.database_now().await?.0;
    let request = Request::new(asked, by.to_owned(), at);
    write_keys(log, vec![request.command(nonce(clock))]).await
}

//! Freezes every lease, so that no node leads and no maintenance runs.
//!
//! A freeze is written to the lease row instead of the log. It therefore also stops nodes
//! that can no longer read the log, and PicoMQ nodes that elect on the same row.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_lease::{Freezer, Frozen, LeaseError};
use aedile_log::RunRecord;
use aedile_state::State;

use crate::leases::lease_history::{outcome, record};
use crate::leases::open_terms::OpenTerm;
use crate::model::status::LeaseStatus;
use crate::picomq::compat::{LeasePolicy, picomq_lease};
use crate::picomq::hold;

/// Adapts `freezer` to the cluster. The result uses the dialect's lease row and, while a
/// hold exists, keeps PicoMQ from taking `meta_lease` after an unfreeze.
pub fn freezer_for(freezer: &Freezer, state: &State) -> Freezer {
    let policy = LeasePolicy::of(state.dialect());
    freezer
        .clone()
        .on(policy.row())
        .reserving(policy != LeasePolicy::Never && hold::any(state))
}

/// What a freeze means for PicoMQ, given the lease rows after it.
pub fn freeze_scope(leases: &[LeaseStatus]) -> &'static str {
    if picomq_lease(leases).is_some_and(|row| row.frozen.is_some()) {
        "PicoMQ's own maintenance is stopped too"
    } else {
        "only Aedile is stopped: PicoMQ's own cleaner keeps running"
    }
}

/// The author, followed by the reason if there is one.
fn attribution(who: &str, why: &str) -> String {
    match why {
        "" => who.to_owned(),
        why => format!("{who} ({why})"),
    }
}

/// Freezes the leases for `length`, or indefinitely. Returns the freeze and a history
/// record for the caller to store.
///
/// # Errors
/// The lease row could not be updated.
pub async fn freeze(
    freezer: &Freezer,
    clock: &SharedClock,
    (who, why): (&str, &str),
    length: Option<Duration>,
) -> Result<(Frozen, RunRecord), LeaseError> {
    let frozen = freezer.freeze(&attribution(who, why), length).await?;
    let mut entry = record(None, "", &frozen.by, frozen.epoch, clock.unix());
    entry.outcome = outcome::FROZEN.to_owned();
    entry.detail["until"] = frozen.until_ms.into();
    if let Some(term) = OpenTerm::displaced_by(&frozen) {
        term.add_to(&mut entry);
    }
    Ok((frozen, entry))
}

/// Ends a freeze. Returns it with a history record for the caller to store, or `None` if
/// the leases were not frozen.
///
/// # Errors
/// The lease row could not be updated.
pub async fn unfreeze(
    freezer: &Freezer,
    clock: &SharedClock,
    (who, why): (&str, &str),
) -> Result<Option<(Frozen, RunRecord)>, LeaseError> {
    let Some(frozen) = freezer.unfreeze().await? else {
        return Ok(None);
    };
    let mut entry = record(None, "", &frozen.by, frozen.epoch, clock.unix());
    entry.outcome = outcome::UNFROZEN.to_owned();
    entry.summary = format!("by {}", attribution(who, why));
    Ok(Some((frozen, entry)))
}

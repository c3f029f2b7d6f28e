//! Freezing every lease: no node leads, and so no maintenance is done anywhere.
//!
//! It goes by the lease's row and not by the log, so that it also stops nodes that read
//! the log no further, and PicoMQ's own where both elect on one row.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_lease::{Freezer, Frozen, LeaseError};
use aedile_log::RunRecord;
use aedile_state::State;

use crate::control::compat::{LeasePolicy, picomq_lease};
use crate::control::hold;
use crate::control::lease_history::{Change, record};
use crate::model::status::LeaseStatus;

/// The freezer for a cluster in this state: on the row that its dialect elects on, and
/// keeping `meta_lease` from PicoMQ after an unfreeze while something is held.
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

/// Who, with the reason if one was given.
fn named(who: &str, why: &str) -> String {
    match why {
        "" => who.to_owned(),
        why => format!("{who} ({why})"),
    }
}

/// Freeze for so long, none: until somebody unfreezes; and what is to be kept of it.
///
/// # Errors
/// The row is as it was.
pub async fn freeze(
    freezer: &Freezer,
    clock: &SharedClock,
    (who, why): (&str, &str),
    length: Option<Duration>,
) -> Result<(Frozen, RunRecord), LeaseError> {
    let frozen = freezer.freeze(&named(who, why), length).await?;
    let mut kept = record(None, "", &frozen.by, frozen.epoch, clock.unix());
    kept.outcome = Change::FROZEN.to_owned();
    kept.detail["until"] = frozen.until_ms.into();
    Ok((frozen, kept))
}

/// Let the nodes contend again: what was frozen and what is to be kept of it; none if
/// nothing was.
///
/// # Errors
/// The row is as it was.
pub async fn unfreeze(
    freezer: &Freezer,
    clock: &SharedClock,
    (who, why): (&str, &str),
) -> Result<Option<(Frozen, RunRecord)>, LeaseError> {
    let Some(frozen) = freezer.unfreeze().await? else {
        return Ok(None);
    };
    let mut kept = record(None, "", &frozen.by, frozen.epoch, clock.unix());
    kept.outcome = Change::UNFROZEN.to_owned();
    kept.summary = format!("by {}", named(who, why));
    Ok(Some((frozen, kept)))
}

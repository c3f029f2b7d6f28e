//! Models the statements in `host/lease/src/store/statements.rs` as atomic operations on
//! the lease row.

use aedile_lease::protocol::{Claim, Reply, Request, Row};

use super::setup::{TTL, Variant};

/// The sender of a request, and the time used to decide whether the lease has expired.
#[derive(Clone, Debug)]
pub(super) struct Caller<'a> {
    /// The sender's holder name.
    pub(super) holder: &'a str,
    /// The database's clock; for [`Variant::NodeClockJudges`] the caller's.
    pub(super) now_ms: i64,
    /// The injected bug, if any.
    pub(super) variant: Variant,
}

/// A statement's effect on the lease row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The row is unchanged.
    None,
    /// The lease was acquired at this epoch.
    Acquired(u64),
    /// The lease was renewed while the row had this epoch.
    Renewed(u64),
    /// The lease was released.
    Released,
    /// The row was recreated.
    Seeded,
}

/// Executes a request against the lease row.
pub(super) fn perform(
    row: &mut Option<Row>,
    request: &Request,
    caller: &Caller<'_>,
) -> (Reply, Change) {
    let now = caller.now_ms;
    let ttl = i64::try_from(TTL.as_millis()).unwrap_or(i64::MAX);
    let by_name = |row: &Row| row.holder == caller.holder;
    let mut change = Change::None;
    if let (Request::Seed { epoch }, None) = (request, &row) {
        let epoch = match caller.variant {
            Variant::EpochReset => 0,
            _ => *epoch,
        };
        *row = Some(Row {
            holder: String::new(),
            epoch,
            expires_at_ms: 0,
            now_ms: 0,
        });
        change = Change::Seeded;
    }
    let Some(found) = row else {
        return (Reply::Missing, change);
    };
    match request {
        Request::Read | Request::Seed { .. } => {}
        Request::Acquire {
            seen,
            claim,
            floor,
            not_after_ms,
        } => {
            let tied = found.holder == seen.holder && found.epoch == seen.epoch;
            let untied = caller.variant == Variant::UntiedClaim && *claim == Claim::Own;
            let free = found.expires_at_ms < now
                || matches!(claim, Claim::Own | Claim::Native)
                || (*claim == Claim::Unchanged && found.expires_at_ms == seen.expires_at_ms);
            if !((tied || untied) && free && now <= *not_after_ms) {
                return (Reply::Refused, change);
            }
            let floor = match caller.variant {
                Variant::EpochReset => 0,
                _ => *floor,
            };
            caller.holder.clone_into(&mut found.holder);
            found.epoch = found.epoch.max(floor) + 1;
            found.expires_at_ms = now + ttl;
            change = Change::Acquired(found.epoch);
        }
        Request::Renew { epoch } => {
            let term = found.epoch == *epoch || caller.variant == Variant::RenewalByName;
            if !(by_name(found) && term && found.expires_at_ms >= now) {
                return (Reply::Refused, change);
            }
            found.expires_at_ms = now + ttl;
            change = Change::Renewed(found.epoch);
            // A caller that renews by name alone assumes that its own term was renewed.
            let answer = Row {
                epoch: *epoch,
                now_ms: now,
                ..found.clone()
            };
            return (Reply::Row(answer), change);
        }
        Request::Release { epoch } => {
            let term = found.epoch == *epoch || caller.variant == Variant::ReleaseByName;
            if !(by_name(found) && term) {
                return (Reply::Refused, change);
            }
            found.expires_at_ms = 0;
            change = Change::Released;
        }
    }
    let answer = Row {
        now_ms: now,
        ..found.clone()
    };
    if change == Change::Released && caller.variant == Variant::EpochReset {
        *row = None;
    }
    (Reply::Row(answer), change)
}

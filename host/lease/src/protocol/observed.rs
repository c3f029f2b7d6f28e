//! Tracks reads of the lease row and decides when it can be claimed.

use std::time::Duration;

use aedile_clock::BootInstant;

use super::{Claim, Row, Rules};
use crate::{RESERVED, Seen, frozen_by, is_native};

/// No TTL exceeds five minutes, so a more distant expiry indicates a faulty clock.
const MAX_PLAUSIBLE_TTL: Duration = Duration::from_secs(301);

/// The row as last read, and how long it has been unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ObservedRow {
    pub(super) row: Row,
    /// Upper bound on the time of the first read.
    first: BootInstant,
    /// Lower bound on the time of the last read.
    last: BootInstant,
    /// Upper bound on the time of the last read.
    read: BootInstant,
    /// A row that stays unchanged for this long is no longer being renewed.
    stale_after: Duration,
}

/// The accumulated results of reading the row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Observations {
    pub(super) last: Option<ObservedRow>,
    /// The highest epoch observed. Every later term must exceed it.
    pub(super) max_epoch: u64,
    /// The longest TTL that is known without reading a row.
    ttl: Duration,
}

impl Observations {
    pub(super) fn new(rules: &Rules) -> Self {
        Self {
            last: None,
            max_epoch: 0,
            ttl: rules.ttl.max(rules.others_ttl),
        }
    }

    /// Records a row that was read between `sent` and `now`.
    pub(super) fn record(&mut self, row: Row, sent: BootInstant, now: BootInstant) {
        self.max_epoch = self.max_epoch.max(row.epoch);
        let same = |before: &&ObservedRow| {
            let before = &before.row;
            before.holder == row.holder
                && before.epoch == row.epoch
                && before.expires_at_ms == row.expires_at_ms
        };
        let (first, stale_after) = match self.last.as_ref().filter(same) {
            Some(before) => (before.first, before.stale_after),
            None => (now, self.stale_after(&row)),
        };
        self.last = Some(ObservedRow {
            row,
            first,
            last: sent.max(first),
            read: now,
            stale_after,
        });
    }

    /// How long a row must stay unchanged before it can be claimed ahead of its expiry. The
    /// expiry is considered because the holder's TTL may be longer than ours.
    fn stale_after(&self, row: &Row) -> Duration {
        let left = row.left();
        if is_native(&row.holder) || left > MAX_PLAUSIBLE_TTL {
            return self.ttl;
        }
        self.ttl.max(left)
    }

    /// Whether, and why, this row may be taken.
    pub(super) fn claim(&self, rules: &Rules) -> Option<Claim> {
        let seen = self.last.as_ref()?;
        if seen.row.holder == rules.holder {
            Some(Claim::Own)
        } else if seen.row.expires_at_ms < seen.row.now_ms {
            Some(Claim::Lapsed)
        } else if seen.row.holder == RESERVED || (rules.take_over && is_native(&seen.row.holder)) {
            Some(Claim::Native)
        } else if frozen_by(&seen.row.holder).is_none()
            && seen.last.since(seen.first) >= seen.stale_after
        {
            Some(Claim::Unchanged)
        } else {
            None
        }
    }

    /// The instant from which the row can be taken unless it changes.
    pub(super) fn claimable_at(&self) -> Option<BootInstant> {
        let seen = self.last.as_ref()?;
        let left = seen.row.left();
        if left.is_zero() {
            return Some(seen.read);
        }
        let expires = seen.read + left;
        // A frozen row is never renewed, so staying unchanged does not make it stale.
        Some(match frozen_by(&seen.row.holder) {
            Some(_) => expires,
            None => expires.min(seen.first + seen.stale_after),
        })
    }

    /// The row as reported to the owner.
    pub(super) fn seen(&self) -> Option<Seen> {
        let seen = self.last.as_ref()?;
        Some(Seen {
            holder: seen.row.holder.clone(),
            epoch: seen.row.epoch,
            // To an Aedile node a reserved lease is free.
            expires_in: if seen.row.holder == RESERVED {
                Duration::ZERO
            } else {
                seen.row.left()
            },
            native: is_native(&seen.row.holder),
        })
    }

    /// The native node that holds the lease, if one does.
    pub(super) fn native(&self) -> Option<&str> {
        let seen = self.last.as_ref()?;
        (!seen.row.left().is_zero() && is_native(&seen.row.holder)).then_some(&seen.row.holder)
    }
}

impl Row {
    /// The time until the database clock passes the expiry. A lease that expires in the
    /// current millisecond is still held.
    fn left(&self) -> Duration {
        let left = self.expires_at_ms.saturating_sub(self.now_ms);
        u64::try_from(left.saturating_add(1)).map_or(Duration::ZERO, Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::rules;
    use super::*;

    const TTL: u64 = 10;

    fn row(holder: &str, epoch: u64, expires_at_ms: i64) -> Row {
        Row {
            holder: holder.to_owned(),
            epoch,
            expires_at_ms,
            now_ms: 1_000,
        }
    }

    /// The claim that results from reading each row at the given second.
    fn claims(rows: &[(u64, Row)]) -> Option<Claim> {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let rules = Rules {
            ttl: Duration::from_secs(TTL),
            others_ttl: Duration::ZERO,
            ..rules(0)
        };
        let mut observations = Observations::new(&rules);
        for (seconds, row) in rows {
            observations.record(row.clone(), at(*seconds), at(*seconds));
        }
        observations.claim(&rules)
    }

    #[test]
    fn lease_that_expires_in_this_millisecond_is_still_held() {
        assert_eq!(claims(&[(0, row("b", 1, 1_000))]), None);
        assert_eq!(claims(&[(0, row("b", 1, 999))]), Some(Claim::Lapsed));
    }

    #[test]
    fn a_native_holder_is_reported_until_it_expires() {
        let native = |row| {
            let mut observations = Observations::new(&rules(0));
            let now = BootInstant::from_boot(Duration::from_secs(1));
            observations.record(row, now, now);
            observations.native().map(str::to_owned)
        };
        let name = "node-1-1796191747112";
        assert_eq!(native(row(name, 1, 9_000)).as_deref(), Some(name));
        assert_eq!(native(row(name, 1, 999)), None);
        assert_eq!(native(row("b", 1, 9_000)), None);
    }

    #[test]
    fn any_change_to_the_row_resets_its_staleness() {
        let first = row("b", 1, 9_000);
        let unchanged =
            |seconds, last: &Row| claims(&[(0, first.clone()), (seconds, last.clone())]);
        assert_eq!(unchanged(TTL, &first), Some(Claim::Unchanged));
        assert_eq!(unchanged(TTL - 1, &first), None);
        for other in [row("c", 1, 9_000), row("b", 2, 9_000), row("b", 1, 9_001)] {
            assert_eq!(unchanged(TTL, &other), None, "{other:?}");
        }
    }

    #[test]
    fn a_longer_ttl_is_believed_unless_no_holder_can_have_it() {
        let unchanged = |holder, ttl: i64, seconds| {
            let row = row(holder, 1, 1_000 + ttl * 1_000);
            claims(&[(0, row.clone()), (seconds, row)])
        };
        assert_eq!(unchanged("b", 40, 40), None);
        assert_eq!(unchanged("b", 40, 41), Some(Claim::Unchanged));
        assert_eq!(unchanged("b", 300, 299), None);
        assert_eq!(unchanged("b", 302, TTL), Some(Claim::Unchanged));
        let native = "node-1-1796191747112";
        assert_eq!(unchanged(native, 40, TTL), Some(Claim::Unchanged));
    }
}

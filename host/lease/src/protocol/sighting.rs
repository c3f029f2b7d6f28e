//! What is known of the row from reading it.

use std::time::Duration;

use aedile_clock::BootInstant;

use super::{Claim, Row, Rules};
use crate::{RESERVED, Seen, frozen_by, is_native};

/// No TTL is longer than five minutes: an expiry further away than that, and a little, is
/// a clock's fault.
const BELIEVED: Duration = Duration::from_secs(301);

/// The row as last read, and for how long it has been so.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Sighting {
    pub(super) row: Row,
    /// The latest instant at which the first reading can have happened.
    first: BootInstant,
    /// The earliest instant at which the last reading can have happened.
    last: BootInstant,
    /// The latest instant at which the last reading can have happened.
    read: BootInstant,
    /// Once it has been so for this long nobody renews it.
    patience: Duration,
}

/// What is known of the row and of those who hold it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Sightings {
    pub(super) last: Option<Sighting>,
    /// The greatest epoch seen: no later term of ours may repeat it.
    pub(super) greatest: u64,
    /// The longest TTL that is known without reading a row.
    ttl: Duration,
}

impl Sightings {
    pub(super) fn new(rules: &Rules) -> Self {
        Self {
            last: None,
            greatest: 0,
            ttl: rules.ttl.max(rules.others_ttl),
        }
    }

    /// Take note of a row that was read between `sent` and `now`.
    pub(super) fn note(&mut self, row: Row, sent: BootInstant, now: BootInstant) {
        self.greatest = self.greatest.max(row.epoch);
        let same = |before: &&Sighting| {
            let before = &before.row;
            before.holder == row.holder
                && before.epoch == row.epoch
                && before.expires_at_ms == row.expires_at_ms
        };
        let (first, patience) = match self.last.as_ref().filter(same) {
            Some(before) => (before.first, before.patience),
            None => (now, self.patience(&row)),
        };
        self.last = Some(Sighting {
            row,
            first,
            last: sent.max(first),
            read: now,
            patience,
        });
    }

    /// How long a row must stay as it is until it may be taken before it expires. Its
    /// holder may have a longer TTL than we do: then its expiry says so.
    fn patience(&self, row: &Row) -> Duration {
        let left = row.left();
        if is_native(&row.holder) || left > BELIEVED {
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
            && seen.last.since(seen.first) >= seen.patience
        {
            Some(Claim::Unchanged)
        } else {
            None
        }
    }

    /// The instant from which the row can be taken unless it changes.
    pub(super) fn takeable(&self) -> Option<BootInstant> {
        let seen = self.last.as_ref()?;
        let left = seen.row.left();
        if left.is_zero() {
            return Some(seen.read);
        }
        let lapses = seen.read + left;
        // What an operator froze does not change, and is not to.
        Some(match frozen_by(&seen.row.holder) {
            Some(_) => lapses,
            None => lapses.min(seen.first + seen.patience),
        })
    }

    /// What the owner is shown.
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
    /// Until the database's clock has passed the expiry: a lease that lapses in
    /// this very millisecond is still held.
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

    /// What may be done with a row after it was read at these seconds.
    fn claims(rows: &[(u64, Row)]) -> Option<Claim> {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let rules = Rules {
            ttl: Duration::from_secs(TTL),
            others_ttl: Duration::ZERO,
            ..rules(0)
        };
        let mut sightings = Sightings::new(&rules);
        for (seconds, row) in rows {
            sightings.note(row.clone(), at(*seconds), at(*seconds));
        }
        sightings.claim(&rules)
    }

    #[test]
    fn a_lease_that_lapses_in_this_millisecond_is_still_held() {
        assert_eq!(claims(&[(0, row("b", 1, 1_000))]), None);
        assert_eq!(claims(&[(0, row("b", 1, 999))]), Some(Claim::Lapsed));
    }

    #[test]
    fn a_native_node_is_told_while_it_holds() {
        let native = |row| {
            let mut sightings = Sightings::new(&rules(0));
            let now = BootInstant::from_boot(Duration::from_secs(1));
            sightings.note(row, now, now);
            sightings.native().map(str::to_owned)
        };
        let name = "node-1-1796191747112";
        assert_eq!(native(row(name, 1, 9_000)).as_deref(), Some(name));
        assert_eq!(native(row(name, 1, 999)), None);
        assert_eq!(native(row("b", 1, 9_000)), None);
    }

    #[test]
    fn only_the_same_row_of_the_same_term_goes_on_unchanged() {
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

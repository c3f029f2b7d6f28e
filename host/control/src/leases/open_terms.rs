//! The terms in which a tick may still be running, as the lease rows and their history show them.
//!
//! A tick needs a lease, so a term is over once its lease has expired, even if its node has crashed or is
//! cut off. A node that has joined its ticks says so sooner, in the history. A freeze overwrites the
//! holder's row, so its own record keeps that row's expiry.

use std::collections::BTreeMap;

use aedile_lease::{Frozen, RESERVED, frozen_by};
use aedile_log::{OF_LEASE, PICOMQ_LEASE, RunRecord};
use serde::{Deserialize, Serialize};

use crate::SHARED_LEASE;
use crate::leases::lease_history::outcome;
use crate::model::status::LeaseStatus;

/// The field of a freeze's record that has the term which it has displaced.
const DISPLACED: &str = "displaced";
/// The field of a term's first record that has the database's time before its first tick.
pub const SINCE: &str = "since";
/// How long a freeze may take to write its record. Until then it counts as a term.
const RECORD_DELAY_MS: i64 = 2_000;

/// A term that is not known to have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTerm {
    /// The name of its lease.
    pub lease: String,
    /// The holder name in its row.
    pub holder: String,
    /// Its fencing token.
    pub epoch: u64,
    /// When it ends unless it is renewed, in Unix milliseconds by the database's clock.
    pub until: i64,
}

impl OpenTerm {
    /// The term whose row a freeze has taken, if that was held.
    pub fn displaced_by(freeze: &Frozen) -> Option<Self> {
        let row = freeze.replaced.as_ref()?;
        let until = match frozen_by(&row.holder) {
            Some(_) => row.now_ms.saturating_add(RECORD_DELAY_MS),
            None => row.expires_at_ms,
        };
        let is_held = row.expires_at_ms > row.now_ms && !["", RESERVED].contains(&&*row.holder);
        is_held.then(|| Self {
            lease: SHARED_LEASE.to_owned(),
            holder: row.holder.clone(),
            epoch: row.epoch,
            until,
        })
    }

    pub(crate) fn add_to(&self, freeze: &mut RunRecord) {
        freeze.detail[DISPLACED] = serde_json::json!(self);
    }

    /// The database's time before its first tick, if its holder has recorded that.
    pub fn since(&self, history: &[RunRecord]) -> Option<i64> {
        self.records(history)
            .find_map(|record| record.detail[SINCE].as_i64())
    }

    fn has_ended(&self, history: &[RunRecord]) -> bool {
        self.records(history)
            .any(|record| record.outcome != outcome::BEGAN)
    }

    fn records<'a>(&'a self, history: &'a [RunRecord]) -> impl Iterator<Item = &'a RunRecord> {
        let holder = frozen_by(&self.holder).unwrap_or(&self.holder);
        history.iter().filter(move |record| {
            record.plugin.strip_prefix(OF_LEASE) == Some(&self.lease)
                && record.epoch == self.epoch
                && record.detail["holder"] == holder
        })
    }
}

/// Follows the terms that had begun by its first look. A later one starts from all that was written before.
#[derive(Debug, Default)]
pub struct TermWatch {
    /// A term that the observer's own freeze has displaced, whose record may be missing.
    displaced: Option<OpenTerm>,
    /// Each lease's epoch at the first look.
    epochs: Option<BTreeMap<String, u64>>,
    /// When each freeze was first seen, by its epoch.
    freezes: BTreeMap<u64, i64>,
}

impl TermWatch {
    /// A watch by the author of a freeze.
    pub fn after(freeze: &Frozen) -> Self {
        Self {
            displaced: OpenTerm::displaced_by(freeze),
            ..Self::default()
        }
    }

    /// The terms that are still open. `now` must have been read first, and `history` last.
    pub fn look(
        &mut self,
        now: i64,
        leases: &[LeaseStatus],
        history: &[RunRecord],
    ) -> Vec<OpenTerm> {
        let epoch_of = |row: &LeaseStatus| (row.name.clone(), row.epoch);
        let epochs = (self.epochs).get_or_insert_with(|| leases.iter().map(epoch_of).collect());
        let recorded = (history.iter())
            .filter_map(|record| OpenTerm::deserialize(&record.detail[DISPLACED]).ok());
        let mut terms: Vec<_> = recorded.chain(self.displaced.clone()).collect();
        // No tick runs under PicoMQ's row once it is listed by that name.
        for row in leases.iter().filter(|row| row.name != PICOMQ_LEASE) {
            let until = match (&row.holder, &row.frozen) {
                (Some(_), _) => row.expires,
                (_, Some(_)) => *self.freezes.entry(row.epoch).or_insert(now) + RECORD_DELAY_MS,
                (None, None) => continue,
            };
            terms.push(OpenTerm {
                lease: row.name.clone(),
                holder: row.last_holder.clone(),
                epoch: row.epoch,
                until,
            });
        }
        terms.retain(|term| {
            let had_begun = epochs.get(&term.lease) >= Some(&term.epoch);
            let counts = had_begun || frozen_by(&term.holder).is_some();
            counts && term.until >= now && !term.has_ended(history)
        });
        terms.dedup();
        terms
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use aedile_log::LeaseRecord;

    use super::*;
    use crate::leases::lease_history::record;

    fn row(holder: &str, epoch: u64, expires: i64, now: i64) -> [LeaseStatus; 1] {
        let row = LeaseRecord {
            name: SHARED_LEASE.to_owned(),
            holder: holder.to_owned(),
            epoch,
            expires: UnixMillis(expires),
        };
        [LeaseStatus::new(row, now)]
    }

    fn entry(holder: &str, epoch: u64, outcome: &str) -> RunRecord {
        let mut entry = record(None, "", holder, epoch, UnixMillis(0));
        entry.outcome = outcome.to_owned();
        entry
    }

    #[test]
    fn a_later_term_is_not_awaited() {
        let mut watch = TermWatch::default();
        assert_eq!(watch.look(0, &row("a", 1, 9, 0), &[]).len(), 1);
        assert_eq!(watch.look(10, &row("a", 1, 19, 10), &[]).len(), 1);
        assert_eq!(watch.look(20, &row("b", 2, 29, 20), &[]), []);
    }

    #[test]
    fn a_displaced_term_lasts_until_its_end_is_recorded_or_its_lease_expires() {
        let mut watch = TermWatch::default();
        let held = watch.look(0, &row("a", 1, 9_000, 0), &[]);
        let frozen = |now| row("frozen by ann", 2, 60_000, now);
        assert_eq!(watch.look(1, &frozen(1), &[])[0].epoch, 2, "no record yet");
        let mut history = vec![
            entry("ann", 2, outcome::FROZEN),
            entry("a", 1, outcome::BEGAN),
        ];
        held[0].add_to(&mut history[0]);
        assert_eq!(watch.look(8_000, &frozen(8_000), &history), held);
        assert_eq!(watch.look(9_001, &frozen(9_001), &history), []);
        history.push(entry("a", 1, "lost"));
        assert_eq!(watch.look(2, &frozen(2), &history), []);
    }
}

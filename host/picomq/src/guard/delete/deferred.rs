//! The leader's in-memory record of deletes that must be retried later.
//!
//! Deferred objects are hidden from the destroyed queue so that they do not delay others. A
//! new leader retries them all. An object that exhausts its retries is parked (see
//! [`aedile_control::parked`]), unless no delete has succeeded in the meantime, which
//! indicates a store-wide failure.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::Retries;
use aedile_control::model::entropy::Entropy;
use aedile_control::parked::{CHUNK, ParkedObject};
use aedile_state::ObjectId;
use foldhash::fast::RandomState;

use crate::guard::links::UnreadableComposite;

/// Retry delay for an object blocked by an unreadable composite.
const BLOCKED_DELAY: Duration = Duration::from_secs(300);
/// Maximum entries. Further objects are retried without backoff.
const MAX_ENTRIES: usize = 1 << 20;

/// Why a delete is deferred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeferReason {
    /// The store failed or denied the request.
    Failed(String),
    /// Its mark contradicts the catalog.
    Conflict(String),
    /// The object may be part of an unreadable live composite.
    Blocked(UnreadableComposite),
    /// The object is marked DeepDelete, but its links cannot be read.
    Unreadable(String),
}

impl DeferReason {
    /// The message for operators.
    pub fn text(&self) -> &str {
        match self {
            Self::Failed(text) | Self::Conflict(text) | Self::Unreadable(text) => text,
            Self::Blocked(blocker) => &blocker.text,
        }
    }

    /// Whether operator action is required.
    pub fn waits(&self) -> bool {
        matches!(self, Self::Conflict(_) | Self::Unreadable(_))
    }
}

/// When an object is tried again.
#[derive(Clone, Copy, Debug)]
enum Next {
    At(BootInstant),
    /// Not in this pass.
    Never,
    /// Retries were exhausted at this time, and the object is due to be parked.
    Due(BootInstant),
}

#[derive(Clone, Debug)]
struct Entry {
    why: DeferReason,
    tries: u32,
    /// When it first failed.
    since: BootInstant,
    next: Next,
}

/// The retry policy for deferred objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryPolicy {
    /// Retry on this backoff schedule, then park.
    Backoff(Retries),
    /// Never retry, as in a single pass.
    Once,
}

/// Deferred objects and their retry times.
#[derive(Debug)]
pub struct DeferredDeletes {
    tries: RetryPolicy,
    entries: Mutex<HashMap<u64, Entry, RandomState>>,
    /// When the store last deleted something.
    last_success: Mutex<Option<BootInstant>>,
}

impl DeferredDeletes {
    /// An empty list, whose objects are tried again by this policy.
    pub fn new(tries: RetryPolicy) -> Self {
        Self {
            tries,
            entries: Mutex::default(),
            last_success: Mutex::default(),
        }
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<u64, Entry, RandomState>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Defers an object, increasing its backoff. Returns whether the entry is new.
    pub(crate) fn put(
        &self,
        id: u64,
        why: DeferReason,
        now: BootInstant,
        entropy: &Entropy,
    ) -> bool {
        let mut entries = self.entries();
        if entries.len() >= MAX_ENTRIES && !entries.contains_key(&id) {
            return false;
        }
        let (before, since) = entries
            .get(&id)
            .map_or((0, now), |entry| (entry.tries, entry.since));
        let tries = before.saturating_add(1);
        let last_success = *self
            .last_success
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let store_fails =
            matches!(why, DeferReason::Failed(_)) && last_success.is_none_or(|at| at < since);
        let next = match (self.tries, &why) {
            (RetryPolicy::Once, _) => Next::Never,
            (RetryPolicy::Backoff(_), DeferReason::Blocked(_)) => {
                Next::At(now + entropy.spread(BLOCKED_DELAY))
            }
            (RetryPolicy::Backoff(backoff), DeferReason::Unreadable(_))
                if tries >= backoff.unreadable =>
            {
                Next::Due(now)
            }
            (RetryPolicy::Backoff(backoff), _) => match backoff.wait(before) {
                Some(wait) => Next::At(now + entropy.spread(wait)),
                None if store_fails => Next::At(now + entropy.spread(backoff.longest)),
                None => Next::Due(now),
            },
        };
        let entry = Entry {
            why,
            tries,
            since,
            next,
        };
        entries.insert(id, entry).is_none()
    }

    /// Records successful deletes.
    pub(super) fn deleted(&self, ids: impl IntoIterator<Item = u64>, now: BootInstant) {
        *self
            .last_success
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(now);
        self.forget(ids);
    }

    /// Whether the object is deferred at `now`.
    pub(crate) fn is_deferred(&self, id: u64, now: BootInstant) -> bool {
        self.entries()
            .get(&id)
            .is_some_and(|entry| match entry.next {
                Next::At(until) => now < until,
                Next::Never | Next::Due(_) => true,
            })
    }

    /// Removes entries whose blocking composite is readable again or no longer live.
    pub(crate) fn release(&self, is_unreadable: impl Fn(ObjectId) -> bool) {
        self.entries().retain(|_, entry| match &entry.why {
            DeferReason::Blocked(blocker) => is_unreadable(blocker.composite),
            _ => true,
        });
    }

    /// Returns the objects to park, sorted by id. To batch log writes, returns nothing
    /// until a chunk is full or one object has waited long enough. The caller sets `since`
    /// from the database clock.
    pub(crate) fn due(&self, now: BootInstant) -> Vec<ParkedObject> {
        let RetryPolicy::Backoff(backoff) = self.tries else {
            return Vec::new();
        };
        let entries = self.entries();
        let mut waited = false;
        let mut due: Vec<ParkedObject> = entries
            .iter()
            .filter_map(|(&id, entry)| {
                let Next::Due(since) = entry.next else {
                    return None;
                };
                waited |= now.since(since) >= backoff.gather;
                Some(ParkedObject {
                    id,
                    reason: entry.why.text().to_owned(),
                    since: 0,
                    tries: entry.tries,
                })
            })
            .collect();
        if !waited && due.len() < CHUNK {
            return Vec::new();
        }
        due.sort_unstable_by_key(|parked| parked.id);
        due
    }

    /// Schedules another retry for objects that did not fit in the parked list.
    pub(crate) fn reschedule(&self, ids: &[u64], now: BootInstant) {
        let RetryPolicy::Backoff(backoff) = self.tries else {
            return;
        };
        let mut entries = self.entries();
        for id in ids {
            if let Some(entry) = entries.get_mut(id) {
                entry.next = Next::At(now + backoff.longest);
            }
        }
    }

    /// Fault injection: defers these objects for a day.
    pub fn give_up(&self, ids: impl Iterator<Item = u64>, now: BootInstant) {
        let entry = Entry {
            why: DeferReason::Failed("a mutant".to_owned()),
            tries: 1,
            since: now,
            next: Next::At(now + std::time::Duration::from_secs(86_400)),
        };
        self.entries().extend(ids.map(|id| (id, entry.clone())));
    }

    /// Removes the entries of these objects.
    pub(crate) fn forget(&self, ids: impl IntoIterator<Item = u64>) {
        let mut entries = self.entries();
        for id in ids {
            entries.remove(&id);
        }
    }

    /// Forget what is no longer marked.
    pub fn retain(&self, marked: impl Fn(u64) -> bool) {
        self.entries().retain(|&id, _| marked(id));
    }

    /// Why the object is deferred, if it is.
    pub fn why(&self, id: u64) -> Option<DeferReason> {
        self.entries().get(&id).map(|entry| entry.why.clone())
    }

    /// All entries, sorted by id.
    pub fn list(&self) -> Vec<(u64, DeferReason)> {
        let mut list: Vec<_> = self
            .entries()
            .iter()
            .map(|(&id, entry)| (id, entry.why.clone()))
            .collect();
        list.sort_unstable_by_key(|&(id, _)| id);
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed() -> DeferReason {
        DeferReason::Failed("denied".to_owned())
    }

    fn held(composite: u64) -> DeferReason {
        DeferReason::Blocked(UnreadableComposite {
            composite: ObjectId(composite),
            text: "a part".to_owned(),
        })
    }

    fn backoff() -> DeferredDeletes {
        DeferredDeletes::new(RetryPolicy::Backoff(Retries::default()))
    }

    #[test]
    fn backoff_grows_from_a_second_to_an_hour_then_parks() {
        let entropy = Entropy::new(Some(3));
        let deferred = backoff();
        let gather = Retries::default().gather;
        let mut now = BootInstant::from_boot(Duration::from_secs(100));
        let mut expect = Duration::from_secs(1);
        // 1 s, 2 s, … 2048 s, and once an hour.
        for _ in 0..13 {
            deferred.put(9, failed(), now, &entropy);
            assert!(deferred.is_deferred(9, now));
            assert!(deferred.is_deferred(9, now + expect * 3 / 4 - Duration::from_nanos(1)));
            assert_eq!(deferred.due(now + gather), [], "not at its end yet");
            now = now + expect;
            assert!(!deferred.is_deferred(9, now));
            expect = (expect * 2).min(Duration::from_secs(3600));
        }
        // Other deletes succeeded in the meantime.
        deferred.deleted([8], now);
        deferred.put(9, failed(), now, &entropy);
        assert!(deferred.is_deferred(9, now + Duration::from_secs(1_000_000)));
        assert_eq!(deferred.due(now), [], "others may follow");
        let due = deferred.due(now + gather);
        assert_eq!(
            (due[0].id, due[0].tries, due[0].reason.as_str()),
            (9, 14, "denied")
        );
        deferred.forget([9]);
        assert!(deferred.list().is_empty());
    }

    /// After an outage or a permissions error, operators should not have to unpark
    /// everything.
    #[test]
    fn nothing_is_parked_for_a_store_that_deletes_nothing() {
        let entropy = Entropy::new(Some(3));
        let deferred = backoff();
        let gather = Retries::default().gather;
        let mut now = BootInstant::from_boot(Duration::from_secs(100));
        deferred.deleted([1], now);
        for _ in 0..100 {
            now = now + Duration::from_secs(3600);
            deferred.put(9, failed(), now, &entropy);
            assert_eq!(deferred.due(now + gather), []);
            assert!(!deferred.is_deferred(9, now + Duration::from_secs(3600 * 5 / 4)));
        }
        deferred.deleted([2], now);
        deferred.put(9, failed(), now, &entropy);
        assert_eq!(deferred.due(now + gather).len(), 1);
    }

    #[test]
    fn unreadable_composites_are_parked_early() {
        let entropy = Entropy::new(Some(3));
        let deferred = backoff();
        let now = BootInstant::from_boot(Duration::ZERO);
        let gather = Retries::default().gather;
        let unreadable = || DeferReason::Unreadable("bad magic".to_owned());
        deferred.put(1, unreadable(), now, &entropy);
        deferred.put(1, unreadable(), now, &entropy);
        assert_eq!(deferred.due(now + gather), []);
        deferred.put(1, unreadable(), now, &entropy);
        assert_eq!(deferred.due(now + gather).len(), 1);
        // An object blocked by a composite is never parked.
        for _ in 0..100 {
            deferred.put(2, held(7), now, &entropy);
        }
        assert_eq!(deferred.due(now + gather).len(), 1);
    }

    #[test]
    fn a_full_chunk_is_parked_at_once_and_overflow_is_retried() {
        let entropy = Entropy::new(Some(3));
        let deferred = DeferredDeletes::new(RetryPolicy::Backoff(Retries {
            unreadable: 1,
            ..Retries::default()
        }));
        let now = BootInstant::from_boot(Duration::ZERO);
        for id in 0..CHUNK as u64 {
            assert_eq!(deferred.due(now), []);
            deferred.put(
                id,
                DeferReason::Unreadable("bad magic".to_owned()),
                now,
                &entropy,
            );
        }
        assert_eq!(deferred.due(now).len(), CHUNK);
        deferred.reschedule(&[7], now);
        assert!(
            deferred.is_deferred(7, now)
                && !deferred.is_deferred(7, now + Duration::from_secs(3600))
        );
    }

    #[test]
    fn a_single_pass_tries_once() {
        let entropy = Entropy::new(Some(3));
        let start = BootInstant::from_boot(Duration::ZERO);
        let once = DeferredDeletes::new(RetryPolicy::Once);
        once.put(1, failed(), start, &entropy);
        assert!(once.is_deferred(1, start + Duration::from_secs(1_000_000)));
    }

    #[test]
    fn what_was_held_back_is_released_and_what_is_unmarked_forgotten() {
        let entropy = Entropy::new(Some(3));
        let start = BootInstant::from_boot(Duration::ZERO);
        let deferred = backoff();
        deferred.put(1, held(7), start, &entropy);
        deferred.put(2, failed(), start, &entropy);
        deferred.put(3, failed(), start, &entropy);
        deferred.put(4, held(8), start, &entropy);
        deferred.release(|composite| composite == ObjectId(8));
        assert!(
            !deferred.is_deferred(1, start)
                && deferred.is_deferred(2, start)
                && deferred.is_deferred(4, start)
        );
        deferred.retain(|id| id != 2);
        assert!(!deferred.is_deferred(2, start) && deferred.is_deferred(3, start));
    }
}

//! Supplies what [`Protections`] needs to know about holds, and releases those that expire.
//!
//! Retention is neither a conflict nor a failure. Retained marks are hidden from plugins,
//! and deletes of them are refused.
//!
//! # Held streams
//! A mark does not name its streams, which may already be deleted, so they are read from
//! the object's index. This happens once per term, before any plugin sees the mark, and
//! only while a stream is held.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::hold::{HoldIndex, Holds, holds, release};
use aedile_control::model::{elapsed, lock};
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Item, READ_CONCURRENCY, item, term};
use aedile_state::{ObjectId, Operation, State, StreamId};
use aedile_storage::{Contents, StorageError, Store};

use super::links::LinkState;
use crate::{Basis, LinkIndex, Protection, Protections, Streams};

/// The longest interval between checks for expired holds.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);
/// How much longer than the previous lease's holder each holder waits before it releases a hold.
const RELEASE_STAGGER_MS: i64 = 3000;
/// Objects read between lease checks.
const BATCH: usize = 512;

/// Caches which marked objects contain data from held streams.
#[derive(Debug, Default)]
pub(super) struct HeldStreamCache {
    /// The held streams for which the cache is valid. Each lookup compares only the address.
    streams: Arc<BTreeMap<StreamId, String>>,
    /// Objects with no data from those streams.
    free: HashSet<ObjectId>,
    /// Objects that are not in the store.
    absent: HashSet<ObjectId>,
    /// Objects with such data, or with an unreadable index.
    held: HashMap<ObjectId, Streams>,
}

/// The holds of one view and the cutoff of the undelete window.
#[derive(Clone, Debug)]
pub(crate) struct RetentionRules {
    holds: Arc<Holds>,
    cutoff: u64,
}

impl RetentionRules {
    pub(crate) fn new(holds: Arc<Holds>, cutoff: u64) -> Self {
        Self { holds, cutoff }
    }

    /// Why a part of a deletable composite is retained.
    pub(super) fn part_reason(
        &self,
        state: &State,
        links: &LinkIndex,
        part: ObjectId,
    ) -> Option<Protection> {
        let cutoff = self.cutoff;
        // Its streams are those of the composite, which has been checked.
        let streams = || Streams::NONE;
        Protections::new(state, links, &self.holds).of(part, Basis::DeepPart { cutoff }, streams)
    }

    /// Whether there are no holds and no undelete window.
    pub(crate) fn is_empty(&self) -> bool {
        self.cutoff == u64::MAX && self.holds.is_empty()
    }
}

/// Applies operator holds to marked objects and releases expired holds.
#[derive(Debug, Default)]
pub(crate) struct HoldFilter {
    index: HoldIndex,
    stream_cache: Mutex<HeldStreamCache>,
    /// The database time at which this term releases a hold, and when to read that clock again.
    next_expiry_check: Mutex<(i64, BootInstant)>,
}

impl HoldFilter {
    /// The holds in `state`.
    pub(crate) fn of(&self, state: &State) -> Arc<Holds> {
        self.index.of(state)
    }

    /// Why a marked object is retained, if it is.
    pub(crate) fn retain_reason(
        &self,
        retention: &RetentionRules,
        state: &State,
        links: &LinkIndex,
        id: ObjectId,
    ) -> Option<Protection> {
        let RetentionRules { holds, cutoff } = retention;
        let streams = || {
            let deletes_parts = matches!(state.youngest_mark(id), Some((_, Operation::DeepDelete)))
                && links.parts(id).is_some();
            let cache = lock(&self.stream_cache);
            let is_current = Arc::ptr_eq(&cache.streams, &holds.streams);
            match cache.held.get(&id) {
                Some(streams) if is_current => streams.clone(),
                // PicoMQ's cleaner deletes a composite without its parts.
                _ if is_current && deletes_parts && cache.absent.contains(&id) => {
                    Streams::Unknown("the composite is missing, and its parts remain".to_owned())
                }
                _ if is_current && cache.free.contains(&id) => Streams::NONE,
                _ => Streams::Unknown("it has not been read yet".to_owned()),
            }
        };
        Protections::new(state, links, holds).of(id, Basis::Mark { cutoff: *cutoff }, streams)
    }

    /// Determines which marked objects contain data from held streams. Sends no requests if
    /// no stream is held.
    pub(crate) async fn load_held_streams(
        &self,
        backend: &impl Backend,
        state: &State,
    ) -> Result<(), BackendError> {
        let holds = self.of(state);
        let streams = holds.streams.clone();
        let unread: Vec<u64> = {
            let mut stream_cache = lock(&self.stream_cache);
            if !stream_cache.streams.keys().eq(streams.keys()) {
                *stream_cache = HeldStreamCache::default();
            }
            stream_cache.streams = streams.clone();
            if streams.is_empty() {
                return Ok(());
            }
            stream_cache.free.retain(|&id| state.mark(id).is_some());
            stream_cache.absent.retain(|&id| state.mark(id).is_some());
            stream_cache.held.retain(|&id, _| state.mark(id).is_some());
            state
                .marks_after(None)
                .filter(|(_, _, operation)| *operation != Operation::KeepData)
                .map(|(_, id, _)| id)
                .filter(|id| !stream_cache.free.contains(id) && !stream_cache.held.contains_key(id))
                .map(|id| id.0)
                .collect()
        };
        for batch in unread.chunks(BATCH) {
            term::check_lease(backend)?;
            let read = backend.store().contents_many(batch, READ_CONCURRENCY);
            let found = term::until_end(backend, read).await?;
            let mut stream_cache = lock(&self.stream_cache);
            if !Arc::ptr_eq(&stream_cache.streams, &streams) {
                // Another tick has seen a newer view meanwhile.
                return Ok(());
            }
            for (id, found) in found {
                // After a failure, the object stays protected and is read again on the next tick.
                let (id, Ok(contents)) = (ObjectId(id), found) else {
                    continue;
                };
                if matches!(contents, Contents::Absent) {
                    stream_cache.absent.insert(id);
                }
                let found = streams_in(contents);
                match found.hold(&holds) {
                    None => drop(stream_cache.free.insert(id)),
                    Some(_) => drop(stream_cache.held.insert(id, found)),
                }
            }
        }
        Ok(())
    }

    /// Releases expired holds. The holder of every lease does this, each in its `turn`, so that
    /// only the first writes a row.
    pub(crate) async fn release_expired(
        &self,
        backend: &impl Backend,
        turn: u16,
    ) -> Result<(), BackendError> {
        let cached = holds(&backend.latest().state);
        let Some(first_expiry) = cached.iter().filter_map(|hold| hold.until).min() else {
            return Ok(());
        };
        let delay = i64::from(turn) * RELEASE_STAGGER_MS;
        let due = first_expiry.saturating_add(delay);
        let checked = backend.clock().boot();
        let (known_due, next_check) = *lock(&self.next_expiry_check);
        if due == known_due && checked < next_check {
            return Ok(());
        }
        *lock(&self.next_expiry_check) = (due, checked + EXPIRY_INTERVAL);
        term::check_lease(backend)?;
        let now = backend.now().await?.0;
        if now < due {
            let wait = elapsed(now, due).min(EXPIRY_INTERVAL);
            *lock(&self.next_expiry_check) = (due, checked + wait);
            return Ok(());
        }
        let mut over = holds(&backend.fresh().await?.state);
        over.retain(|hold| hold.until.is_some_and(|until| until <= now - delay));
        if over.is_empty() {
            return Ok(());
        }
        let ends = over.iter().map(release).collect();
        let answers = term::propose(backend, "aedile", ends).await?;
        let answered = over.iter().zip(answers.iter().map(item));
        for (hold, _) in answered.filter(|(_, item)| *item == Item::Applied) {
            tracing::warn!(reason = %hold.reason(), "hold expired");
        }
        Ok(())
    }

    /// The marks known to be held, with the reasons.
    pub(crate) fn held(
        &self,
        retention: &RetentionRules,
        state: &State,
        links: &LinkIndex,
    ) -> Vec<(ObjectId, Operation, String)> {
        if retention.holds.is_empty() {
            return Vec::new();
        }

        let mut marked: BTreeSet<ObjectId> = retention.holds.objects.keys().copied().collect();
        for id in marked.clone() {
            if let Some(LinkState::Links(parts)) = links.known(id) {
                marked.extend(&*parts);
            }
        }
        // A held part also blocks its composites.
        for part in marked.clone() {
            marked.extend(links.linking(part));
        }
        // An unreadable held object blocks every older mark.
        let mut unreadable = links.may_link(state, ObjectId(0));
        if unreadable.any(|id| retention.holds.objects.contains_key(&id)) {
            marked.extend(state.marks_after(None).map(|(_, id, _)| id));
        }
        marked.extend(lock(&self.stream_cache).held.keys());
        let held = |id| match self.retain_reason(retention, state, links, id) {
            Some(Protection::Held(reason)) => Some((id, state.mark(id)?.1, reason)),
            _ => None,
        };
        marked.into_iter().filter_map(held).collect()
    }
}

/// Held objects outside the catalog whose links must be read to protect their parts.
/// Live composites are always read.
pub(crate) fn unread_held_objects(
    holds: &Holds,
    state: &State,
    links: &LinkIndex,
    now: BootInstant,
) -> Vec<ObjectId> {
    let dead = |id: &ObjectId| !state.is_live(*id) && !state.is_reserved(*id);
    let held = holds.objects.keys().copied();
    held.filter(|id| dead(id) && links.needs_read(*id, now))
        .collect()
}

fn streams_in(contents: Contents) -> Streams {
    match contents {
        Contents::Absent => Streams::NONE,
        Contents::Streams(ids) => Streams::Known(ids.into_iter().map(StreamId).collect()),
        Contents::Unreadable(why) => Streams::Unknown(why),
    }
}

/// Reads the streams of each object, if any stream is held.
pub(crate) async fn read_streams(
    store: &Store,
    holds: &Holds,
    ids: &[ObjectId],
) -> HashMap<ObjectId, Streams> {
    if holds.streams.is_empty() {
        return HashMap::new();
    }
    let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
    let found = store.contents_many(&ids, READ_CONCURRENCY).await;
    let failed = |error: StorageError| Streams::Unknown(error.to_string());
    found
        .into_iter()
        .map(|(id, found)| (ObjectId(id), found.map_or_else(failed, streams_in)))
        .collect()
}

/// Fails if `now` has a stream hold that a check against `checked` did not cover.
pub(crate) fn check_no_new_stream_hold(checked: &State, now: &State) -> Result<(), BackendError> {
    let checked = Holds::of(checked).streams;
    let held = Holds::of(now).streams;
    match held.keys().find(|stream| !checked.contains_key(stream)) {
        Some(stream) => Err(BackendError::Unavailable(format!(
            "a hold on stream {stream} was added during the check; the next attempt covers it"
        ))),
        None => Ok(()),
    }
}

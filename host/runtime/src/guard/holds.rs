//! Retains marked objects that are protected by an operator hold or the undelete window.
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
use aedile_state::{ObjectId, Operation, State, StreamId};
use aedile_storage::{Contents, StorageError, Store};

use super::links::LinkState;
use super::{Item, LinkIndex, READ_CONCURRENCY, item, term};
use crate::backend::{Backend, BackendError};
use crate::control::hold::{HoldIndex, Holds, holds, release};
use crate::model::lock;

/// Interval between checks for expired holds.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);
/// Objects read between lease checks.
const BATCH: usize = 512;

/// Why a marked object is retained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RetainReason {
    /// An operator hold protects it.
    Held(String),
    /// Its mark is within the undelete window.
    UndeleteWindow,
}

impl RetainReason {
    /// The message for operators.
    pub(super) fn text(self) -> String {
        match self {
            Self::Held(text) => text,
            Self::UndeleteWindow => "the mark is within the undelete window (--min-age)".to_owned(),
        }
    }
}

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
    held: HashMap<ObjectId, Owner>,
}

#[derive(Clone, Debug)]
enum Owner {
    Stream(StreamId),
    Unknown(String),
}

/// The holds of one view and the cutoff of the undelete window.
#[derive(Clone, Debug)]
pub(super) struct RetentionRules {
    holds: Arc<Holds>,
    ripe: u64,
}

/// The reason for a hold on the object, on a composite that links it, or on an unreadable
/// object that may link it.
pub(super) fn object_hold(
    holds: &Holds,
    state: &State,
    links: &LinkIndex,
    id: ObjectId,
) -> Option<String> {
    if holds.objects.is_empty() {
        return None;
    }
    let reason = |id| holds.objects.get(&id);
    let mut known = std::iter::once(id).chain(links.linking(id));
    known.find_map(reason).cloned().or_else(|| {
        let reason = links.may_link(state, id).find_map(reason)?;
        Some(format!(
            "a held object that cannot be read may link it: {reason}"
        ))
    })
}

/// The reason for an [`object_hold`] on anything that a mark with this operation deletes.
pub(super) fn mark_hold(
    holds: &Holds,
    state: &State,
    links: &LinkIndex,
    id: ObjectId,
    operation: Operation,
) -> Option<String> {
    let own = object_hold(holds, state, links, id);
    if own.is_none()
        && operation == Operation::DeepDelete
        && !holds.objects.is_empty()
        && let Some(LinkState::Links(parts)) = links.known(id)
    {
        return parts.iter().find_map(|&part| {
            let reason = object_hold(holds, state, links, part)?;
            Some(format!("its part {part}: {reason}"))
        });
    }
    own
}

impl RetentionRules {
    pub(super) fn new(holds: Arc<Holds>, ripe: u64) -> Self {
        Self { holds, ripe }
    }

    /// Why a part of a deletable composite is retained: it is held, directly or through
    /// another composite, or its own mark is within the undelete window.
    pub(super) fn part_reason(
        &self,
        state: &State,
        links: &LinkIndex,
        part: ObjectId,
    ) -> Option<String> {
        if let Some(reason) = object_hold(&self.holds, state, links, part) {
            return Some(reason);
        }
        let (place, operation) = state.youngest_mark(part)?;
        let young = place >= self.ripe && operation != Operation::KeepData;
        young.then(|| RetainReason::UndeleteWindow.text())
    }

    /// Whether there are no holds and no undelete window.
    pub(super) fn is_empty(&self) -> bool {
        self.ripe == u64::MAX && self.holds.is_empty()
    }
}

/// Applies operator holds to marked objects and releases expired holds.
#[derive(Debug, Default)]
pub(super) struct HoldFilter {
    index: HoldIndex,
    stream_cache: Mutex<HeldStreamCache>,
    next_expiry_check: Mutex<BootInstant>,
}

impl HoldFilter {
    /// The holds in `state`.
    pub(super) fn of(&self, state: &State) -> Arc<Holds> {
        self.index.of(state)
    }

    /// Why a marked object is retained, if it is.
    pub(super) fn retain_reason(
        &self,
        retention: &RetentionRules,
        state: &State,
        links: &LinkIndex,
        id: ObjectId,
    ) -> Option<RetainReason> {
        if retention.is_empty() {
            return None;
        }
        let (place, operation) = state.youngest_mark(id)?;
        if place >= retention.ripe {
            return Some(RetainReason::UndeleteWindow);
        }
        if operation == Operation::KeepData || retention.holds.is_empty() {
            return None;
        }
        let holds = &retention.holds;
        let has_parts = matches!(links.known(id), Some(LinkState::Links(_)));
        mark_hold(holds, state, links, id, operation)
            .or_else(|| {
                self.stream_hold(holds, id, has_parts && operation == Operation::DeepDelete)
            })
            .map(RetainReason::Held)
    }

    /// Why a stream hold protects the object. An object not yet read counts as protected.
    fn stream_hold(&self, holds: &Holds, id: ObjectId, deletes_parts: bool) -> Option<String> {
        let (first, reason) = holds.streams.first_key_value()?;
        let stream_cache = lock(&self.stream_cache);
        let known = Arc::ptr_eq(&stream_cache.streams, &holds.streams);
        if known && stream_cache.free.contains(&id) {
            // PicoMQ's cleaner deletes a composite without its parts.
            return (deletes_parts && stream_cache.absent.contains(&id)).then(|| {
                format!("{reason}, and the streams of a missing composite's parts are unknown")
            });
        }
        Some(match stream_cache.held.get(&id).filter(|_| known) {
            Some(Owner::Stream(stream)) => {
                let reason = holds.streams.get(stream).unwrap_or(reason);
                format!("it contains data from stream {stream}: {reason}")
            }
            Some(Owner::Unknown(why)) => {
                format!("{reason}, and the object's streams cannot be determined: {why}")
            }
            None => format!("not yet checked for data from stream {first}: {reason}"),
        })
    }

    /// Determines which marked objects contain data from held streams. Sends no requests if
    /// no stream is held.
    pub(super) async fn load_held_streams(
        &self,
        backend: &impl Backend,
        state: &State,
    ) -> Result<(), BackendError> {
        let streams = self.of(state).streams.clone();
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
                let owner = match found {
                    // The object stays protected and is read again on the next tick.
                    Err(_) => continue,
                    Ok(Contents::Absent) => {
                        stream_cache.absent.insert(ObjectId(id));
                        None
                    }
                    Ok(Contents::Unreadable(why)) => Some(Owner::Unknown(why)),
                    Ok(Contents::Streams(of)) => {
                        let mut of = of.into_iter().map(StreamId);
                        of.find(|id| streams.contains_key(id)).map(Owner::Stream)
                    }
                };
                match owner {
                    None => drop(stream_cache.free.insert(ObjectId(id))),
                    Some(owner) => drop(stream_cache.held.insert(ObjectId(id), owner)),
                }
            }
        }
        Ok(())
    }

    /// Releases expired holds.
    pub(super) async fn release_expired(&self, backend: &impl Backend) -> Result<(), BackendError> {
        let cached = holds(&backend.latest().state);
        let Some(first_expiry) = cached.iter().filter_map(|hold| hold.until).min() else {
            return Ok(());
        };
        if !self.is_release_due(backend.clock().boot()) {
            return Ok(());
        }
        term::check_lease(backend)?;
        let now = backend.now().await?.0;
        if now < first_expiry {
            return Ok(());
        }
        // The holder of every lease does this, so another may have since the last poll.
        let mut over = holds(&backend.fresh().await?.state);
        over.retain(|hold| hold.until.is_some_and(|until| until <= now));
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

    fn is_release_due(&self, now: BootInstant) -> bool {
        let mut again = lock(&self.next_expiry_check);
        let due = *again <= now;
        if due {
            *again = now + EXPIRY_INTERVAL;
        }
        due
    }

    /// The marks known to be held, with the reasons.
    pub(super) fn held(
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
            Some(RetainReason::Held(reason)) => Some((id, state.mark(id)?.1, reason)),
            _ => None,
        };
        marked.into_iter().filter_map(held).collect()
    }
}

/// Held objects outside the catalog whose links must be read to protect their parts.
/// Live composites are always read.
pub(super) fn unread_held_objects(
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

/// Returns the orphans that a stream hold protects or may protect, with the reasons.
pub(crate) async fn held_orphans(
    backend: &impl Backend,
    state: &State,
    ids: &[ObjectId],
) -> Result<HashMap<ObjectId, String>, BackendError> {
    let held = Holds::of(state).streams;
    if held.is_empty() {
        return Ok(HashMap::new());
    }
    term::until_end(backend, held_by_streams(backend.store(), &held, ids)).await
}

/// Returns the objects that contain or may contain data of the `held` streams, with the reasons.
pub(super) async fn held_by_streams(
    store: &Store,
    held: &BTreeMap<StreamId, String>,
    ids: &[ObjectId],
) -> HashMap<ObjectId, String> {
    let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
    let found = store.contents_many(&ids, READ_CONCURRENCY).await;
    let why = |found: Result<Contents, StorageError>| match found {
        Ok(Contents::Absent) => None,
        Ok(Contents::Streams(of)) => of
            .into_iter()
            .find_map(|id| held.get(&StreamId(id)))
            .cloned(),
        Ok(Contents::Unreadable(why)) => Some(why),
        Err(error) => Some(error.to_string()),
    };
    found
        .into_iter()
        .filter_map(|(id, found)| Some((ObjectId(id), why(found)?)))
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

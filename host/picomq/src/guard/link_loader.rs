//! Fills a term's link index from the record of composites, and from the composites that it lacks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aedile_control::model::lock;
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{READ_CONCURRENCY, term};
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::Composite;

use super::composites::manifest::Manifest;
use super::composites::marked::MarkedLinks;
use super::links::LinkState;
use crate::LinkIndex;

/// Composites read per batch. An interrupted tick loses at most one batch.
const BATCH: usize = 512;
/// Reading stops if a batch takes this long and every request in it fails.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(5);
/// DeepDelete marks to read ahead, so that parts shared between them are detected.
const READ_AHEAD: usize = 1000;
/// Approximate limit on the links loaded for DeepDelete marks in one call.
const MAX_LINKS: usize = 2_000_000;

/// A term's [`LinkIndex`], filled from the store on demand.
#[derive(Debug, Default)]
pub(crate) struct LinkLoader {
    index: Mutex<LinkIndex>,
    has_preloaded: AtomicBool,
    pub(crate) marked: MarkedLinks,
    pins: Arc<()>,
}

/// Keeps the index from being pruned, for work that decides on an older view.
#[derive(Debug)]
pub(crate) struct LinkPin {
    _shared: Arc<()>,
}

impl LinkLoader {
    pub(crate) fn pin(&self) -> LinkPin {
        LinkPin {
            _shared: self.pins.clone(),
        }
    }

    pub(crate) fn is_pinned(&self) -> bool {
        Arc::strong_count(&self.pins) > 1
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LinkIndex> {
        lock(&self.index)
    }

    /// Tries once per term to read the record. After a failure, the composites are read instead.
    pub(crate) async fn preload(&self, backend: &impl Backend) {
        if self.has_preloaded.load(Ordering::Relaxed) {
            return;
        }
        if let Err(error) = self.load_record(backend).await {
            tracing::debug!(?error, "the record of composites was not loaded");
        }
        self.has_preloaded.store(true, Ordering::Relaxed);
    }

    /// Reads the record, if it has changed since this term last read or wrote it.
    pub(crate) async fn load_record(&self, backend: &impl Backend) -> Result<(), BackendError> {
        let known = self.lock().composites.manifest().clone();
        let manifest = Manifest::of(&backend.latest().state);
        if manifest == known {
            return Ok(());
        }
        let read = term::until_end(backend, Box::pin(manifest.read(backend.store()))).await?;
        let read = read.map_err(|error| BackendError::Unavailable(error.to_string()))?;
        let mut index = self.lock();
        // Otherwise another call has been faster, and may have a newer manifest.
        if *index.composites.manifest() == known {
            index.load_record(manifest, read);
        }
        Ok(())
    }

    /// Reads and caches the links of `ids`.
    pub(crate) async fn load(
        &self,
        backend: &impl Backend,
        state: &State,
        ids: &[ObjectId],
    ) -> Result<(), BackendError> {
        for batch in ids.chunks(BATCH) {
            self.load_batch(backend, state, batch).await?;
        }
        Ok(())
    }

    /// Loads the links of the DeepDelete marks `ids`, then reads ahead in the queue, up to
    /// [`MAX_LINKS`] links.
    pub(super) async fn load_marked(
        &self,
        backend: &impl Backend,
        state: &State,
        ids: &[ObjectId],
    ) -> Result<(), BackendError> {
        let ahead = state
            .marks_after(None)
            .filter(|&(_, id, operation)| operation == Operation::DeepDelete && !state.is_live(id))
            .map(|(_, id, _)| id)
            .take(READ_AHEAD);
        let (asked, ahead): (Vec<ObjectId>, Vec<ObjectId>) = {
            let links = self.lock();
            // Retry unreadable composites whenever their deletion is requested.
            let unread = |id: &ObjectId| !matches!(links.known(*id), Some(LinkState::Links(_)));
            let asked = ids.iter().copied().filter(unread).collect();
            (
                asked,
                ahead.filter(|&id| links.known(id).is_none()).collect(),
            )
        };
        let mut budget = MAX_LINKS;
        for batch in asked.chunks(BATCH).chain(ahead.chunks(BATCH)) {
            budget = budget.saturating_sub(self.load_batch(backend, state, batch).await?);
            if budget == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Reads and caches the objects' links. Returns the number of links.
    async fn load_batch(
        &self,
        backend: &impl Backend,
        state: &State,
        ids: &[ObjectId],
    ) -> Result<usize, BackendError> {
        term::check_lease(backend)?;
        let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
        let began = backend.clock().boot();
        let read = backend.store().links_many(&ids, READ_CONCURRENCY);
        let found = term::until_end(backend, read).await?;
        let mut count = 0;
        let silent = match found.first() {
            Some((_, Err(error))) if found.iter().all(|(_, found)| found.is_err()) => {
                Some(error.to_string())
            }
            _ => None,
        };
        let mut links = self.lock();
        for (id, found) in found {
            match found {
                Ok(found) => {
                    if let Composite::Links(linked) = &found {
                        count += linked.len();
                    }
                    links.record(state, ObjectId(id), found, backend.clock().boot());
                }
                Err(error) => links.failed(
                    state,
                    ObjectId(id),
                    error.to_string(),
                    backend.clock().boot(),
                ),
            }
        }
        match silent {
            // Further batches would be as slow and exceed the tick's time limit.
            Some(error) if backend.clock().boot().since(began) >= UNRESPONSIVE_AFTER => {
                Err(BackendError::Unavailable(error))
            }
            _ => Ok(count),
        }
    }
}

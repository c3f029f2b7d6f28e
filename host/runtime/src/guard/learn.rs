//! Reads composites from the store and caches their links for one term.

use std::sync::Arc;
use std::time::Duration;

use aedile_log::View;
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::Composite;

use super::Guards;
use super::guards::{LOOKS, lock};
use super::links::Look;
use crate::backend::{Backend, BackendError};

/// Maximum attempts to catch up with newly created composites.
const ROUNDS: usize = 5;
/// Composites read per batch. An interrupted tick loses at most one batch.
const BATCH: usize = 512;
/// Reading stops if a batch takes this long and every request in it fails.
const SILENCE: Duration = Duration::from_secs(5);
/// DeepDelete marks to read ahead, so that parts shared between them are detected.
const AHEAD: usize = 1000;
/// Approximate limit on the links loaded for DeepDelete marks in one call.
const LINKS: usize = 2_000_000;

impl<B: Backend> Guards<B> {
    /// Returns a view that has caught up with the log's tail, after reading, or trying to
    /// read, every live or held composite in it.
    pub(crate) async fn informed(&self) -> Result<Arc<View>, BackendError> {
        for _ in 0..ROUNDS {
            self.authority()?;
            let view = self.backend.fresh().await?;
            let sweeping = self.orphans.sweeping(self.boot());
            let missing = {
                let mut links = lock(&self.links);
                if !sweeping {
                    links.forget_gone(&view.state);
                }
                let mut missing = links.missing(&view.state, self.boot());
                missing.extend(self.held_unread(&view.state, &links));
                missing
            };
            if missing.is_empty() {
                return Ok(view);
            }
            for batch in missing.chunks(BATCH) {
                self.learn(&view.state, batch).await?;
            }
        }
        Err(BackendError::Unavailable(
            "composites appear faster than their links can be read".to_owned(),
        ))
    }

    /// Loads the links of the DeepDelete marks `ids`, then reads ahead in the queue, up to
    /// [`LINKS`] links.
    pub(super) async fn learn_marked(
        &self,
        state: &State,
        ids: &[ObjectId],
    ) -> Result<(), BackendError> {
        let ahead = state
            .marks_after(None)
            .filter(|&(_, id, operation)| operation == Operation::DeepDelete && !state.is_live(id))
            .map(|(_, id, _)| id)
            .take(AHEAD);
        let (asked, ahead): (Vec<ObjectId>, Vec<ObjectId>) = {
            let links = lock(&self.links);
            // Retry unreadable composites whenever their deletion is requested.
            let unread = |id: &ObjectId| !matches!(links.known(*id), Some(Look::Links(_)));
            let asked = ids.iter().copied().filter(unread).collect();
            (
                asked,
                ahead.filter(|&id| links.known(id).is_none()).collect(),
            )
        };
        let mut room = LINKS;
        for batch in asked.chunks(BATCH).chain(ahead.chunks(BATCH)) {
            room = room.saturating_sub(self.learn(state, batch).await?);
            if room == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Rereads unreadable live composites and unblocks the objects that waited for them,
    /// even if nothing else is being deleted. Also reinspects a refused store. Cancel-safe.
    pub(crate) async fn look_again(&self) -> Result<(), BackendError> {
        let view = self.backend.latest();
        let due = lock(&self.links).due(&view.state, self.boot());
        for batch in due.chunks(BATCH) {
            self.learn(&view.state, batch).await?;
        }
        {
            let links = lock(&self.links);
            self.aside.release(|id| links.in_doubt(&view.state, id));
        }
        self.review_refusal().await
    }

    /// Reads and caches the objects' links. Returns the number of links.
    async fn learn(&self, state: &State, ids: &[ObjectId]) -> Result<usize, BackendError> {
        self.authority()?;
        let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
        let began = self.boot();
        let look = self.backend.store().links_many(&ids, LOOKS);
        let found = self.look_at(look).await?;
        let mut count = 0;
        let silent = match found.first() {
            Some((_, Err(error))) if found.iter().all(|(_, found)| found.is_err()) => {
                Some(error.to_string())
            }
            _ => None,
        };
        let mut links = lock(&self.links);
        for (id, found) in found {
            match found {
                Ok(found) => {
                    if let Composite::Links(linked) = &found {
                        count += linked.len();
                    }
                    links.record(state, ObjectId(id), found, self.boot());
                }
                Err(error) => links.failed(state, ObjectId(id), error.to_string(), self.boot()),
            }
        }
        match silent {
            // Further batches would be as slow and exceed the tick's time limit.
            Some(error) if self.boot().since(began) >= SILENCE => {
                Err(BackendError::Unavailable(error))
            }
            _ => Ok(count),
        }
    }
}

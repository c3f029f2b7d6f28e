//! Views that have caught up with the log and whose composites are known.

use std::sync::Arc;
use std::time::Duration;

use aedile_log::View;
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::Composite;

use super::Guards;
use super::guards::{LOOKS, lock};
use super::links::Look;
use crate::backend::{Backend, BackendError};

/// Rounds in which new composites may turn up before a call gives up.
const ROUNDS: usize = 5;
/// Composites that are read before what they link is recorded: what a tick that
/// is cut off has to read again.
const BATCH: usize = 512;
/// A batch that takes so long without one answer is the last.
const SILENCE: Duration = Duration::from_secs(5);
/// DeepDelete marks that are looked at before the first of them goes, so that
/// those that share a part see one another.
const AHEAD: usize = 1000;
/// Links of DeepDelete marks that are remembered at once, roughly.
const LINKS: usize = 2_000_000;

impl<B: Backend> Guards<B> {
    /// A view that has caught up with the log's tail, all of whose live
    /// composites have been looked at.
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

    /// Look at the DeepDelete marks `ids` that are not known yet, and at the
    /// first ones of the queue, as far as there is room for what they link.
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
            // What could not be read is looked at again whenever it is asked for.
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

    /// Look again at live composites that could not be read. What is held back
    /// because of them goes as soon as they can, or are live no more; also if
    /// nothing else is deleted. A refused store is inspected again too. Dropping
    /// it loses nothing.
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

    /// Read what these objects link; how many links that were.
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
            // The next batch would take as long, and a tick has an end.
            Some(error) if self.boot().since(began) >= SILENCE => {
                Err(BackendError::Unavailable(error))
            }
            _ => Ok(count),
        }
    }
}

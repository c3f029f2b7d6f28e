//! The links of composites that are first seen in the destroyed queue.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use aedile_control::model::lock;
use aedile_guard::READ_CONCURRENCY;
use aedile_guard::backend::{Backend, BackendError};
use aedile_state::{MarkSize, ObjectId, State};
use aedile_storage::Composite;

use super::CompositeEntry;
use crate::{Gc, LinkIndex};

/// The composites kept until a plugin first records them, which none does if it is disabled.
const MAX_UNCLAIMED: usize = 10_000;
/// The composites that one call reads.
const MAX_READS: usize = 2048;

/// Links that wait to be recorded. Lock the [`LinkIndex`] first.
#[derive(Debug, Default)]
pub(crate) struct MarkedLinks {
    /// Empty for an object that has no parts.
    parts: Mutex<BTreeMap<ObjectId, Arc<[ObjectId]>>>,
    is_claimed: AtomicBool,
}

impl MarkedLinks {
    /// Moves the composites to the record.
    pub(crate) fn record(&self, state: &State, links: &mut LinkIndex) {
        self.is_claimed.store(true, Ordering::Relaxed);
        let is_done = |&id: &ObjectId, parts: &mut Arc<[ObjectId]>| {
            !parts.is_empty() || state.mark(id).is_none()
        };
        for (id, parts) in lock(&self.parts).extract_if(.., is_done) {
            if !parts.is_empty() && links.composites.get(id).is_none() {
                links.add(id, parts);
                links.composites.set(id, Some(CompositeEntry::default()));
            }
        }
    }

    /// Keeps the links that the index has, and returns the objects that must be read.
    fn unread(
        &self,
        state: &State,
        links: &LinkIndex,
        ids: impl Iterator<Item = ObjectId>,
    ) -> Vec<u64> {
        let mut known = lock(&self.parts);
        let mut unread = Vec::new();
        if !self.is_claimed.load(Ordering::Relaxed) && known.len() >= MAX_UNCLAIMED {
            return unread;
        }
        for id in ids.filter(|&id| matches!(state.mark_size(id), MarkSize::Linked(_))) {
            if links.composites.get(id).is_some() || known.contains_key(&id) {
                continue;
            }
            if let Some(parts) = links.parts(id) {
                known.insert(id, parts);
            } else if unread.len() < MAX_READS {
                unread.push(id.0);
            }
        }
        unread
    }
}

impl<B: Backend> Gc<B> {
    /// Learns the links of the composites among these marked objects, before they are deleted. One
    /// that cannot be read is left to the orphan sweep, and does not delay its own deletion.
    pub(crate) async fn learn_marked(
        &self,
        state: &State,
        ids: impl Iterator<Item = ObjectId>,
    ) -> Result<(), BackendError> {
        let marked = &self.links.marked;
        let unread = marked.unread(state, &self.links.lock(), ids);
        if unread.is_empty() {
            return Ok(());
        }
        let read = self
            .guards
            .backend
            .store()
            .links_many(&unread, READ_CONCURRENCY);
        for (id, found) in self.guards.until_term_ends(read).await? {
            let parts = match found {
                Ok(Composite::Links(parts)) => parts,
                Ok(_) => Vec::new(),
                Err(_) => continue,
            };
            lock(&marked.parts).insert(ObjectId(id), parts.into_iter().map(ObjectId).collect());
        }
        Ok(())
    }
}

//! Background removal of the empty directories that deletes leave behind.
//!
//! On a journaling filesystem, removing an object's two directories costs ten times as much
//! as removing the object. Removal is therefore deferred until no delete is running. It
//! happens inline only when the queue is full.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::file::FileStore;

/// Queue capacity, in objects of 8 bytes each.
const WAITING_MAX: usize = 1 << 18;

/// A queue of deleted objects whose directories may be empty.
#[derive(Debug, Default)]
pub(crate) struct DirCleanup {
    state: Mutex<State>,
    /// Notified when the worker stops.
    idle: Notify,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<u64>,
    /// Number of delete calls in progress.
    deleting: usize,
    /// Whether a worker is running.
    working: bool,
}

impl DirCleanup {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an object's directories for removal. Returns false if the queue is full.
    pub(crate) fn enqueue(&self, id: u64) -> bool {
        let mut state = self.state();
        let room = state.waiting.len() < WAITING_MAX;
        if room {
            state.waiting.push_back(id);
        }
        room
    }

    /// Clears the queue and returns its previous length.
    pub(crate) fn leave(&self) -> usize {
        std::mem::take(&mut self.state().waiting).len()
    }

    /// Returns the next object, or `None` if the worker must stop.
    fn next(&self) -> Option<u64> {
        let mut state = self.state();
        let next = match state.deleting {
            0 => state.waiting.pop_front(),
            _ => None,
        };
        if next.is_none() {
            state.working = false;
            drop(state);
            self.idle.notify_waiters();
        }
        next
    }

    /// Claims the worker role if there is work and no worker or delete is running.
    fn claim_worker(&self) -> bool {
        let mut state = self.state();
        let claim_worker = !state.working && state.deleting == 0 && !state.waiting.is_empty();
        state.working |= claim_worker;
        claim_worker
    }

    fn is_done(&self) -> bool {
        let state = self.state();
        !state.working && state.waiting.is_empty()
    }
}

/// Pauses background removal for the duration of a delete call.
#[derive(Debug)]
pub(crate) struct Pause(Arc<FileStore>);

impl Pause {
    pub(crate) fn new(store: &Arc<FileStore>) -> Self {
        store.dir_cleanup().state().deleting += 1;
        Self(Arc::clone(store))
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.dir_cleanup().state().deleting -= 1;
        spawn_worker(&self.0);
    }
}

/// Starts a blocking worker to drain the queue. Outside a runtime, this is left to the next
/// delete or [`settle`].
fn spawn_worker(store: &Arc<FileStore>) {
    let Ok(runtime) = Handle::try_current() else {
        return;
    };
    if !store.dir_cleanup().claim_worker() {
        return;
    }
    let store = Arc::clone(store);
    runtime.spawn_blocking(move || {
        while let Some(id) = store.dir_cleanup().next() {
            store.remove_dirs(id);
        }
    });
}

/// Waits until the queue is drained.
pub(crate) async fn settle(store: &Arc<FileStore>) {
    loop {
        let mut idle = pin!(store.dir_cleanup().idle.notified());
        idle.as_mut().enable();
        spawn_worker(store);
        if store.dir_cleanup().is_done() {
            return;
        }
        idle.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cleanup_queue_is_bounded() {
        let folders = DirCleanup::default();
        assert!((0..WAITING_MAX as u64).all(|id| folders.enqueue(id)));
        assert!(!folders.enqueue(0));
        assert_eq!(folders.leave(), WAITING_MAX);
        assert!(folders.is_done());
    }

    #[test]
    fn a_delete_comes_first() {
        let folders = DirCleanup::default();
        folders.enqueue(7);
        assert!(!folders.is_done());
        folders.state().deleting = 1;
        assert!(!folders.claim_worker());
        folders.state().deleting = 0;
        assert!(folders.claim_worker());
        assert!(!folders.claim_worker(), "one worker is enough");
        // A new delete stops the worker without losing queued entries.
        folders.state().deleting = 1;
        assert_eq!(folders.next(), None);
        folders.state().deleting = 0;
        assert!(folders.claim_worker());
        assert_eq!(folders.next(), Some(7));
        assert!(!folders.is_done(), "it is at it");
        assert_eq!(folders.next(), None);
        assert!(folders.is_done());
    }
}

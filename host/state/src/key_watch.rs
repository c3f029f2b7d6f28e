//! Finds the keys that have changed from one state to the next.

use std::sync::Arc;

use crate::State;
use crate::map::SortedMap;

/// Remembers the keys of a state, whose memory it shares. The default has seen none.
#[derive(Debug, Default)]
pub struct KeyWatch {
    seen: SortedMap<Arc<str>, Arc<[u8]>>,
}

impl KeyWatch {
    /// Starts from this state.
    pub fn new(state: &State) -> Self {
        Self {
            seen: state.kv.clone(),
        }
    }

    /// Moves to `state`, and returns the keys that were added, changed or deleted, in order.
    pub fn advance(&mut self, state: &State) -> Vec<Arc<str>> {
        let before = std::mem::replace(&mut self.seen, state.kv.clone());
        let changed =
            before.changed_keys(&self.seen, |old, new| Arc::ptr_eq(old, new) || old == new);
        changed.into_iter().cloned().collect()
    }
}

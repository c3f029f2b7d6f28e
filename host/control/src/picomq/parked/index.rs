//! Caches the parsed parked records until they change.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use aedile_state::{ObjectId, State};

use super::{PREFIX, Parked, ParkedObject};
use crate::shares_values;

/// The parked objects by id.
#[derive(Debug, Default)]
pub struct ParkedById {
    pub all: Parked,
    by_id: HashMap<u64, ParkedObject>,
}

impl ParkedById {
    pub fn get(&self, id: ObjectId) -> Option<&ParkedObject> {
        self.by_id.get(&id.0)
    }
}

#[derive(Debug, Default)]
struct Read {
    /// The state that was parsed. Keeping its values alive makes pointer comparison valid.
    state: State,
    parked: Arc<ParkedById>,
}

/// A cache of the most recently parsed records.
#[derive(Debug, Default)]
pub struct ParkedIndex {
    read: Mutex<Read>,
}

impl ParkedIndex {
    /// The parked objects of a view.
    pub fn of(&self, state: &State) -> Arc<ParkedById> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if !shares_values(PREFIX, &read.state, state) {
            let all = Parked::read(state);
            let by_id = all.objects().map(|object| (object.id, object.clone()));
            let by_id = by_id.collect();
            read.parked = Arc::new(ParkedById { all, by_id });
        }
        read.state = state.clone();
        read.parked.clone()
    }
}

//! Caches the parsed holds until they change.

use std::sync::{Arc, Mutex};

use aedile_state::State;

use super::{Holds, PREFIX};
use crate::model::lock;
use crate::shares_values;

/// The most recently parsed holds and their state. Keeping the state's values alive makes pointer
/// comparison valid.
#[derive(Debug, Default)]
pub struct HoldIndex(Mutex<(State, Arc<Holds>)>);

impl HoldIndex {
    /// The holds of a state. [`Holds::streams`] keeps its address while no stream hold changes.
    pub fn of(&self, state: &State) -> Arc<Holds> {
        let (parsed, holds) = &mut *lock(&self.0);
        if !shares_values(PREFIX, parsed, state) {
            let mut new = Holds::of(state);
            if new.streams == holds.streams {
                new.streams = holds.streams.clone();
            }
            *holds = Arc::new(new);
        }
        *parsed = state.clone();
        holds.clone()
    }
}

#[cfg(test)]
mod tests {
    use aedile_state::Command;

    use super::*;

    #[test]
    fn holds_are_parsed_again_only_when_they_change() {
        let index = HoldIndex::default();
        let mut state = State::new();
        let mut put = |key: &str| {
            let key = format!("aedile/{key}");
            let value = b"{}".to_vec();
            state.apply(&Command::PutKv { key, value }).unwrap();
            index.of(&state)
        };
        let first = put("hold/stream/1/a");
        assert!(Arc::ptr_eq(&first, &put("kv/other")));
        let object = put("hold/object/2/a");
        assert!(object.objects.len() == 1 && Arc::ptr_eq(&first.streams, &object.streams));
        assert_eq!(put("hold/stream/3/a").streams.len(), 2);
    }
}

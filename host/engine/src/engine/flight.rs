//! Lets concurrent loads of one module share a single compilation.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The work in progress, by key.
pub(crate) struct SingleFlight<T>(Mutex<HashMap<String, Weak<Flight<T>>>>);

struct Flight<T> {
    turn: Arc<Semaphore>,
    result: OnceLock<T>,
}

/// The exclusive right to do one key's work. Dropping it passes it to the next caller.
pub(crate) struct Turn<T> {
    flight: Arc<Flight<T>>,
    _permit: OwnedSemaphorePermit,
}

impl<T> SingleFlight<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Waits for the earlier callers with this key.
    pub(crate) async fn join(&self, key: &str) -> Turn<T> {
        let flight = self.flight(key);
        let permit = flight.turn.clone().acquire_owned().await;
        Turn {
            flight,
            _permit: permit.expect("the semaphore is never closed"),
        }
    }

    fn flight(&self, key: &str) -> Arc<Flight<T>> {
        let mut flights = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        flights.retain(|_, flight| flight.strong_count() > 0);
        flights.get(key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let flight = Arc::new(Flight {
                turn: Arc::new(Semaphore::new(1)),
                result: OnceLock::new(),
            });
            flights.insert(key.to_owned(), Arc::downgrade(&flight));
            flight
        })
    }
}

impl<T: Clone> Turn<T> {
    /// The result of an earlier caller.
    pub(crate) fn result(&self) -> Option<T> {
        self.flight.result.get().cloned()
    }

    /// Shares the result with the callers that are waiting, and returns it.
    pub(crate) fn finish(self, result: T) -> T {
        self.flight.result.get_or_init(|| result).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiting_callers_share_one_result_which_is_then_forgotten() {
        let flights = SingleFlight::new();
        let call = async |key, value: Option<u32>| {
            let turn = flights.join(key).await;
            tokio::task::yield_now().await;
            turn.result().or_else(|| Some(turn.finish(value?)))
        };
        // The first caller gives up, so the second does the work.
        let results = tokio::join!(
            call("a", None),
            call("a", Some(1)),
            call("a", Some(2)),
            call("b", Some(3))
        );
        assert_eq!(results, (None, Some(1), Some(1), Some(3)));
        assert_eq!(call("a", Some(4)).await, Some(4));
        assert_eq!(flights.0.lock().expect("not poisoned").len(), 1);
    }
}

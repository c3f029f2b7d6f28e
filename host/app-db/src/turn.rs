//! A place in the queue for a database's connections.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

type Acquire = dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send + Sync;

enum Place {
    Queued(Pin<Box<Acquire>>),
    Granted(OwnedSemaphorePermit),
}

/// A place in the queue for a connection, and then the right to hold one. Turns are granted in the
/// order in which they were first awaited, and keep their place between waits.
pub struct Turn {
    pool: Arc<Semaphore>,
    place: Place,
}

impl fmt::Debug for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut turn = f.debug_struct("Turn");
        turn.field("is_granted", &self.is_granted()).finish()
    }
}

impl Turn {
    pub(crate) fn new(pool: &Arc<Semaphore>) -> Self {
        let place = match pool.clone().try_acquire_owned() {
            Ok(permit) => Place::Granted(permit),
            Err(_) => Place::Queued(Box::pin(pool.clone().acquire_owned())),
        };
        Self {
            pool: pool.clone(),
            place,
        }
    }

    pub(crate) fn belongs_to(&self, pool: &Arc<Semaphore>) -> bool {
        Arc::ptr_eq(&self.pool, pool)
    }

    /// Whether its wait has ended.
    pub fn is_granted(&self) -> bool {
        matches!(self.place, Place::Granted(_))
    }

    /// Waits until a connection is free. The caller limits the time.
    pub async fn granted(&mut self) {
        if let Place::Queued(acquire) = &mut self.place {
            match acquire.await {
                Ok(permit) => self.place = Place::Granted(permit),
                // A pool is never closed.
                Err(_) => std::future::pending().await,
            }
        }
    }

    pub(crate) fn into_permit(self) -> Option<OwnedSemaphorePermit> {
        match self.place {
            Place::Granted(permit) => Some(permit),
            Place::Queued(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_turn_keeps_its_place_between_waits() {
        let pool = Arc::new(Semaphore::new(1));
        let is_granted = |turn: &mut Turn| turn.granted().now_or_never().is_some();
        let [holder, mut first, mut second] = [(); 3].map(|()| Turn::new(&pool));
        assert!(holder.is_granted() && !is_granted(&mut first) && !is_granted(&mut second));
        drop(holder);
        let mut newcomer = Turn::new(&pool);
        assert!(!is_granted(&mut second) && !is_granted(&mut newcomer) && is_granted(&mut first));
        drop((first, second));
        assert!(is_granted(&mut newcomer));
    }
}

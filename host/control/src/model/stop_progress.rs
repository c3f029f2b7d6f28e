//! Shows the watchdogs that a stop is slow because it lets a call finish, and does not hang.

use std::convert::Infallible;
use std::sync::Arc;

use aedile_clock::watch;

/// A counter that a node or a pass raises every second while such a call delays its stop.
#[derive(Clone, Debug, Default)]
pub struct StopProgress(Arc<watch::Sender<u64>>);

impl StopProgress {
    /// The counter's value.
    pub fn count(&self) -> u64 {
        *self.0.borrow()
    }

    /// Notes that the stop has got further.
    pub fn advance(&self) {
        self.0.send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Wakes its task at every step.
    pub async fn follow(&self) -> Infallible {
        let mut steps = self.0.subscribe();
        loop {
            steps.another().await;
        }
    }
}

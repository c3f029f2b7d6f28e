//! Stops a background task.

use std::time::Duration;

use aedile_clock::SharedClock;
use tokio::task::JoinHandle;

/// Waits for a task that has been told to stop, and aborts it after `grace`.
pub(crate) async fn join_or_abort(mut task: JoinHandle<()>, clock: &SharedClock, grace: Duration) {
    if clock.timeout(grace, &mut task).await.is_err() {
        task.abort();
        let _ = task.await;
    }
}

//! A term's periodic work. The jobs' part and the store's run side by side, so that a slow store delays
//! neither a step-down nor a schedule. Both read the cached view, so an idle round makes no queries.

mod jobs;
mod storage;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::watch;
use aedile_guard::backend::BackendError;

pub(super) use self::storage::log_reclaimed;
use super::TermContext;
use super::request_sweep::sweep_requests;
use crate::source::JobSet;

pub(super) const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the term is asked to end.
pub(super) async fn run(term: Arc<TermContext>, set: watch::Receiver<Arc<JobSet>>) {
    let jobs = term.watchdog.register("job housekeeping");
    let storage = term.watchdog.register("storage housekeeping");
    let owner = term.leader().queue_owner();
    tokio::join!(
        jobs.run(jobs::run(&term, &set)),
        storage.run(storage::run(&term, &set)),
        Box::pin(sweep_requests(&owner, set.clone())),
    );
}

/// Logs the failure of a step, which the next round repeats.
fn report(term: &TermContext, step: &str, result: Result<(), BackendError>) {
    // A clock jump was logged when it was detected.
    if let Err(BackendError::Unavailable(reason)) = result
        && term.backend().clock_guard.jump().is_none()
    {
        tracing::warn!(%reason, "failed to {step}");
    }
}

/// Waits for the next round, or for the end of the term.
async fn pause(term: &TermContext) {
    term.soft
        .run_until_cancelled(term.clock.sleep(INTERVAL))
        .await;
}

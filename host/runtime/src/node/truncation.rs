//! A node's part in keeping a standalone log within its byte limit.
//!
//! The node that leads the backups writes the snapshots, and archives the rows that its log client
//! wants to delete early. The limits themselves are the log client's.

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use aedile_control::model::lock;
use aedile_guard::backend::{Backend as _, BackendError, Live};
use aedile_log::{ArchiveRequest, SnapshotControl, SnapshotRole};
use aedile_state::Mode;
use tokio_util::sync::CancellationToken;

use super::archive_health::Writer;
use super::context::NodeContext;
use super::status::StatusBuilder;
use crate::scheduler::backups::writes_backups;
use crate::source::JobSet;
use crate::tasks::TermTasks;

/// How often a standby looks whether it has become the writer.
const ROLE_POLL: Duration = Duration::from_secs(1);
/// The wait after rows could not be archived.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// Enough steps for a snapshot, a backup and a truncation, after those that were in progress.
const LAST_STEPS: usize = 6;
/// How long those may delay the end of a single pass.
const LAST_STEPS_LIMIT: Duration = Duration::from_secs(60);

/// The last request that could not be completed, and why.
#[derive(Debug, Default)]
pub(crate) struct Unarchived(Mutex<Option<(ArchiveRequest, String)>>);

fn control(context: &NodeContext) -> &SnapshotControl {
    context.deps.log.snapshots()
}

/// Why this node cannot keep the log within its limits.
pub(super) fn problem(context: &NodeContext) -> Option<String> {
    if let Some(failure) = control(context).failure() {
        return Some(format!(
            "snapshots are failing, so the log is not truncated: {failure}"
        ));
    }
    let (request, reason) = lock(&context.unarchived.0).clone()?;
    (control(context).request() == Some(request)).then(|| {
        format!(
            "the log exceeds its size limit; only the row limit applies, because its rows \
             cannot be archived: {reason}"
        )
    })
}

/// Makes the node the writer whenever it holds the lease of the backups.
pub(super) async fn follow(context: &NodeContext) -> Infallible {
    let mut sets = context.plugins.set.subscribe();
    loop {
        let lease = backup_lease(&sets.borrow_and_update());
        let writing = async {
            loop {
                if let Some(term) = context.leases.term(&lease) {
                    let _ = term.guards.until_term_ends(serve(context, &term)).await;
                }
                control(context).set_role(SnapshotRole::Standby);
                context.deps.clock.sleep(ROLE_POLL).await;
            }
        };
        let moved = async {
            while backup_lease(&sets.borrow_and_update()) == lease {
                sets.another().await;
            }
        };
        tokio::select! {
            biased;
            () = moved => {}
            () = writing => {}
        }
    }
}

/// Makes a single pass the writer during its `work`, and then brings the log within its limits.
pub(super) async fn during_pass<T>(
    context: &NodeContext,
    term: &TermTasks<Live>,
    stop: &CancellationToken,
    work: impl Future<Output = T>,
) -> T {
    let outcome = tokio::select! {
        biased;
        outcome = work => outcome,
        never = serve(context, term) => match never {},
    };
    if Mode::of(&context.deps.log.view().state).truncates_log() {
        let steps = stop.run_until_cancelled(last_steps(context, term));
        let _ = context.deps.clock.timeout(LAST_STEPS_LIMIT, steps).await;
    }
    outcome
}

async fn last_steps(context: &NodeContext, term: &TermTasks<Live>) -> Result<(), BackendError> {
    control(context).set_role(SnapshotRole::Writer);
    for _ in 0..LAST_STEPS {
        // The log client takes one step for each poll.
        term.guards.backend.fresh().await?;
        control(context).until_idle().await;
        if let Some(request) = control(context).request() {
            archive(context, term, request).await?;
        }
    }
    Ok(())
}

/// The lease of the plugin that writes backups. Without one, it is the first lease in use,
/// starting with the shared one.
fn backup_lease(set: &JobSet) -> Option<String> {
    let enabled = set
        .plugins
        .values()
        .filter(|plugin| plugin.settings.enabled);
    let first = enabled.min_by_key(|plugin| (!writes_backups(plugin), &plugin.settings.lease))?;
    first.settings.lease.clone()
}

async fn serve(context: &NodeContext, term: &TermTasks<Live>) -> Infallible {
    control(context).set_role(SnapshotRole::Writer);
    loop {
        let request = control(context).next_request().await;
        if archive(context, term, request).await.is_err() {
            context.deps.clock.sleep(RETRY_DELAY).await;
        }
    }
}

/// Completes a request, or notes why that is impossible.
async fn archive(
    context: &NodeContext,
    term: &TermTasks<Live>,
    request: ArchiveRequest,
) -> Result<(), BackendError> {
    let writer = Writer::of(context, &StatusBuilder::new(context).build());
    let result = match writer {
        Writer::Off => Ok(()),
        Writer::Broken(reason) => Err(BackendError::Unavailable(reason)),
        Writer::Ready => Box::pin(term.archive.cover(&term.guards, request.index)).await,
    };
    match &result {
        Ok(()) => control(context).complete(request),
        Err(BackendError::LeaseLost) => {}
        Err(BackendError::Unavailable(reason)) => {
            let earlier = lock(&context.unarchived.0).replace((request, reason.clone()));
            if earlier.is_none_or(|(earlier, _)| earlier != request) {
                tracing::warn!(%reason, "the log exceeds its size limit until its rows are archived");
            }
        }
    }
    result
}

//! Updates holds and the undelete window, and retries unreadable composites. Under the shared lease it
//! also records forks and updates parked objects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::watch;
use aedile_control::ReclaimedTotals;
use aedile_guard::backend::{Backend as _, Live};
use aedile_picomq::{Gc, update_parked};

use super::{pause, report};
use crate::scheduler::TermContext;
use crate::source::JobSet;

/// Minimum time between log lines about reclaimed storage.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How long the verification of a standalone cluster's store may delay the first round.
const FIRST_VERIFICATION: Duration = Duration::from_secs(5);

pub(super) async fn run(term: &TermContext, set: &watch::Receiver<Arc<JobSet>>) {
    let (guards, gc, lease) = (&term.guards, &term.tasks.gc, term.lease.as_deref());
    let mut next_report = term.clock.boot();
    // After a failure, the first write of a file tries again.
    let verifying = guards.trust.verify_if_standalone(&guards.backend);
    let verifying = term.clock.timeout(FIRST_VERIFICATION, Box::pin(verifying));
    let _ = term.soft.run_until_cancelled(verifying).await;
    while !term.soft.is_cancelled() {
        if term.clock.boot() >= next_report && log_reclaimed(gc) {
            next_report = term.clock.boot() + REPORT_INTERVAL;
        }
        term.tasks.orphans.abandon_if_idle(term.clock.boot());
        let turn = leases_before(lease, &set.borrow());
        let mut updated = gc.refresh_retention(turn).await;
        if lease.is_none() {
            updated = updated.and(guards.record_fork().await);
            updated = updated.and(update_parked(gc).await);
        }
        report(term, "update parked and held objects", updated);
        // A later round retries any failure.
        let _ = term.soft.run_until_cancelled(gc.recheck_blockers()).await;
        if lease.is_none() && !has_job_on_marks(&set.borrow()) {
            // Only the status needs this.
            let view = guards.backend.latest();
            let loading = gc.load_held_streams(&view.state);
            let _ = term.soft.run_until_cancelled(loading).await;
        }
        pause(term).await;
    }
}

/// Whether the ticks of a job under the shared lease find out which marks are held.
fn has_job_on_marks(set: &JobSet) -> bool {
    let mut jobs = set.plugins.values();
    jobs.any(|job| job.is_led_by(None) && job.handles_marks())
}

/// Logs what the term has reclaimed since its last such line. Returns whether there was any.
pub(crate) fn log_reclaimed(gc: &Gc<Live>) -> bool {
    let recent = gc.ledger.take_report();
    if recent.is_empty() {
        return false;
    }
    let cluster = ReclaimedTotals::new(&gc.guards.backend.latest().state);
    tracing::info!(
        bytes = recent.bytes,
        objects = recent.objects,
        unknown_size_objects = recent.unknown_size_objects,
        versioned_bytes = recent.versioned_bytes,
        total_bytes = cluster.total.bytes,
        pending_bytes = cluster.pending_bytes,
        "reclaimed storage"
    );
    true
}

/// How many of the leases in use sort before this one. The shared lease is the first.
fn leases_before(lease: Option<&str>, set: &JobSet) -> u16 {
    let enabled = set
        .plugins
        .values()
        .filter(|plugin| plugin.settings.enabled);
    let leases = enabled
        .map(|plugin| plugin.settings.lease.as_deref())
        .chain([None]);
    let count = BTreeSet::from_iter(leases).range(..lease).count();
    u16::try_from(count).unwrap_or(u16::MAX)
}

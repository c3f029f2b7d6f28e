//! Handles step-down requests. Under the shared lease it also records clock jumps, and suspends the
//! schedules of disabled plugins.

use std::sync::Arc;

use aedile_clock::watch;
use aedile_control::status::job_health::facts::Event;
use aedile_guard::Guards;
use aedile_guard::backend::{Backend as _, BackendError, Live};

use super::{pause, report};
use crate::scheduler::step_down::step_down;
use crate::scheduler::{TermContext, cron};
use crate::source::JobSet;

pub(super) async fn run(term: &TermContext, set: &watch::Receiver<Arc<JobSet>>) {
    let lease = term.lease.as_deref();
    let mut before = cron::local_plugins(&set.borrow());
    while !term.soft.is_cancelled() {
        if let Some(request) = step_down(&term.guards, lease, term.identity.epoch).await {
            let _ = term.step_down.set(request);
            term.soft.cancel();
            return;
        }
        if lease.is_none() {
            report(
                term,
                "record a clock jump",
                record_clock_jump(&term.guards).await,
            );
            let now = set.borrow().clone();
            note_inactive(term, &before, &now);
            if cron::suspend_inactive(&term.guards, &before, &now).await {
                before = cron::local_plugins(&now);
            }
        }
        pause(term).await;
    }
}

/// Keeps a plugin without revisions from being late for the time when it was disabled or removed.
fn note_inactive(term: &TermContext, before: &cron::LocalPlugins, now: &JobSet) {
    for loaded in cron::local(now).filter(|loaded| !loaded.settings.enabled) {
        if !cron::has_problem(now, loaded.name(), &loaded.origin) {
            term.job_health
                .note_inactive(loaded.name(), Event::Planned(None));
        }
    }
    for name in cron::removed(before, now) {
        term.job_health.note_inactive(name, Event::Removed);
    }
}

/// Records the start or the end of a clock jump for nodes that start later.
async fn record_clock_jump(guards: &Guards<Live>) -> Result<(), BackendError> {
    let backend = &guards.backend;
    let view = backend.latest();
    // An empty log has no known format yet.
    if view.index == 0 || backend.clock_guard.record(&view.state).is_none() {
        return Ok(());
    }
    // This node's last reading may be older than the record.
    backend.time().await?;
    if let Some(command) = backend.clock_guard.record(&view.state) {
        guards.propose("aedile", vec![command]).await?;
    }
    Ok(())
}

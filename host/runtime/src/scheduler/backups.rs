//! The backups that the host asks for: after an operator's change, and before a node stops.

use std::sync::atomic::Ordering;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::timetable::Timetable;
use aedile_control::revisions::decisions::is_decision;
use aedile_guard::backend::{Backend, BackendError};
use aedile_log::View;
use aedile_state::codec;

use super::TermContext;
use crate::source::{JobSet, LoadedJob};

/// The grant that makes a plugin responsible for backups, whatever its name.
pub const BACKUP_GRANT: &str = "backup.write";

/// Lets a command that writes several rows finish first.
const DELAY: Duration = Duration::from_secs(1);
/// The least time between backups that changes have caused.
const SPACING: Duration = Duration::from_secs(5);
/// How long the last backup may delay a stop.
const STOP_LIMIT: Duration = Duration::from_secs(5);

pub(crate) fn writes_backups(loaded: &LoadedJob) -> bool {
    loaded.manifest().requests(BACKUP_GRANT)
}

/// Watches the log for an operator's changes.
#[derive(Debug)]
pub(super) struct DecisionWatch {
    /// The last row that has been looked at.
    seen: u64,
    /// When the last change made a backup due.
    due: Option<BootInstant>,
}

impl DecisionWatch {
    /// `None` unless the plugin writes backups at an interval.
    pub(super) fn new(loaded: &LoadedJob, view: &View) -> Option<Self> {
        let applies = writes_backups(loaded) && loaded.timetable.interval().is_some();
        applies.then_some(Self {
            seen: view.index,
            due: None,
        })
    }

    /// When a backup is due, if there has been a change since the last call.
    pub(super) fn due(&mut self, backend: &impl Backend) -> Option<BootInstant> {
        let view = backend.latest();
        let first = std::mem::replace(&mut self.seen, view.index) + 1;
        if first > view.index {
            return None;
        }
        let has_decision = backend.recent_rows(first, view.index).is_none_or(|rows| {
            let decoded = (rows.iter()).map(|row| codec::decode_row(view.state.dialect(), row));
            decoded.flatten().flatten().any(is_decision)
        });
        if !has_decision {
            return None;
        }
        let now = backend.clock().boot();
        self.due = match self.due {
            Some(pending) if pending > now => Some(pending),
            last => last.map(|last| last + SPACING).max(Some(now + DELAY)),
        };
        self.due
    }
}

/// Brings the archive up to date if the node is stopping, and this term writes scheduled backups.
pub(super) async fn before_stop(term: &TermContext, set: &JobSet) {
    let stops = term.stops.borrow().clone();
    let is_writer = set.plugins.iter().any(|(name, loaded)| {
        writes_backups(loaded)
            && loaded.is_led_by(term.lease.as_deref())
            && !matches!(loaded.timetable, Timetable::OnDemand)
            && !stops.stops(name)
    });
    if !is_writer || !term.is_stopping.load(Ordering::Relaxed) {
        return;
    }
    let writing = Box::pin(term.tasks.archive.write(&term.guards, false));
    let problem = match term.clock.timeout(STOP_LIMIT, writing).await {
        Ok(Ok(backup)) => backup.archive.problem,
        Ok(Err(BackendError::Unavailable(reason))) => Some(reason),
        Ok(Err(BackendError::LeaseLost)) => Some("the lease was lost".to_owned()),
        Err(elapsed) => Some(elapsed.to_string()),
    };
    if let Some(reason) = problem {
        tracing::warn!(%reason, "stopping without a last backup; run `aedile backup now`");
    }
}

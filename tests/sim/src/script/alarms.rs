//! The conditions of the alerts about data, as the nodes report them.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_control::{JobState, Uncommitted};
use aedile_log::LogHealth;
use aedile_runtime::{archive_health, are_parts_blocked};

use super::Sim;

/// The threshold of `AedileBackupStale`.
const STALE: Duration = Duration::from_secs(300);

/// An alert of the runbook.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Alarm {
    BackupStale,
    ClockJumped,
    Conflicts,
    DatabaseForked,
    HeldDataLost,
    LogStopped,
    ObjectsParked,
    OrphanBreaker,
    PartsBlocked,
    PluginQuarantined,
    UncommittedRecords,
}

impl Sim {
    /// The alarms whose conditions hold on any node, however briefly.
    pub(super) fn alarms(&self) -> BTreeSet<Alarm> {
        let mut alarms = BTreeSet::new();
        for seen in (0..self.0.plan.nodes).filter_map(|node| self.0.hosts[node].window.look()) {
            let node = &seen.runtime;
            let status = node.status();
            let backup = archive_health(node, &status).unwrap_or_default();
            let is_stale = backup.problem.is_some() || backup.age(self.now().0) > Some(STALE);
            let log = seen.log.health().borrow().clone();
            let is_reading = matches!(log, LogHealth::Healthy | LogHealth::Unreachable { .. });
            let has_quarantined = status
                .plugins
                .iter()
                .any(|plugin| plugin.state == JobState::Quarantined);
            let is_tripped = status.orphans.is_some_and(|sweep| sweep.held.is_some());
            let uncommitted = Uncommitted::read(&seen.log.view().state).count();
            let conditions = [
                (Alarm::BackupStale, is_stale),
                (Alarm::ClockJumped, node.clock_jump().is_some()),
                (Alarm::Conflicts, status.backlog.conflicts > 0),
                (Alarm::DatabaseForked, backup.diverged),
                (Alarm::HeldDataLost, !node.lost_holds().is_empty()),
                (Alarm::LogStopped, !is_reading),
                (Alarm::ObjectsParked, status.backlog.parked > 0),
                (Alarm::OrphanBreaker, is_tripped),
                (Alarm::PartsBlocked, are_parts_blocked(node)),
                (Alarm::PluginQuarantined, has_quarantined),
                (Alarm::UncommittedRecords, uncommitted > 0),
            ];
            alarms.extend(
                conditions
                    .into_iter()
                    .filter_map(|(alarm, holds)| holds.then_some(alarm)),
            );
        }
        alarms
    }

    /// Whether any node has yet to verify the dialect.
    pub(super) fn has_unverified_dialect(&self) -> bool {
        let mut nodes = (0..self.0.plan.nodes).filter_map(|node| self.0.hosts[node].window.look());
        nodes.any(|seen| !seen.log.view().state.is_dialect_confirmed())
    }

    /// Panics on an alarm other than those for which the scenario has given a cause.
    pub(super) fn assert_only_alarms(&self, caused: &BTreeSet<Alarm>) {
        let alarms = &self.alarms() - caused;
        assert!(alarms.is_empty(), "alarms without a cause: {alarms:?}");
    }
}

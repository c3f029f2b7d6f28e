//! The state of the archive, as the nodes report it.

use aedile_control::{ArchiveHealth, Heartbeat, JobState, Role, Status};
use aedile_log::NodeRecord;
use serde::Serialize;

use crate::change::rollout;

/// The name of the built-in plugin that writes the archive.
pub const BACKUP_PLUGIN: &str = "backup";

/// How current and how large the archive is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BackupStatus {
    /// The latest time at which it had every change, in Unix milliseconds by the database's clock.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub current_at: Option<i64>,
    /// Its size in bytes.
    pub bytes: u64,
    /// Whether the last attempt to extend it failed.
    pub failing: bool,
    /// At most how long the database has had changes that no readable backup holds, in milliseconds.
    /// Null if backups are off, or if no running node knows.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub age_ms: Option<u64>,
    /// Whether that is more than five minutes.
    pub stale: bool,
    /// Whether an operator has disabled backups.
    pub off: bool,
}

/// What the running nodes report at `now`. A fork comes first, and then the report of the node
/// that writes the backups, that of the leader, and the newest.
pub(crate) fn reported_health(nodes: &[NodeRecord], now: i64) -> Option<ArchiveHealth> {
    let reports = rollout::live(nodes, now).filter_map(|node| {
        let Heartbeat {
            status, archive, ..
        } = Heartbeat::of(node);
        let archive = archive?;
        let is_writer = !archive.observed && !archive.off;
        Some((
            (
                archive.diverged,
                is_writer,
                status.role == Role::Holder,
                node.seen,
            ),
            archive,
        ))
    });
    reports
        .max_by_key(|(rank, _)| *rank)
        .map(|(_, health)| health)
}

/// The state of the archive according to these heartbeats.
pub fn backup_status(nodes: &[NodeRecord], now: i64) -> Option<BackupStatus> {
    let Some(health) = reported_health(nodes, now) else {
        let statuses: Vec<_> = nodes
            .iter()
            .map(|node| Heartbeat::of(node).status)
            .collect();
        return BackupStatus::latest(statuses.iter());
    };
    let age = health.age(now);
    Some(BackupStatus {
        age_ms: age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
        stale: age > Some(ArchiveHealth::STALE),
        off: health.off,
        current_at: health.current_at,
        bytes: health.bytes,
        failing: health.problem.is_some(),
    })
}

impl BackupStatus {
    /// What the built-in plugin's gauges say on a node, which may have stopped since.
    /// `None` if its plugin has not run or is disabled.
    fn of(node: &Status) -> Option<Self> {
        let plugin = node
            .plugins
            .iter()
            .find(|plugin| plugin.name == BACKUP_PLUGIN && plugin.state != JobState::Disabled)?;
        let gauge = |name| plugin.metrics.get(name).copied();
        Some(Self {
            current_at: gauge("current_at_seconds")
                .map(|seconds| (seconds * 1000.0).round() as i64),
            bytes: gauge("bytes")? as u64,
            failing: gauge("failing")? > 0.0,
            age_ms: None,
            stale: false,
            off: false,
        })
    }

    /// The report of the node whose plugin ran last.
    fn latest<'a>(nodes: impl Iterator<Item = &'a Status>) -> Option<Self> {
        let ran = |node: &Status| {
            let plugin = node
                .plugins
                .iter()
                .find(|plugin| plugin.name == BACKUP_PLUGIN)?;
            Some(plugin.last.as_ref()?.started)
        };
        Self::of(nodes.max_by_key(|node| ran(node))?)
    }
}

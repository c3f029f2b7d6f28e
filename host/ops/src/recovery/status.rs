//! The state of the archive, as the nodes report it.

use aedile_log::NodeRecord;
use aedile_runtime::internal::{ArchiveHealth, Heartbeat};
use aedile_runtime::{PluginState, Status};
use serde::Serialize;

/// The name of the built-in plugin that writes the archive.
pub const BACKUP_PLUGIN: &str = "backup";

/// How current and how large the archive is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct BackupStatus {
    /// The latest time at which it had every change, in Unix milliseconds by the database's clock.
    pub current_at: Option<i64>,
    /// Its size in bytes.
    pub bytes: u64,
    /// Whether the last attempt to extend it failed.
    pub failing: bool,
}

/// The newest report of a node that is responsible for the archive.
pub(crate) fn reported_health<'a>(
    nodes: impl Iterator<Item = &'a NodeRecord>,
) -> Option<ArchiveHealth> {
    let reports = nodes.filter_map(|node| Some((node.seen, Heartbeat::of(node).archive?)));
    reports
        .max_by_key(|(seen, _)| *seen)
        .map(|(_, health)| health)
}

impl BackupStatus {
    pub(crate) fn new(health: ArchiveHealth) -> Self {
        Self {
            current_at: health.current_at,
            bytes: health.bytes,
            failing: health.problem.is_some(),
        }
    }

    /// What the built-in plugin's gauges say on a node, which is all that version 0.1.1 reports.
    /// `None` if its plugin has not run or is disabled.
    pub fn of(node: &Status) -> Option<Self> {
        let plugin = node
            .plugins
            .iter()
            .find(|it| it.name == BACKUP_PLUGIN && it.state != PluginState::Disabled)?;
        let gauge = |name| plugin.metrics.get(name).copied();
        Some(Self {
            current_at: gauge("current_at_seconds")
                .map(|seconds| (seconds * 1000.0).round() as i64),
            bytes: gauge("bytes")? as u64,
            failing: gauge("failing")? > 0.0,
        })
    }

    /// The report of the node whose plugin ran last.
    pub fn latest<'a>(nodes: impl Iterator<Item = &'a Status>) -> Option<Self> {
        let ran = |node: &Status| {
            let plugin = node.plugins.iter().find(|it| it.name == BACKUP_PLUGIN)?;
            Some(plugin.last.as_ref()?.started)
        };
        Self::of(nodes.max_by_key(|node| ran(node))?)
    }
}

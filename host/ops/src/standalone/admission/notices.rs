//! Tells an operator that a change to a standalone database has no effect yet, or no backup.

use aedile_backup::admission::{Refusal, RefusalKind};
use aedile_backup::archive::is_pending;
use aedile_control as control;
use aedile_control::{ClusterReport, Heartbeats, JobState};
use aedile_log::{Log, LogError};
use aedile_runtime::scheduler::BACKUP_GRANT;
use aedile_state::{Mode, State};

use super::report::known_refusal;
use crate::connection::with_reader;
use crate::inspect::overview::heartbeats;
use crate::recovery::BACKUP_PLUGIN;
use crate::{Cluster, Outcome};

const NEEDS_BACKUP: &str = "no node is taking backups, so a restore would lack this change; after \
    your last change, run `aedile backup now`";
const FORKS: &str = "A restore undoes this change, and may now ask for --chain";

/// What a command has done to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It has written something that a backup would hold.
    Changed,
    /// It has not.
    Unchanged,
}

impl Effect {
    /// The effect of a change to a plugin or a key.
    pub fn of(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Written => Self::Changed,
            _ => Self::Unchanged,
        }
    }

    /// The effect of requesting a run. A requested backup needs no other.
    pub fn of_request(plugin: &str) -> Self {
        match plugin {
            BACKUP_PLUGIN => Self::Unchanged,
            _ => Self::Changed,
        }
    }

    /// The effect of a command that found the log at row `index`.
    pub(crate) fn since(index: u64, log: &Log) -> Self {
        if log.view().index > index {
            Self::Changed
        } else {
            Self::Unchanged
        }
    }
}

/// What to add to a command's result. `plugins` are those of the running nodes, if they are known.
pub fn change_notice(
    effect: Effect,
    state: &State,
    refusal: Option<&Refusal>,
    plugins: Option<&[ClusterReport]>,
) -> Option<String> {
    if !Mode::of(state).pairs_with_store() || is_pending(state) {
        return None;
    }
    match (refusal, effect) {
        (Some(refusal), Effect::Changed) if refusal.kind == RefusalKind::Outdated => {
            Some(format!("{refusal}. {FORKS}"))
        }
        (Some(refusal), _) => Some(refusal.to_string()),
        (None, Effect::Changed) => {
            let is_covered = plugins?.iter().any(|plugin| takes_backups(state, plugin));
            if is_covered {
                None
            } else {
                Some(NEEDS_BACKUP.to_owned())
            }
        }
        (None, Effect::Unchanged) => None,
    }
}

/// Whether a plugin takes backups without a request. Its status may predate the command's revision.
fn takes_backups(state: &State, plugin: &ClusterReport) -> bool {
    let status = &plugin.status;
    let is_halted = matches!(status.state, JobState::Stopped | JobState::Quarantined);
    let is_scheduled = match control::latest(state, &status.name) {
        Some(Ok(latest)) if !latest.record.removed => {
            let record = latest.record;
            let may_write = record.spec.grants.iter().any(|grant| grant == BACKUP_GRANT);
            may_write && record.spec.enabled && !record.spec.schedule.on_demand
        }
        _ => status.name == BACKUP_PLUGIN && plugin.waits_for.is_none(),
    };
    plugin.leads && is_scheduled && !is_halted
}

/// The [`change_notice`] for a command that has used `log`. It has done its work, so nothing fails.
pub(crate) async fn notice(cluster: &Cluster, log: &Log, effect: Effect) -> Option<String> {
    let view = log.view();
    let state = &view.state;
    if !Mode::of(state).pairs_with_store() {
        return None;
    }
    let read = with_reader(cluster.following_reader(), async |reader| {
        // Changes need no privilege on the heartbeats.
        let reported = heartbeats(reader).await.ok();
        let plugins = reported
            .as_ref()
            .map(|(nodes, leases, now)| Heartbeats::stored(nodes, leases, *now).reports());
        let (nodes, leases, now) = reported.unwrap_or_default();
        let refusal = known_refusal(reader, state, (&nodes, &leases, now), Some(cluster)).await;
        Ok::<_, LogError>((refusal, plugins))
    });
    let (refusal, plugins) = read.await.ok()?;
    change_notice(effect, state, refusal.as_ref(), plugins.as_deref())
}

/// Logs the [`change_notice`] for a command whose result has no notes.
pub async fn log_notice(cluster: &Cluster, log: &Log, effect: Effect) {
    if let Some(notice) = Box::pin(notice(cluster, log, effect)).await {
        tracing::warn!("{notice}");
    }
}

//! What a node reports about the archive.

use aedile_control::model::lock;
use aedile_control::model::refusal::RefusalKind;
use aedile_control::{ArchiveHealth, JobReport, JobState, Role, Status};

use super::archive_monitor::RECENT;
use super::context::NodeContext;
use crate::scheduler::backups::{BACKUP_GRANT, writes_backups};

/// Whether this node would write backups as the leader.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Writer {
    Ready,
    /// The operator has disabled backups.
    Off,
    /// It would not, for this reason.
    Broken(String),
}

impl Writer {
    pub(super) fn of(context: &NodeContext, status: &Status) -> Self {
        let set = context.plugins.set.borrow().clone();
        let writes = |plugin: &&JobReport| {
            let loaded = set.plugins.get(&plugin.name);
            loaded.is_some_and(|plugin| writes_backups(plugin))
        };
        let displaces_writer = |plugin: &&JobReport| {
            let mut grants = set.builtins.get(&plugin.name).into_iter().flatten();
            grants.any(|grant| grant == BACKUP_GRANT)
        };
        let mut enabled =
            (status.plugins.iter()).filter(|plugin| plugin.state != JobState::Disabled);
        match (enabled.clone().find(writes), enabled.find(displaces_writer)) {
            (Some(plugin), _) if plugin.state == JobState::Quarantined => {
                Self::Broken(format!("the job `{}` is quarantined", plugin.name))
            }
            (Some(_), _) => Self::Ready,
            (None, Some(plugin)) if set.plugins.contains_key(&plugin.name) => {
                Self::Broken(format!(
                    "the job `{}` has replaced the built-in one, and writes no backups; rename it",
                    plugin.name
                ))
            }
            (None, Some(plugin)) => {
                Self::Broken(format!("the job `{}` is not loaded", plugin.name))
            }
            (None, None) => Self::Off,
        }
    }
}

/// This node's report, if its last attempt has brought the archive up to date a short time ago.
pub(super) fn recently_written(context: &NodeContext) -> Option<ArchiveHealth> {
    let (at, health) = context.leases.find_in_terms(|term| term.archive.health())?;
    (health.problem.is_none() && context.deps.clock.boot().since(at) < RECENT).then_some(health)
}

/// `None` until the node has written or observed the archive.
pub(super) fn of(context: &NodeContext, status: &Status) -> Option<ArchiveHealth> {
    let view = context.deps.log.view();
    let leases = &context.leases;
    let written = leases.find_in_terms(|term| Some(term.archive.health()?.1));
    let is_responsible = written.is_some() || status.role == Role::Holder;
    let observed = lock(&context.observed_archive).clone();
    let known = recently_written(context).or(match (observed, written) {
        (Some(observed), Some(written)) => Some(ArchiveHealth {
            problem: written.problem.or(observed.problem),
            ..observed
        }),
        (observed, written) => observed.or(written),
    });
    let refusal = leases.find_in_terms(|term| term.guards.trust.continuity().refusal(&view.state));

    let behind = context
        .admission
        .refusal(&context.deps.log)
        .filter(|refusal| {
            matches!(
                refusal.kind,
                RefusalKind::Outdated | RefusalKind::Superseded
            )
        });
    let refusal = behind.map(|refusal| refusal.reason).or(refusal);
    if let Some(reason) = refusal.or_else(|| lock(&context.store_health.divergence).clone()) {
        return Some(ArchiveHealth {
            problem: Some(reason),
            diverged: true,
            ..known.unwrap_or_default()
        });
    }
    match Writer::of(context, status) {
        Writer::Off => Some(ArchiveHealth {
            off: true,
            ..ArchiveHealth::default()
        }),
        Writer::Broken(problem) if is_responsible => Some(ArchiveHealth {
            problem: Some(problem),
            ..known.unwrap_or_default()
        }),
        Writer::Ready | Writer::Broken(_) => known,
    }
}

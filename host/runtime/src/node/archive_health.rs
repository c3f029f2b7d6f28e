//! What a node reports about the archive.

use super::context::NodeContext;
use crate::model::heartbeat::ArchiveHealth;
use crate::model::lock;
use crate::model::status::{PluginState, PluginStatus, Role, Status};

/// The grant that makes a plugin responsible for backups, whatever its name.
const WRITE_GRANT: &str = "backup.write";

/// `None` on a follower, before the first attempt, and if the operator has disabled backups.
pub(super) fn of(context: &NodeContext, status: &Status) -> Option<ArchiveHealth> {
    let view = context.deps.log.view();
    let leases = &context.leases;
    let written = leases.find_in_terms(|term| term.archive.health());
    let refusal = leases.find_in_terms(|term| term.guards.trust.continuity().refusal(&view.state));
    if let Some(reason) = refusal.or_else(|| lock(&context.store_health.divergence).clone()) {
        return Some(ArchiveHealth {
            problem: Some(reason),
            diverged: true,
            ..written.unwrap_or_default()
        });
    }
    let set = context.plugins.set.borrow().clone();
    let writes = |plugin: &&PluginStatus| {
        let mut grants = set
            .plugins
            .get(&plugin.name)
            .into_iter()
            .flat_map(|it| &it.manifest().grants);
        grants.any(|grant| grant.to_string() == WRITE_GRANT)
    };
    let displaces_writer = |plugin: &&PluginStatus| {
        let mut grants = set.builtins.get(&plugin.name).into_iter().flatten();
        grants.any(|grant| grant == WRITE_GRANT)
    };
    let mut enabled = status
        .plugins
        .iter()
        .filter(|it| it.state != PluginState::Disabled);
    let problem = match enabled.clone().find(writes) {
        Some(plugin) if plugin.state == PluginState::Quarantined => {
            format!("the plugin `{}` is quarantined", plugin.name)
        }
        Some(_) => return written,
        None => format!(
            "the plugin `{}` has replaced the built-in one, and writes no backups; rename it",
            enabled.find(displaces_writer)?.name
        ),
    };
    let is_responsible = written.is_some() || status.role == Role::Holder;
    is_responsible.then(|| ArchiveHealth {
        problem: Some(problem),
        ..written.unwrap_or_default()
    })
}

//! Keeps a node that cannot use the store from blocking one that can.
//!
//! Such a node yields only if someone else can do the work, and reports its problem
//! until a probe succeeds. So when every node is affected, each leads at most once.

use std::convert::Infallible;
use std::time::Duration;

use aedile_backup::archive::head::Head;
use aedile_backup::catalog::Tailed;
use aedile_control::compat::picomq_lease;
use aedile_control::model::error::chain;
use aedile_control::model::lock;
use aedile_control::model::status::{is_gone, lease_statuses};
use aedile_control::{Heartbeat, Role, RuntimeError};
use aedile_guard::StoreVerdict;
use aedile_guard::store::verify_objects;
use aedile_log::LogError;

use crate::node::context::NodeContext;
use crate::node::store_health::StoreAccess;

/// How often the decision is made again.
const POLL: Duration = Duration::from_secs(2);
/// How often a suspect store is probed, and how long a probe may take.
const PROBE: Duration = Duration::from_secs(10);

/// Keeps the node's [`StoreAccess`] current for as long as it is polled. A healthy node
/// sends no requests.
pub(crate) async fn follow(context: &NodeContext, takes_over: bool) -> Infallible {
    let access = &context.store_health.access;
    let mut next_probe = context.deps.clock.boot();
    let mut failed_before = false;
    let mut archive = None;
    loop {
        let current = access.borrow().clone();
        let mut problem = current.problem().cloned();
        let suspect =
            current != StoreAccess::Usable || failed_before || context.store_suspect().is_some();
        if suspect && context.deps.clock.boot() >= next_probe {
            let probed = probe(context).await;
            next_probe = context.deps.clock.boot() + PROBE;
            // A single failed request must not move the lease.
            let excused = current == StoreAccess::Usable && !failed_before;
            failed_before = matches!(probed, Probe::Failed(_));
            if matches!(probed, Probe::Accepted) {
                archive = None;
                *lock(&context.store_health.divergence) = None;
            }
            problem = match probed {
                Probe::Accepted => None,
                Probe::Refused(reason) => divergence(context, &mut archive).await.or(Some(reason)),
                Probe::Failed(error) => (!excused).then_some(error),
            };
        }
        let next = match problem {
            None => StoreAccess::Usable,
            Some(problem) => {
                let unchanged = current.eligibility().is_err();
                if has_successor(context, takes_over)
                    .await
                    .unwrap_or(unchanged)
                {
                    StoreAccess::Yielding(problem)
                } else {
                    StoreAccess::Impaired(problem)
                }
            }
        };
        if next != current {
            if let (None, Some(reason)) = (current.problem(), next.problem()) {
                tracing::warn!(%reason, "this node cannot use the store");
            }
            access.send_replace(next);
            context.plugins.stats.notify_changed();
        }
        context.deps.clock.sleep(POLL).await;
    }
}

/// Finds out whether a refusal is due to a lost database. A node that yields has no term in which
/// it would notice. The archive is replayed only if it has changed since the last call.
async fn divergence(context: &NodeContext, archive: &mut Option<Head>) -> Option<String> {
    let deps = &context.deps;
    if !context.admission.owns_archive(&deps.log) {
        let ineligible = context.admission.eligibility(&deps.log).err();
        return ineligible.map(|reason| reason.to_string());
    }
    let is_known = match archive {
        Some(head) => head.is_unchanged(&deps.store).await.unwrap_or(true),
        None => false,
    };
    if !is_known {
        let catalog = Tailed(deps.log.clone(), deps.options.catch_up);
        *archive = Head::read(&deps.store, &catalog).await.ok();
    }
    let refusal = archive.as_ref()?.refusal(&deps.log.view().state);
    lock(&context.store_health.divergence).clone_from(&refusal);
    refusal
}

enum Probe {
    Accepted,
    /// The store failed verification.
    Refused(String),
    /// Verification could not be completed.
    Failed(String),
}

async fn probe(context: &NodeContext) -> Probe {
    match context
        .deps
        .clock
        .timeout(PROBE, Box::pin(verify(context)))
        .await
    {
        Ok(Ok(verdict)) => verdict
            .refusal()
            .map_or(Probe::Accepted, |reason| Probe::Refused(reason.to_owned())),
        Ok(Err(RuntimeError::Storage(error))) => Probe::Failed(error),
        Ok(Err(error)) => Probe::Failed(chain(&error)),
        Err(elapsed) => Probe::Failed(elapsed.to_string()),
    }
}

/// Verifies the store. A remounted directory is adopted only on positive evidence, because
/// a running term may still rely on its verdict for the previous one.
async fn verify(context: &NodeContext) -> Result<StoreVerdict, RuntimeError> {
    let replacement = context.deps.store.replacement().await;
    let Some(store) = replacement.map_err(|error| RuntimeError::Storage(error.to_string()))? else {
        return verify_objects(
            &context.deps.log,
            &context.deps.store,
            &context.deps.options,
        )
        .await;
    };
    let mut options = context.deps.options.clone();
    options.confirm_empty_store = false;
    match verify_objects(&context.deps.log, &store, &options).await? {
        StoreVerdict::Undetermined(reason) | StoreVerdict::Refused(reason) => Ok(
            StoreVerdict::Refused(format!("the directory was replaced, and {reason}")),
        ),
        verdict => {
            tracing::info!("using the remounted directory");
            context.deps.store.adopt(&store);
            Ok(verdict)
        }
    }
}

/// Whether a healthy Aedile node is up, or the lease may be left to PicoMQ.
async fn has_successor(context: &NodeContext, takes_over: bool) -> Result<bool, LogError> {
    if takes_over {
        let leases = lease_statuses(&context.deps.log).await?;
        let picomq_leads =
            picomq_lease(&leases).is_some_and(|row| row.native && row.holder.is_some());
        if picomq_leads || !context.protects_data() {
            return Ok(true);
        }
    }
    let now = context.deps.log.database_now().await?.0;
    Ok(context
        .deps
        .log
        .records()
        .nodes()
        .await?
        .iter()
        .any(|peer| {
            let status = Heartbeat::of(peer).status;
            peer.node != context.deps.options.node
                && !is_gone(peer, now)
                && matches!(status.role, Role::Follower | Role::Holder)
                && status.store_suspect.is_none()
        }))
}

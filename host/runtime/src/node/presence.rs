//! A standalone node's writes of the presence file.

use std::time::Duration;

use aedile_backup::admission::facts::Facts;
use aedile_backup::admission::id::StoreId;
use aedile_backup::admission::judge::AdmissionVerdict;
use aedile_backup::admission::occupancy::{Database as _, Peer};
use aedile_backup::admission::presence::{LeaseProgress, Phase, Presence, REFRESH, next_report};
use aedile_backup::admission::survey::ANSWER_LIMIT;
use aedile_backup::catalog::Tailed;
use aedile_control::Role;
use aedile_control::model::heartbeat::PresenceReport;
use aedile_control::model::{elapsed, lock};
use aedile_storage::StorageError;

use super::context::NodeContext;

/// How long the database, and then the store, may delay a stop.
const RELEASE_LIMIT: Duration = Duration::from_secs(2);

/// Whether an admitted node should write the file now. A follower leaves that to a leader that can, so
/// that it notices if its own store is only a copy.
pub(super) fn is_due(facts: &Facts) -> bool {
    let refreshes =
        |peer: &Peer| peer.is_contending() && peer.role == Role::Holder && peer.presence.is_some();
    let is_current = facts.sighting.as_ref().is_some_and(|sighting| {
        let is_own =
            sighting.presence.is_at(&facts.addresses) || facts.knows_author(&sighting.presence);
        let lacks_term = facts.leads() && sighting.presence.leases.terms != facts.leases.terms;
        is_own && !lacks_term && sighting.presence.phase == Phase::Running && sighting.age < REFRESH
    });
    !is_current && (facts.leads() || !facts.peers().any(refreshes))
}

/// Replaces the file, and numbers the write after the `earlier` ones.
pub(super) async fn write(
    context: &NodeContext,
    phase: Phase,
    earlier: &[&PresenceReport],
    leases: LeaseProgress,
) -> Result<Presence, StorageError> {
    let NodeContext {
        deps, admission, ..
    } = context;
    let id = StoreId::expected(&deps.log.view().state);
    let own = lock(&admission.written).clone();
    let admitted = *lock(&admission.since);
    let at = deps.clock.unix().0;
    let presence = Presence {
        phase,
        report: next_report(&id, own.iter().chain(earlier.iter().copied())),
        at,
        database: deps.log.addresses(),
        leases,
        started: context.started.0,
        admitted: admitted.unwrap_or(at),
    };
    presence.write(&deps.store).await?;
    *lock(&admission.written) = Some(presence.report.clone());
    Ok(presence)
}

/// Keeps a copy of the database from taking over while the original is unreachable.
pub(super) async fn keep_while_disconnected(context: &NodeContext) {
    let clock = &context.deps.clock;
    let keeping = async {
        let last = own_file(context, &[]).await?;
        if elapsed(last.at, clock.unix().0) < REFRESH {
            return None;
        }
        write(context, Phase::Disconnected, &[&last.report], last.leases)
            .await
            .ok()
    };
    // The next step tries again.
    let _ = clock.timeout(ANSWER_LIMIT, Box::pin(keeping)).await;
}

/// Releases the file if no other node carries on. This node's last heartbeat must have been written, so
/// that one of two nodes that stop together does.
pub(super) async fn release(context: &NodeContext) {
    let deps = &context.deps;
    if !is_writer(context) {
        return;
    }
    let database = Tailed(deps.log.clone(), deps.options.catch_up);
    let peers = deps.clock.timeout(RELEASE_LIMIT, database.peers()).await;
    let peers = peers.ok().and_then(Result::ok).unwrap_or_default();
    // An older heartbeat may have come with a dump, or be that of a node that this one replaced.
    let carries_on = |peer: &Peer| {
        peer.is_contending() && peer.name != deps.options.node && peer.seen >= context.started.0
    };
    if peers.iter().any(carries_on) {
        return;
    }
    let releasing = async {
        let last = own_file(context, &peers).await?;
        write(context, Phase::Released, &[&last.report], last.leases)
            .await
            .ok()
    };
    // Otherwise the file expires.
    let _ = deps.clock.timeout(RELEASE_LIMIT, Box::pin(releasing)).await;
}

fn is_writer(context: &NodeContext) -> bool {
    let verdict = context.admission.verdict(&context.deps.log);
    context.deps.options.contends && matches!(verdict, Some(AdmissionVerdict::Active(_)))
}

/// The file, if this database's nodes have written it and this node may replace it.
async fn own_file(context: &NodeContext, peers: &[Peer]) -> Option<Presence> {
    let deps = &context.deps;
    let id = StoreId::expected(&deps.log.view().state);
    if !is_writer(context) || StoreId::read(&deps.store).await.ok()?? != id {
        return None;
    }
    let presence = Presence::read(&deps.store, &id).await.ok()??;
    let is_of_peer = peers.iter().any(|peer| peer.started == presence.started);
    (is_of_peer || presence.is_at(&deps.log.addresses())).then_some(presence)
}

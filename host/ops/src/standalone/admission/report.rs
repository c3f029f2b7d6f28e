//! Finds out why a standalone database runs no job, without depending on its store.

use std::time::Duration;

use aedile_backup::admission::{
    Admission, CheckDepth, Refusal, RefusalKind, check_admission, noted_refusal,
};
use aedile_backup::archive::is_pending;
use aedile_control::{Heartbeat, LeaseStatus, Role, UNVERIFIED_ADDRESS, confirmed_at};
use aedile_log::{NodeRecord, Reader};
use aedile_state::{Mode, State};
use aedile_storage::{CLUSTER_ID_KEY, FileError, FileKey, Store};

use crate::Cluster;
use crate::change::rollout::live;

/// How long a store may take to answer its first request.
const FIRST_ANSWER: Duration = Duration::from_millis(750);
/// How long all requests may take.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// Why no job runs, as far as the store, the heartbeats and the database's notes show it at `now`.
pub(crate) async fn known_refusal(
    reader: &Reader,
    state: &State,
    (nodes, leases, now): (&[NodeRecord], &[LeaseStatus], i64),
    cluster: Option<&Cluster>,
) -> Option<Refusal> {
    if !Mode::of(state).pairs_with_store() || is_pending(state) {
        return None;
    }
    // A leader has compared the histories itself.
    let levels: &[_] = if has_leader(leases) {
        &[CheckDepth::Quick]
    } else {
        &[CheckDepth::Quick, CheckDepth::Full]
    };
    let admission = match cluster {
        Some(cluster) => Box::pin(ask_store(reader, cluster, levels)).await,
        None => Admission::Unverified,
    };
    let current = admission.refusal().cloned();
    let current = current.or_else(|| of_running_nodes(nodes, leases, now));
    if current.is_some() || !matches!(admission, Admission::Unverified) {
        return current;
    }
    match of_last_node(state, nodes) {
        None => noted_refusal(reader, state).await.ok().flatten(),
        refusal => refusal,
    }
}

/// The warning about the running nodes whose database may be a copy, if there are any.
pub(crate) fn copy_warning(nodes: &[NodeRecord], now: i64) -> Option<String> {
    let holding = live(nodes, now).filter(|node| Heartbeat::of(node).may_have_copy);
    let names: Vec<&str> = holding.map(|node| node.node.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "jobs that can delete or send wait on {} until the store answers: {UNVERIFIED_ADDRESS}",
            names.join(", ")
        )
    })
}

fn has_leader(leases: &[LeaseStatus]) -> bool {
    leases.iter().any(|lease| lease.holder.is_some())
}

/// The result of the last level that is completed in time.
async fn ask_store(reader: &Reader, cluster: &Cluster, levels: &[CheckDepth]) -> Admission {
    let mut found = Admission::Unverified;
    let asking = async {
        let Some(store) = responsive_store(cluster).await else {
            return;
        };
        for &level in levels {
            match check_admission(reader, &store, level).await {
                Ok(Admission::Unverified) | Err(_) => return,
                Ok(admission) => found = admission,
            }
        }
    };
    let _ = cluster.clock.timeout(TIME_LIMIT, asking).await;
    found
}

/// The store, if it promptly answers one request, even with a refusal.
pub(crate) async fn responsive_store(cluster: &Cluster) -> Option<Store> {
    cluster
        .clock
        .timeout(FIRST_ANSWER, reach(cluster))
        .await
        .ok()?
}

async fn reach(cluster: &Cluster) -> Option<Store> {
    let store = match cluster.storage.as_ref()?.directory() {
        // A file system can hang.
        Some(_) => {
            let owned = cluster.clone();
            cluster
                .clock
                .workers()
                .run(move || owned.store().ok())
                .await
                .ok()??
        }
        None => cluster.store().ok()?,
    };
    match store.file_size(&FileKey::own(CLUSTER_ID_KEY).ok()?).await {
        Err(FileError::Storage(error)) if error.is_temporary() => None,
        _ => Some(store),
    }
}

/// The latest refusal of the running nodes, unless one of them has none.
pub(crate) fn of_running_nodes(
    nodes: &[NodeRecord],
    leases: &[LeaseStatus],
    now: i64,
) -> Option<Refusal> {
    // A recent dump or copy has the heartbeat of the original's leader.
    let is_here =
        |heartbeat: &Heartbeat| heartbeat.status.role != Role::Holder || has_leader(leases);
    let refusals = live(nodes, now)
        .map(|node| (node.seen, Heartbeat::of(node)))
        .filter(|(_, heartbeat)| is_here(heartbeat))
        .map(|(seen, heartbeat)| Some((seen, heartbeat.refusal?)));
    let refusals: Vec<_> = refusals.collect::<Option<_>>()?;
    let (_, latest) = refusals.into_iter().max_by_key(|(seen, _)| *seen)?;
    Some(latest)
}

/// The refusal in the latest heartbeat, if only an operator can end it and none has since.
fn of_last_node(state: &State, nodes: &[NodeRecord]) -> Option<Refusal> {
    let last = nodes.iter().max_by_key(|node| node.seen)?;
    let refusal = Heartbeat::of(last).refusal?;
    let is_lasting = matches!(
        refusal.kind,
        RefusalKind::Outdated | RefusalKind::Superseded
    );
    let is_decided = confirmed_at(state) >= Some(last.seen.0);
    (is_lasting && !is_decided).then_some(refusal)
}

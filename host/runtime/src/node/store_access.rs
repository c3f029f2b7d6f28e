//! Keeps a node that cannot use the store from blocking one that can.
//!
//! Such a node yields only if someone else can do the work, and reports its problem
//! until a probe succeeds. So when every node is affected, each leads at most once.

use std::convert::Infallible;
use std::time::Duration;

use aedile_log::LogError;

use crate::control::compat::picomq_lease;
use crate::guard::{StoreVerdict, verify_store};
use crate::model::error::RuntimeError;
use crate::model::status::{is_gone, lease_statuses};
use crate::node::shared::Shared;

/// How often the decision is made again.
const POLL: Duration = Duration::from_secs(2);
/// How often a suspect store is probed, and how long a probe may take.
const PROBE: Duration = Duration::from_secs(10);

/// Whether this node can use the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum StoreAccess {
    /// Nothing says otherwise.
    #[default]
    Usable,
    /// Not probed yet. Only a node that would displace PicoMQ waits for that.
    Unverified,
    /// It cannot, but no one else should get the lease.
    Impaired(String),
    /// It cannot, and leaves the lease to others.
    Yielding(String),
}

impl StoreAccess {
    pub(crate) fn problem(&self) -> Option<&String> {
        match self {
            Self::Usable | Self::Unverified => None,
            Self::Impaired(problem) | Self::Yielding(problem) => Some(problem),
        }
    }

    /// Whether the node may hold a lease.
    pub(crate) fn eligibility(&self) -> Result<(), String> {
        match self {
            Self::Usable | Self::Impaired(_) => Ok(()),
            Self::Unverified => Err("verifying the store before taking over".to_owned()),
            Self::Yielding(_) => Err("this node cannot use the store".to_owned()),
        }
    }
}

/// Keeps [`Shared::store_access`] current for as long as it is awaited. A healthy node
/// sends no requests.
pub(crate) async fn follow(shared: &Shared, takes_over: bool) -> Infallible {
    let access = &shared.store_access;
    let (mut next_probe, mut failed_before) = (shared.clock.boot(), false);
    loop {
        let current = access.borrow().clone();
        let mut problem = current.problem().cloned();
        let suspect =
            current != StoreAccess::Usable || failed_before || shared.store_suspect().is_some();
        if suspect && shared.clock.boot() >= next_probe {
            let probed = probe(shared).await;
            next_probe = shared.clock.boot() + PROBE;
            // A single failed request must not move the lease.
            let excused = current == StoreAccess::Usable && !failed_before;
            failed_before = probed.is_err();
            problem = probed.unwrap_or_else(|error| (!excused).then_some(error));
        }
        let next = match problem {
            None => StoreAccess::Usable,
            Some(problem) => {
                let unchanged = current.eligibility().is_err();
                if has_successor(shared, takes_over).await.unwrap_or(unchanged) {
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
            shared.book.touch();
        }
        shared.clock.sleep(POLL).await;
    }
}

/// Why the store is refused, if it is; an error if that could not be established.
async fn probe(shared: &Shared) -> Result<Option<String>, String> {
    match shared.clock.timeout(PROBE, Box::pin(verify(shared))).await {
        Ok(Ok(verdict)) => Ok(verdict.refusal().map(str::to_owned)),
        Ok(Err(RuntimeError::Storage(error))) => Err(error),
        Ok(Err(error)) => Err(crate::model::error::chain(&error)),
        Err(elapsed) => Err(elapsed.to_string()),
    }
}

/// Verifies the store. A remounted directory is adopted only on positive evidence, because
/// a running term may still rely on its verdict for the previous one.
async fn verify(shared: &Shared) -> Result<StoreVerdict, RuntimeError> {
    let replacement = shared.store.replacement().await;
    let Some(store) = replacement.map_err(|error| RuntimeError::Storage(error.to_string()))? else {
        return verify_store(&shared.log, &shared.store, &shared.options).await;
    };
    let mut options = shared.options.clone();
    options.confirm_empty_store = false;
    match verify_store(&shared.log, &store, &options).await? {
        StoreVerdict::Undetermined(reason) | StoreVerdict::Refused(reason) => Ok(
            StoreVerdict::Refused(format!("the directory was replaced, and {reason}")),
        ),
        verdict => {
            tracing::info!("using the remounted directory");
            shared.store.adopt(&store);
            Ok(verdict)
        }
    }
}

/// Whether a healthy Aedile node is up, or the lease may be left to PicoMQ.
async fn has_successor(shared: &Shared, takes_over: bool) -> Result<bool, LogError> {
    if takes_over {
        let leases = lease_statuses(&shared.log).await?;
        let picomq_leads =
            picomq_lease(&leases).is_some_and(|row| row.native && row.holder.is_some());
        if picomq_leads || !shared.protects_data() {
            return Ok(true);
        }
    }
    let now = shared.log.database_now().await?.0;
    Ok(shared.log.records().nodes().await?.iter().any(|peer| {
        peer.node != shared.options.node
            && !is_gone(peer, now)
            && matches!(peer.status["role"].as_str(), Some("follower" | "holder"))
            && peer.status["store_suspect"].is_null()
    }))
}

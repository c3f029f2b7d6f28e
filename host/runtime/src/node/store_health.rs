//! This node's knowledge of the object store's health.

use std::sync::Mutex;
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_control::model::lock;
use aedile_storage::Store;

use super::eligibility::Ineligible;

/// Whether this node can use the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum StoreAccess {
    /// No problem is known.
    #[default]
    Usable,
    /// Not probed yet. Only a node that would displace PicoMQ waits for that.
    Unverified,
    /// Unusable, but no other node should get the lease.
    Impaired(String),
    /// Unusable, so this node leaves the lease to others.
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
    pub(crate) fn eligibility(&self) -> Result<(), Ineligible> {
        match self {
            Self::Usable | Self::Impaired(_) => Ok(()),
            Self::Unverified => Err(Ineligible::VerifyingStore),
            Self::Yielding(_) => Err(Ineligible::Fault(
                "this node cannot use the store".to_owned(),
            )),
        }
    }
}

/// The results of the store monitor and of the periodic health check.
#[derive(Debug, Default)]
pub(crate) struct StoreHealth {
    pub(crate) access: watch::Sender<StoreAccess>,
    /// Why the database does not continue the archive, while the store is refused.
    pub(crate) divergence: Mutex<Option<String>>,
    last_check: Mutex<Option<Result<(), String>>>,
}

impl StoreHealth {
    /// The result of the last health check; `None` before the first.
    pub(crate) fn last_check(&self) -> Option<Result<(), String>> {
        lock(&self.last_check).clone()
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.last_check()
            .and_then(Result::err)
            .or_else(|| self.access.borrow().problem().cloned())
    }

    /// Runs a health check, and logs the result if it has changed.
    pub(crate) async fn check(&self, store: &Store, clock: &SharedClock, limit: Duration) {
        let result = match clock.timeout(limit, store.check()).await {
            Ok(found) => found.map(drop).map_err(|error| error.to_string()),
            Err(elapsed) => Err(elapsed.to_string()),
        };
        let previous = lock(&self.last_check).replace(result.clone());
        let was_failing = matches!(previous, Some(Err(_)));
        match result {
            Err(reason) if !was_failing => tracing::warn!(%reason, "the storage cannot be used"),
            Ok(()) if was_failing => tracing::info!("the storage can be used again"),
            _ => {}
        }
    }
}

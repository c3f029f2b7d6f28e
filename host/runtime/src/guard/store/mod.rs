//! Proof that the object store belongs to this database.
//!
//! Every PicoMQ cluster numbers its objects from 0, and keys do not name the
//! cluster. In another cluster's bucket a mark therefore names live data. In an
//! empty one every delete succeeds, and the catalog forgets bytes that exist
//! elsewhere.
//!
//! `evidence` observes the store with a bounded number of requests, `verdict`
//! decides, `trust` applies the decision during a term, and `record` is what the
//! database remembers. `confirm` lets an operator accept a restore or migration.

mod audit;
mod confirm;
mod evidence;
pub(crate) mod record;
mod trust;
mod verdict;
#[cfg(test)]
mod verdict_tests;

use aedile_log::{Log, Reader, View};
use aedile_storage::Store;
use futures_util::future::BoxFuture;

pub(super) use audit::StoreAudit;
pub use confirm::{ConfirmStore, StoreConfirmation, confirm_store};
pub(super) use evidence::storage_error;
pub(crate) use trust::StoreTrust;

use self::evidence::Inspector;
use self::verdict::{Evidence, Finding, judge_store};
use crate::backend::{Catalog, Tailed};
use crate::model::error::RuntimeError;
use crate::model::options::RuntimeOptions;

/// Whether a store belongs to a database. Each text names the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreVerdict {
    /// The store belongs to the database.
    Verified(String),
    /// The store belongs to the database, but some live objects are missing, unreadable or
    /// of the wrong size.
    Damaged(String),
    /// Nothing identifies the store, and nothing waits to be deleted from it. This
    /// is the normal state of a new cluster.
    Undetermined(String),
    /// Verification failed, so nothing is deleted. The text says what to do.
    Refused(String),
}

impl StoreVerdict {
    /// Why nothing is deleted from the store, if it is refused.
    pub fn refusal(&self) -> Option<&str> {
        match self {
            Self::Refused(reason) => Some(reason),
            _ => None,
        }
    }

    fn of(evidence: &Evidence) -> Self {
        let finding = judge_store(evidence);
        let text = finding.describe(evidence);
        match finding {
            Finding::Verified => evidence
                .damage()
                .map_or(Self::Verified(text), Self::Damaged),
            Finding::NothingToDelete => Self::Undetermined(text),
            _ => Self::Refused(text),
        }
    }
}

/// Decide whether `store` belongs to the database behind `log`, as a leader does
/// before it deletes. Needs no lease and writes nothing. The number of requests
/// does not depend on the size of the store.
///
/// # Errors
/// [`RuntimeError::Storage`] or [`RuntimeError::Log`] if that side cannot be read.
pub async fn verify_store(
    log: &Log,
    store: &Store,
    options: &RuntimeOptions,
) -> Result<StoreVerdict, RuntimeError> {
    let catalog = Tailed(log.clone(), options.catch_up);
    verify(&catalog, &log.view(), store, options.confirm_empty_store).await
}

/// [`verify_store`] over a read-only connection, starting from a `view` of it.
///
/// # Errors
/// As [`verify_store`].
pub async fn verify_store_with_reader(
    reader: &Reader,
    view: &View,
    store: &Store,
    options: &RuntimeOptions,
) -> Result<StoreVerdict, RuntimeError> {
    verify(reader, view, store, options.confirm_empty_store).await
}

#[inline(never)]
fn verify<'a>(
    catalog: &'a dyn Catalog,
    view: &'a View,
    store: &'a Store,
    attested: bool,
) -> BoxFuture<'a, Result<StoreVerdict, RuntimeError>> {
    Box::pin(async move {
        let inspector = Inspector {
            store,
            catalog: Some(catalog),
            attested,
            suspects: &[],
            candidates: &[],
        };
        Ok(StoreVerdict::of(&inspector.gather(&view.state).await?))
    })
}

//! Proof that the object store belongs to this database.
//!
//! Every PicoMQ cluster numbers its objects from 0, and keys do not name the
//! cluster. In another cluster's bucket a mark therefore names live data. In an
//! empty one every delete succeeds, and the catalog forgets bytes that exist
//! elsewhere.
//!
//! `evidence` observes the store with a bounded number of requests, `verdict`
//! decides, `trust` applies the decision during a term, and `continuity` adds what
//! the archive shows. `confirm` lets an operator accept a restore or migration.

mod audit;
mod confirm;
mod continuity;
mod evidence;
mod trust;
mod verdict;
#[cfg(test)]
mod verdict_tests;

use aedile_backup::admission::admission_of;
use aedile_backup::admission::occupancy::Database;
use aedile_backup::archive::head::Head;
use aedile_backup::catalog::{Catalog, Tailed};
use aedile_control::{RuntimeError, RuntimeOptions};
use aedile_log::{Log, Reader, View};
use aedile_state::Mode;
use aedile_storage::Store;
pub use audit::StoreAudit;
pub use confirm::{ConfirmStore, StoreConfirmation, confirm_store};
pub use evidence::storage_error;
use futures_util::future::BoxFuture;
pub use trust::StoreTrust;

use self::evidence::Inspector;
use self::verdict::{Evidence, Finding, judge_store};

/// Whether a store belongs to a database. Each text names the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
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

    fn despite_pending(evidence: Evidence) -> Self {
        Self::of(&Evidence {
            pending: None,
            ..evidence
        })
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
/// before it deletes. Needs no lease and writes nothing. It samples the objects,
/// and reads the newest chain of the archive.
///
/// # Errors
/// [`RuntimeError::Storage`] or [`RuntimeError::Log`] if that side cannot be read.
pub async fn verify_store(
    log: &Log,
    store: &Store,
    options: &RuntimeOptions,
) -> Result<StoreVerdict, RuntimeError> {
    let catalog = Tailed(log.clone(), options.catch_up);
    let evidence = with_archive(&catalog, &log.view(), store, options.confirm_empty_store).await?;
    Ok(StoreVerdict::of(&evidence))
}

/// [`verify_store`], except that it accepts a restored database on which PicoMQ has yet to start.
///
/// # Errors
/// As [`verify_store`].
pub async fn verify_history(
    log: &Log,
    store: &Store,
    options: &RuntimeOptions,
) -> Result<StoreVerdict, RuntimeError> {
    let catalog = Tailed(log.clone(), options.catch_up);
    let evidence = with_archive(&catalog, &log.view(), store, options.confirm_empty_store).await?;
    Ok(StoreVerdict::despite_pending(evidence))
}

/// [`verify_store`] by the objects alone, with a bounded number of requests. It says whether this
/// is the right store, but not whether the database may change it.
///
/// # Errors
/// As [`verify_store`].
pub async fn verify_objects(
    log: &Log,
    store: &Store,
    options: &RuntimeOptions,
) -> Result<StoreVerdict, RuntimeError> {
    let catalog = Tailed(log.clone(), options.catch_up);
    let evidence = gather(&catalog, &log.view(), store, options.confirm_empty_store).await?;
    Ok(StoreVerdict::despite_pending(evidence))
}

/// [`verify_objects`] over a read-only connection, starting from a `view` of it.
///
/// # Errors
/// As [`verify_store`].
pub async fn verify_objects_with_reader(
    reader: &Reader,
    view: &View,
    store: &Store,
    options: &RuntimeOptions,
) -> Result<StoreVerdict, RuntimeError> {
    let evidence = gather(reader, view, store, options.confirm_empty_store).await?;
    Ok(StoreVerdict::despite_pending(evidence))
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
    let evidence = with_archive(reader, view, store, options.confirm_empty_store).await?;
    Ok(StoreVerdict::of(&evidence))
}

async fn with_archive(
    catalog: &dyn Database,
    view: &View,
    store: &Store,
    attested: bool,
) -> Result<Evidence, RuntimeError> {
    let mut evidence = gather(catalog, view, store, attested).await?;
    if Mode::of(&view.state).pairs_with_store() && evidence.pending.is_none() {
        let admission = admission_of(catalog, store).await;
        let (admission, _) = admission.map_err(RuntimeError::Log)?;
        evidence.mismatch = admission.refusal().map(ToString::to_string);
        return Ok(evidence);
    }
    // An archive that cannot be read is no evidence against the database, but its own notes are.
    let head = match Head::read(store, catalog).await {
        Ok(head) => head,
        Err(_) => Head::of_notes(store, catalog).await.unwrap_or_default(),
    };
    evidence.divergence = head.refusal(&view.state);
    Ok(evidence)
}

#[inline(never)]
fn gather<'a>(
    catalog: &'a dyn Catalog,
    view: &'a View,
    store: &'a Store,
    attested: bool,
) -> BoxFuture<'a, Result<Evidence, RuntimeError>> {
    Box::pin(async move {
        let inspector = Inspector {
            store,
            catalog: Some(catalog),
            attested,
            suspects: &[],
            candidates: &[],
        };
        inspector.gather(&view.state).await
    })
}

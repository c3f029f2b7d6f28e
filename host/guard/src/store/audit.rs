//! Store verification around a read-only listing, with only one catalog in memory at a time.

use std::sync::Arc;

use aedile_backup::catalog::{Catalog, Sizes};
use aedile_control::RuntimeError;
use aedile_control::model::store_record::{Confirmation, Record};
use aedile_log::{LogError, Reader, Rows, RunRecord, View};
use aedile_state::{ObjectId, State};
use aedile_storage::{Store, Stored, TRIAL_IDS};
use async_trait::async_trait;

use super::StoreVerdict;
use super::evidence::Inspector;
use super::verdict::Evidence;

/// Evidence that is judged once the listing has ended.
#[derive(Debug)]
pub struct StoreAudit {
    evidence: Evidence,
    confirmation: Confirmation,
}

impl StoreAudit {
    /// Samples the store as a leader would.
    pub async fn begin(reader: &Reader, view: &View, store: &Store) -> Result<Self, RuntimeError> {
        let inspector = Inspector {
            store,
            catalog: Some(&Pinned(reader, view)),
            attested: false,
            suspects: &[],
            candidates: &[],
        };
        let evidence = inspector.gather(&view.state).await?;
        let (_, confirmation) = Record::lookup(&view.state, &evidence.location);
        Ok(Self {
            evidence,
            confirmation: confirmation.unwrap_or_default(),
        })
    }

    /// Notes a listed object whose id had not been issued when the listing began.
    pub fn unissued(&mut self, id: ObjectId, stored: &Stored) {
        if !TRIAL_IDS.contains(&id.0) && !self.confirmation.covers(id, stored) {
            self.evidence.unissued = self.evidence.unissued.max(Some(id));
        }
    }

    /// The verdict, and why an orphan sweep would not run even in an accepted store. `state`
    /// must have been read after the listing.
    pub fn finish(&mut self, state: &State) -> (StoreVerdict, Option<String>) {
        self.evidence.discount(state);
        let obstacle = self.evidence.allows_sweep(self.evidence.attested).err();
        (StoreVerdict::of(&self.evidence), obstacle)
    }
}

/// A catalog that stays at one view. [`StoreAudit::finish`] accounts for later changes.
#[derive(Debug)]
struct Pinned<'a>(&'a Reader, &'a View);

#[async_trait]
impl Catalog for Pinned<'_> {
    async fn backup_notes(&self) -> Result<Vec<RunRecord>, LogError> {
        self.0.backup_notes().await
    }

    async fn rows(&self, first: u64, last: u64) -> Result<Rows, LogError> {
        Catalog::rows(self.0, first, last).await
    }

    async fn current(&self) -> Result<Arc<View>, LogError> {
        Ok(Arc::new(self.1.clone()))
    }

    async fn former_sizes(&self, ids: &[ObjectId]) -> Result<Sizes, LogError> {
        self.0.former_sizes(ids).await
    }
}

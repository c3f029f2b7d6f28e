//! What must hold of the cluster before an action, whatever objects it concerns.

use std::collections::HashSet;

use aedile_control::compat::require_confirmed;
use aedile_state::{ObjectId, State};

use super::Guards;
use crate::backend::{Backend, BackendError};

/// A kind of work that has preconditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Deleting objects of the destroyed queue, and their parts.
    DeleteMarked,
    /// Drawing conclusions from what the store has and the catalog lacks.
    InspectUnmarked,
    /// Deleting orphans, leaked parts, versions or uploads.
    DeleteUnmarked,
    /// Trimming or deleting streams and objects in the catalog.
    RemoveRecords,
    /// Writing or deleting backups and the record of composites.
    WriteOwnFiles,
}

/// Whether an action's preconditions hold.
#[derive(Debug)]
#[must_use]
pub enum Permit {
    /// The action is allowed.
    Granted {
        /// Those of its objects that were not found in the store.
        absent: HashSet<ObjectId>,
    },
    /// The action is refused, for this reason.
    Refused(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DialectRule {
    Any,
    Confirmed,
}

/// Every check of the store also refuses a fork and a pending restore.
#[derive(Clone, Copy, Debug)]
enum StoreRule {
    Any,
    /// A recent verdict has not refused it.
    NotRefused,
    /// A recent verdict, or the objects themselves, show that it is this cluster's.
    Identified,
    /// A new verdict has found every sampled live object.
    Complete,
}

impl Action {
    const fn preconditions(self) -> (DialectRule, StoreRule) {
        match self {
            Self::DeleteMarked => (DialectRule::Any, StoreRule::Identified),
            Self::InspectUnmarked => (DialectRule::Any, StoreRule::Complete),
            Self::DeleteUnmarked => (DialectRule::Confirmed, StoreRule::Complete),
            Self::RemoveRecords => (DialectRule::Confirmed, StoreRule::Any),
            Self::WriteOwnFiles => (DialectRule::Any, StoreRule::NotRefused),
        }
    }

    /// Checks the preconditions that need no request.
    pub fn check_dialect(self, state: &State) -> Result<(), String> {
        match self.preconditions().0 {
            DialectRule::Any => Ok(()),
            DialectRule::Confirmed => require_confirmed(state),
        }
    }
}

impl<B: Backend> Guards<B> {
    /// Checks an action's preconditions. An error means that they could not be checked.
    pub async fn permit(
        &self,
        action: Action,
        state: &State,
        objects: &[ObjectId],
    ) -> Result<Permit, BackendError> {
        if let Err(reason) = action.check_dialect(state) {
            return Ok(Permit::Refused(reason));
        }
        let Self { trust, backend, .. } = self;
        let refusal = match action.preconditions().1 {
            StoreRule::Any => None,
            StoreRule::NotRefused => trust.refusal_of_writes(backend, state).await?,
            StoreRule::Identified => return trust.verify_for_delete(backend, state, objects).await,
            StoreRule::Complete => trust
                .verify_for_sweep(backend, state)
                .await
                .map(|()| None)?,
        };
        let absent = HashSet::new();
        Ok(refusal.map_or(Permit::Granted { absent }, Permit::Refused))
    }

    /// [`Self::permit`], for a caller that treats a refusal like an outage.
    pub async fn require(&self, action: Action, state: &State) -> Result<(), BackendError> {
        match self.permit(action, state, &[]).await? {
            Permit::Granted { .. } => Ok(()),
            Permit::Refused(reason) => Err(BackendError::Unavailable(reason)),
        }
    }
}

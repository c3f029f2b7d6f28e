//! The final check of a delete request, after it has waited in the store's limiter.

use aedile_guard::Guards;
use aedile_guard::backend::{Backend, BackendError};
use aedile_state::{ObjectId, State};
use aedile_storage::DeleteCheck;
use async_trait::async_trait;

use super::CallLimit;
use crate::Gc;

/// Catches up with the log and judges objects again just before their requests are sent.
/// Requests that leave together share one check.
pub(super) struct Recheck<'a, B, J> {
    gc: &'a Gc<B>,
    judge: J,
    limit: Option<&'a CallLimit>,
    /// Whether the deletes rely on a verdict about the whole store, which can expire.
    /// Otherwise the caller has looked up each object.
    needs_verdict: bool,
    result: Result<(), BackendError>,
}

impl<'a, B, J> Recheck<'a, B, J>
where
    B: Backend,
    J: FnMut(&State, &[ObjectId]) -> Result<Vec<ObjectId>, BackendError> + Send,
{
    /// `judge` returns the objects that may still be deleted. The caller must have verified
    /// the store for them.
    pub(super) fn new(gc: &'a Gc<B>, limit: Option<&'a CallLimit>, judge: J) -> Self {
        Self {
            gc,
            judge,
            limit,
            needs_verdict: gc.guards.trust.has_verdict(),
            result: Ok(()),
        }
    }

    /// Returns the error that ended the call, if any.
    pub(super) fn finish(self) -> Result<(), BackendError> {
        self.result
    }

    async fn approved(&mut self, ids: &[u64]) -> Result<Vec<u64>, BackendError> {
        let Guards { trust, backend, .. } = &*self.gc.guards;
        let (mut linked, mut view) = self.gc.final_views().await?;
        if self.needs_verdict && !trust.is_verified(self.gc.guards.boot()) {
            trust.renew(backend, &view.state).await?;
            (linked, view) = self.gc.final_views().await?;
        }
        if let Some(reason) = trust.refusal() {
            return Err(BackendError::Unavailable(reason));
        }
        let mut approved: Vec<ObjectId> = ids.iter().copied().map(ObjectId).collect();
        for view in linked.iter().chain([&view]) {
            approved = (self.judge)(&view.state, &approved)?;
        }
        Ok(approved.into_iter().map(|id| id.0).collect())
    }
}

#[async_trait]
impl<B, J> DeleteCheck for Recheck<'_, B, J>
where
    B: Backend,
    J: FnMut(&State, &[ObjectId]) -> Result<Vec<ObjectId>, BackendError> + Send,
{
    async fn approve(&mut self, ids: &[u64], progressed: bool) -> Option<Vec<u64>> {
        match self.approved(ids).await {
            Ok(approved) => match self.limit {
                Some(limit) if !limit.admits(self.gc.guards.boot(), progressed) => None,
                _ => Some(approved),
            },
            Err(error) => {
                self.result = Err(error);
                None
            }
        }
    }
}

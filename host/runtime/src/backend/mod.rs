//! What stands below a plugin's calls: the real log and store, or a scratch copy
//! of the state for a dry run.
//!
//! The host above decides; a backend only carries out. So a plan is what a pass
//! does: everything but the carrying out is shared.

mod catalog;
mod clock;
mod dry;
mod live;
pub(crate) mod metrics;
pub(crate) mod picomq;
pub(crate) mod services;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{Mutant, SharedClock, UnixMillis, mutant};
use aedile_log::{Answer, View};
use aedile_state::{Command, ObjectId, Operation, State};
use aedile_storage::{DeleteOutcome, Store, Stored};
use async_trait::async_trait;

use crate::model::orphan::Orphan;

pub(crate) use catalog::{Catalog, Tailed, stored_size};
pub use clock::ClockJump;
pub(crate) use clock::{ClockGuard, DatabaseTime, clock_acceptance};
pub(crate) use dry::{Dry, Noted, World};
pub(crate) use live::{Live, PluginLookup, fence};

/// Why a backend could not serve a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BackendError {
    /// The term is over: nothing was sent.
    LeaseLost,
    /// A part failed; the next tick may succeed.
    Unavailable(String),
}

/// An object whose bytes are to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeleteCandidate {
    pub(crate) id: ObjectId,
    /// What the mark says because of which it goes.
    pub(crate) operation: Operation,
    /// The composite with which it goes; none if its own mark names it.
    pub(crate) part_of: Option<ObjectId>,
}

impl DeleteCandidate {
    /// One that its own mark names.
    pub(crate) fn marked(state: &State, id: ObjectId) -> Self {
        Self {
            id,
            operation: state.mark(id).map_or(Operation::Delete, |(_, of)| of),
            part_of: None,
        }
    }
}

/// What stands below a plugin's calls.
#[async_trait]
pub(crate) trait Backend: Send + Sync + 'static {
    /// What is left of the authority; none once nothing may be sent.
    fn authority(&self) -> Option<Duration>;

    /// Ends when the term does; never where there is none.
    async fn over(&self) {
        std::future::pending().await
    }

    /// The latest view.
    fn latest(&self) -> Arc<View>;

    /// A view that has caught up with the log's tail.
    async fn fresh(&self) -> Result<Arc<View>, BackendError>;

    /// The real database; `None` for a dry run on a captured state.
    fn catalog(&self) -> Option<Arc<dyn Catalog>>;

    /// The database's time, and whether its clock has jumped.
    async fn time(&self) -> Result<DatabaseTime, BackendError>;

    /// The database's time, for decisions by age. Unavailable after a clock jump.
    async fn now(&self) -> Result<UnixMillis, BackendError> {
        let time = self.time().await?;
        match time.jump.filter(|_| !mutant(Mutant::IgnoresClockJumps)) {
            Some(jump) => Err(BackendError::Unavailable(jump.to_string())),
            None => Ok(time.now),
        }
    }

    /// Propose commands: one answer each.
    async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError>;

    /// Delete the bytes of objects that may go: one outcome each, in order.
    async fn delete(
        &self,
        plugin: &str,
        objects: &[DeleteCandidate],
    ) -> Vec<(ObjectId, DeleteOutcome)>;

    /// Delete the bytes of orphans that may go: one outcome each, in order.
    async fn delete_orphans(
        &self,
        plugin: &str,
        orphans: &[Orphan],
    ) -> Vec<(ObjectId, DeleteOutcome)>;

    /// Whether a dry run has deleted the object, which the store still lists.
    fn gone(&self, _: ObjectId) -> bool {
        false
    }

    /// Whether commands and deletes are only simulated.
    fn is_dry_run(&self) -> bool {
        false
    }

    /// For an object that the store lacks: what it had at the moment of a dry
    /// run's view, if the real cluster has destroyed the object since.
    fn destroyed_since(&self, _: ObjectId) -> Option<Stored> {
        None
    }

    /// The store, to look at.
    fn store(&self) -> &Store;

    /// The clock.
    fn clock(&self) -> &SharedClock;
}

//! Executes plugin calls against the real log and store, or against a scratch copy for a
//! dry run.
//!
//! All decisions are made above this layer, so a plan and a real pass share the same logic.

mod clock;
mod dry;
mod dry_answers;
mod dry_streams;
pub mod effect;
mod live;
pub mod metrics;

use std::sync::Arc;
use std::time::Duration;

use aedile_backup::catalog::Catalog;
use aedile_clock::{Mutant, SharedClock, UnixMillis, mutant};
use aedile_control::model::lineage;
use aedile_control::model::orphan::Orphan;
use aedile_log::{Answer, View};
use aedile_state::{Command, ObjectId, Operation, State};
use aedile_storage::{DeleteCheck, DeleteOutcome, Store, Stored};
use async_trait::async_trait;
pub(crate) use clock::clock_acceptance;
pub use clock::{ClockGuard, ClockJump, DatabaseTime};
pub use dry::{Dry, Effects, TestDatabases, World};
pub use dry_answers::{Answers, Evidence};
pub use dry_streams::SimulatedStream;
pub use effect::{Effect, Mode, Simulated, fingerprint};
pub use live::{JobLookup, Live, fence};

/// Why a backend could not serve a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackendError {
    /// The term is over: nothing was sent.
    LeaseLost,
    /// A dependency failed; the next tick may succeed.
    Unavailable(String),
}

/// An object selected for deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeleteCandidate {
    /// The object's id.
    pub id: ObjectId,
    /// The operation of the mark that causes the delete.
    pub operation: Operation,
    /// The composite it is deleted with, or `None` if it is deleted for its own mark.
    pub part_of: Option<ObjectId>,
}

impl DeleteCandidate {
    /// A candidate that is deleted for its own mark.
    pub fn marked(state: &State, id: ObjectId) -> Self {
        Self {
            id,
            operation: state.mark(id).map_or(Operation::Delete, |(_, of)| of),
            part_of: None,
        }
    }
}

/// The log and store operations behind a plugin's calls.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// The remaining lease time, or `None` once no request may be sent.
    fn authority(&self) -> Option<Duration>;

    /// Resolves when the term ends. Never resolves in a dry run.
    async fn over(&self) {
        std::future::pending().await
    }

    /// The latest view.
    fn latest(&self) -> Arc<View>;

    /// A view that has caught up with the log's tail.
    async fn fresh(&self) -> Result<Arc<View>, BackendError>;

    /// The log's rows from `first` to `last` inclusive, if they are still in memory.
    fn recent_rows(&self, _first: u64, _last: u64) -> Option<Vec<Arc<[u8]>>> {
        None
    }

    /// The real database; `None` for a dry run on a captured state.
    fn catalog(&self) -> Option<Arc<dyn Catalog>>;

    /// The database's time, and whether its clock has jumped.
    async fn time(&self) -> Result<DatabaseTime, BackendError>;

    /// The database's time, for decisions by age. Unavailable after a clock jump.
    async fn now(&self) -> Result<UnixMillis, BackendError> {
        let time = self.time().await?;
        match time.jump {
            Some(jump) if !mutant(Mutant::IgnoresClockJumps) => {
                Err(BackendError::Unavailable(jump.to_string()))
            }
            _ => Ok(time.now),
        }
    }

    /// Proposes commands and returns one result for each.
    async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError>;

    /// Deletes objects that the guards have approved. Outcomes are in input order, and omit
    /// the objects that `check` kept from being sent.
    async fn delete(
        &self,
        plugin: &str,
        objects: &[DeleteCandidate],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)>;

    /// Like [`Backend::delete`], for orphans.
    async fn delete_orphans(
        &self,
        plugin: &str,
        orphans: &[Orphan],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)>;

    /// Checks the lease for an effect, or records the effect in a dry run. Call this after
    /// all other checks, immediately before the request.
    fn begin(&self, _plugin: &str, _effect: Effect) -> Result<Mode, BackendError> {
        self.may_act().map(|()| Mode::Live)
    }

    /// Fails unless a live term may change anything outside the log.
    fn may_act(&self) -> Result<(), BackendError> {
        // A rehearsal has production's node addresses, files and webhooks.
        if let Some(reason) = lineage::why_pending(&self.latest().state) {
            return Err(BackendError::Unavailable(reason.to_owned()));
        }
        self.authority().map(drop).ok_or(BackendError::LeaseLost)
    }

    /// What a dry run has done to a resource, if anything.
    fn simulated(&self, _resource: &str) -> Option<Simulated> {
        None
    }

    /// The resources that a dry run has changed and whose name starts with `prefix`.
    fn simulated_under(&self, _prefix: &str) -> Vec<(String, Simulated)> {
        Vec::new()
    }

    /// Whether a dry run has removed a resource that really still exists.
    fn is_removed(&self, resource: &str) -> bool {
        self.simulated(resource) == Some(Simulated::Removed)
    }

    /// Whether a dry run has deleted the object, which the store still lists.
    fn gone(&self, _: ObjectId) -> bool {
        false
    }

    /// Counts a command that bypasses the log in the plugin's metrics. A dry run has none.
    fn count(&self, plugin: &str, command: &'static str, answer: &'static str) {
        self.count_many(plugin, (command, answer), 1);
    }

    /// The same for several that have the same name and answer.
    fn count_many(&self, _plugin: &str, _result: (&'static str, &'static str), _count: u64) {}

    /// Whether commands and deletes are only simulated.
    fn is_dry_run(&self) -> bool {
        self.dry().is_some()
    }

    /// This backend, if it is a dry run's.
    fn dry(&self) -> Option<&Dry> {
        None
    }

    /// For an object missing from the store, returns its metadata as of the dry run's view
    /// if the real cluster has destroyed it since.
    fn destroyed_since(&self, _: ObjectId) -> Option<Stored> {
        None
    }

    /// The store. Callers may write to it only after [`Backend::begin`] returns [`Mode::Live`].
    fn store(&self) -> &Store;

    /// The clock.
    fn clock(&self) -> &SharedClock;
}

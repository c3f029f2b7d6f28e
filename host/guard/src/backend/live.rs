//! The real log and store, for one term.

use std::sync::Arc;
use std::time::Duration;

use aedile_backup::catalog::{Catalog, Tailed};
use aedile_clock::SharedClock;
use aedile_control::model::error::chain;
use aedile_control::model::orphan::Orphan;
use aedile_lease::{Authority, LeaseName, Term};
use aedile_log::{Answer, Fence, Log, LogError, View, is_void, until_void};
use aedile_state::{Command, ObjectId};
use aedile_storage::{DeleteCheck, DeleteOutcome, Store};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::{Backend, BackendError, DeleteCandidate};
use crate::backend::{ClockGuard, DatabaseTime, metrics};

/// What the live backend needs to know about the plugins that are currently loaded.
pub trait JobLookup: std::fmt::Debug + Send + Sync {
    /// The version for metric labels; empty for the runtime's own writes.
    fn version(&self, plugin: &str) -> String;

    /// Whether all of the plugin's commands are fenced.
    fn is_fenced(&self, plugin: &str) -> bool;
}

/// The real log and store, for as long as one term's authority holds.
#[derive(Debug)]
pub struct Live {
    /// The metadata log.
    pub log: Log,
    /// The object store.
    pub store: Store,
    /// Whether the term may still send requests.
    pub authority: Authority,
    /// The clock.
    pub clock: SharedClock,
    /// The node's check of the database clock.
    pub clock_guard: Arc<ClockGuard>,
    /// Cancelled when the term is to end before its authority does.
    pub stop: CancellationToken,
    /// How long a call waits for the log.
    pub catch_up: Duration,
    /// Identifies the term in fenced writes.
    pub fence: Fence,
    /// The jobs that the node has loaded.
    pub plugins: Box<dyn JobLookup>,
}

impl Live {
    /// The time remaining for a call.
    fn bound(&self) -> Result<Duration, BackendError> {
        self.authority().ok_or(BackendError::LeaseLost)
    }

    async fn unlink(
        &self,
        plugin: &str,
        ids: &[u64],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        let outcomes = self
            .store
            .delete_checked(ids, &|| self.authority(), check)
            .await;
        let outcomes: Vec<_> = outcomes
            .into_iter()
            .map(|(id, outcome)| (ObjectId(id), outcome))
            .collect();
        metrics::deletions(plugin, &self.plugins.version(plugin), &outcomes);
        outcomes
    }

    async fn propose_fenced(&self, commands: Vec<Command>) -> Result<Vec<Answer>, LogError> {
        let answers = self.log.propose_fenced(commands, &self.fence).await?;
        for answer in &answers {
            if let Answer::FencedOut(reason) = answer {
                // The lease row is authoritative, whatever the local clock says.
                tracing::warn!(%reason, "write was fenced out; ending the term");
                self.stop.cancel();
                break;
            }
        }
        Ok(answers)
    }
}

#[async_trait]
impl Backend for Live {
    fn authority(&self) -> Option<Duration> {
        if self.stop.is_cancelled() || !self.authority.holds() || is_void(&self.log) {
            return None;
        }
        Some(self.authority.left()).filter(|left| !left.is_zero())
    }

    async fn over(&self) {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => {}
            () = self.authority.ended() => {}
            () = until_void(&self.log) => {}
        }
    }

    fn latest(&self) -> Arc<View> {
        self.log.view()
    }

    async fn fresh(&self) -> Result<Arc<View>, BackendError> {
        let limit = self.bound()?.min(self.catch_up);
        self.log
            .catch_up(limit)
            .await
            .map_err(|error| BackendError::Unavailable(chain(&error)))
    }

    fn recent_rows(&self, first: u64, last: u64) -> Option<Vec<Arc<[u8]>>> {
        self.log.recent_rows(first, last)
    }

    fn catalog(&self) -> Option<Arc<dyn Catalog>> {
        Some(Arc::new(Tailed(self.log.clone(), self.catch_up)))
    }

    async fn time(&self) -> Result<DatabaseTime, BackendError> {
        let limit = self.bound()?;
        let view = self.latest();
        let query = self.log.database_now();
        let checked = self.clock_guard.check(&self.clock, &view.state, query);
        match self.clock.timeout(limit, checked).await {
            Ok(now) => now.map_err(|error| BackendError::Unavailable(chain(&error))),
            // The lease may have been renewed meanwhile.
            Err(elapsed) => self.bound().and(Err(BackendError::Unavailable(format!(
                "cannot read the database's clock: {elapsed}"
            )))),
        }
    }

    async fn propose(
        &self,
        plugin: &str,
        commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        self.bound()?;
        let names = metrics::names(&commands);
        // No timeout here: a submitted command may commit, so its result must be awaited.
        // The log times out its own statements.
        let answers = if self.plugins.is_fenced(plugin) || commands.iter().all(writes_key) {
            self.propose_fenced(commands).await
        } else {
            self.log.propose(commands).await
        };
        let answers = answers.map_err(|error| BackendError::Unavailable(chain(&error)))?;
        metrics::answers(plugin, &self.plugins.version(plugin), &names, &answers);
        Ok(answers)
    }

    async fn delete(
        &self,
        plugin: &str,
        objects: &[DeleteCandidate],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        let ids: Vec<u64> = objects.iter().map(|selected| selected.id.0).collect();
        self.unlink(plugin, &ids, check).await
    }

    async fn delete_orphans(
        &self,
        plugin: &str,
        orphans: &[Orphan],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(ObjectId, DeleteOutcome)> {
        let ids: Vec<u64> = orphans.iter().map(|orphan| orphan.id.0).collect();
        self.unlink(plugin, &ids, check).await
    }

    fn count_many(&self, plugin: &str, result: (&'static str, &'static str), count: u64) {
        metrics::commands(plugin, &self.plugins.version(plugin), result, count);
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn clock(&self) -> &SharedClock {
        &self.clock
    }
}

/// Key writes are always fenced. Unlike the other commands they are not safe to
/// apply late: one from an earlier term would overwrite a newer value.
fn writes_key(command: &Command) -> bool {
    matches!(
        command,
        Command::PutKv { .. } | Command::PutKvIfAbsent { .. } | Command::DeleteKv { .. }
    )
}

/// The fence for writes made during `term`.
pub fn fence(term: &Term) -> Fence {
    match &term.lease {
        LeaseName::Shared => Fence::shared(&term.holder, term.epoch),
        LeaseName::Named(name) => Fence::named(name, &term.holder, term.epoch),
    }
}

//! A term's comparison of the database with the archive.

use std::sync::{Arc, Mutex};

use aedile_state::{Command, State};
use tokio::sync::OnceCell;

use crate::archive::ArchiveError;
use crate::archive::head::Head;
use crate::backend::Backend;
use crate::model::lock;

/// The archive as it was last replayed. Concurrent callers share one replay.
#[derive(Debug, Default)]
pub(crate) struct Continuity(Mutex<Replays>);

#[derive(Debug, Default)]
struct Replays {
    current: Arc<OnceCell<Head>>,
    /// Applies until the current one is complete, so that an outage does not lift a refusal.
    previous: Option<Head>,
}

impl Continuity {
    /// The archive, which is replayed unless that has been done.
    pub(crate) async fn head(&self, backend: &impl Backend) -> Result<Head, ArchiveError> {
        let Some(catalog) = backend.catalog() else {
            return Ok(Head::default());
        };
        let current = lock(&self.0).current.clone();
        let read = || Head::read(backend.store(), &*catalog);
        current.get_or_try_init(read).await.cloned()
    }

    /// Replays the archive unless that has been done.
    pub(super) async fn load(&self, backend: &impl Backend) -> Result<(), ArchiveError> {
        if lock(&self.0).current.initialized() {
            return Ok(());
        }
        self.head(backend).await.map(drop)
    }

    /// Makes the next call replay the archive again.
    pub(crate) fn forget(&self) {
        let mut replays = lock(&self.0);
        if let Some(head) = std::mem::take(&mut replays.current).get() {
            replays.previous = Some(head.clone());
        }
    }

    /// Why the last replay forbids changes to the store, if it does.
    pub(crate) fn refusal(&self, state: &State) -> Option<String> {
        let replays = lock(&self.0);
        replays
            .current
            .get()
            .or(replays.previous.as_ref())?
            .refusal(state)
    }

    /// See [`Head::fork_record`].
    pub(crate) fn fork_record(&self, state: &State) -> Option<Command> {
        lock(&self.0).current.get()?.fork_record(state)
    }

    /// Replays the archive if that has not been done, or if it has changed since it caused a refusal.
    pub(super) async fn refresh(&self, backend: &impl Backend) -> Result<(), ArchiveError> {
        let mut head = self.head(backend).await?;
        if head.refusal(&backend.latest().state).is_some()
            && !head.is_unchanged(backend.store()).await?
        {
            self.forget();
            self.head(backend).await?;
        }
        Ok(())
    }
}

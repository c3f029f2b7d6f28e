//! A term's comparison of the database with the archive.

use std::sync::{Arc, Mutex};

use aedile_backup::archive::ArchiveError;
use aedile_backup::archive::head::Head;
use aedile_backup::catalog::Catalog;
use aedile_control::model::lock;
use aedile_state::{Command, State};
use aedile_storage::StorageError;
use tokio::sync::OnceCell;

use crate::backend::Backend;

/// The archive as it was last replayed. Concurrent callers share one replay.
#[derive(Debug, Default)]
pub struct Continuity(Mutex<Replays>);

#[derive(Debug, Default)]
struct Replays {
    current: Arc<OnceCell<Head>>,
    /// Applies until the current one is complete, so that an outage does not lift a refusal.
    previous: Option<Head>,
    /// Whether the store has denied the last attempt.
    is_denied: bool,
}

impl Continuity {
    /// The archive, which is replayed unless that has been done.
    pub async fn head(&self, backend: &impl Backend) -> Result<Head, ArchiveError> {
        let Some(catalog) = backend.catalog() else {
            return Ok(Head::default());
        };
        let current = lock(&self.0).current.clone();
        let read = || Box::pin(self.read(backend, &*catalog));
        current.get_or_try_init(read).await.cloned()
    }

    async fn read(
        &self,
        backend: &impl Backend,
        catalog: &dyn Catalog,
    ) -> Result<Head, ArchiveError> {
        let mut read = Head::read(backend.store(), catalog).await;
        match &mut read {
            Ok(head) => {
                if let Some(log) = catalog.log().filter(|_| !backend.is_dry_run()) {
                    head.save_note(log).await;
                }
            }
            Err(ArchiveError::Log(_)) => {}
            // An outage does not lift the refusal of an earlier term either.
            Err(_) if lock(&self.0).previous.is_none() => {
                let noted = Head::of_notes(backend.store(), catalog).await?;
                lock(&self.0).previous.get_or_insert(noted);
            }
            Err(_) => {}
        }
        lock(&self.0).is_denied = matches!(
            read,
            Err(ArchiveError::Storage(StorageError::Denied { .. }))
        );
        read
    }

    /// Replays the archive, unless that has been done or the store has denied it.
    pub(super) async fn load(&self, backend: &impl Backend) -> Result<(), ArchiveError> {
        let is_settled = |replays: &Replays| replays.current.initialized() || replays.is_denied;
        if is_settled(&lock(&self.0)) {
            return Ok(());
        }
        self.head(backend).await.map(drop)
    }

    /// Makes the next call replay the archive again.
    pub fn forget(&self) {
        let mut replays = lock(&self.0);
        if let Some(head) = std::mem::take(&mut replays.current).get() {
            replays.previous = Some(head.clone());
        }
    }

    /// Why the last replay forbids changes to the store, if it does.
    pub fn refusal(&self, state: &State) -> Option<String> {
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

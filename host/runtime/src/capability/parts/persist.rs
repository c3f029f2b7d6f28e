//! Loads and saves a term's record of composites.

use std::collections::BTreeSet;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_state::{ObjectId, State};
use aedile_storage::internal::{ARCHIVE_PREFIX, archive_key};

use super::LeakedParts;
use super::record::{self, FOLDER, File};
use crate::backend::{Backend, BackendError};
use crate::guard::{Guards, Item, item};
use crate::model::entropy::nonce;
use crate::model::lock;

/// The record is rewritten as one file once it has this many.
const MAX_FILES: usize = 32;
/// The replaced files that one rewrite deletes.
const PRUNE_FILES: usize = 4 * MAX_FILES;
/// The delay before a failed write is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// What a term knows about the stored record.
#[derive(Debug, Default)]
pub(super) struct Stored {
    /// The manifest that was last read or written.
    files: Vec<File>,
    /// Whether those files cannot be used.
    is_damaged: bool,
    was_requested: bool,
    next_write: BootInstant,
    has_warned: bool,
}

fn unavailable(error: impl ToString) -> BackendError {
    BackendError::Unavailable(error.to_string())
}

impl LeakedParts {
    /// Tries once per term to take the composites' links from the record. After a failure, they
    /// are read from the composites.
    pub(crate) async fn preload(&self, guards: &Guards<impl Backend>) {
        if lock(&self.stored).was_requested {
            return;
        }
        let view = guards.backend.latest();
        if let Err(error) = Box::pin(self.load(guards, &view.state)).await {
            tracing::debug!(?error, "the record of composites was not loaded");
        }
        lock(&self.stored).was_requested = true;
    }

    /// Reads the record, unless this term has already read or written it.
    pub(super) async fn load(
        &self,
        guards: &Guards<impl Backend>,
        state: &State,
    ) -> Result<(), BackendError> {
        let files = record::manifest(state);
        if lock(&self.stored).files == files {
            return Ok(());
        }
        let read = record::read(guards.backend.store(), &files);
        let read = guards.read_store(read).await?.map_err(unavailable)?;
        let is_damaged = read.is_err();
        match read {
            Ok(entries) => {
                record::add_links(&entries, &mut guards.links.lock(), state, guards.boot());
                lock(&self.evidence).merge(entries);
            }
            Err(reason) => {
                tracing::warn!("rebuilding the record of composites from the live ones: {reason}");
            }
        }
        let mut stored = lock(&self.stored);
        (stored.files, stored.is_damaged) = (files, is_damaged);
        Ok(())
    }

    /// Stores what has changed. A failure is logged, and does not stop deletion.
    pub(super) async fn save(&self, guards: &Guards<impl Backend>) -> Result<(), BackendError> {
        let is_changed = !lock(&self.evidence).unsaved.is_empty() || lock(&self.stored).is_damaged;
        let is_paused = guards.boot() < lock(&self.stored).next_write;
        if !is_changed || is_paused || guards.backend.is_dry_run() {
            return Ok(());
        }
        let changed = std::mem::take(&mut lock(&self.evidence).unsaved);
        let result = Box::pin(self.write(guards, &changed)).await;
        let Err(BackendError::Unavailable(reason)) = result else {
            return result;
        };
        lock(&self.evidence).unsaved.extend(changed);
        let mut stored = lock(&self.stored);
        stored.next_write = guards.boot() + RETRY_DELAY;
        if !std::mem::replace(&mut stored.has_warned, true) {
            tracing::warn!(%reason, "failed to update the record of composites");
        }
        Ok(())
    }

    async fn write(
        &self,
        guards: &Guards<impl Backend>,
        changed: &BTreeSet<ObjectId>,
    ) -> Result<(), BackendError> {
        let backend = &guards.backend;
        let view = backend.latest();
        if let Some(reason) = guards.trust.refusal_of_writes(backend, &view.state).await? {
            return Err(unavailable(reason));
        }
        let (mut files, is_damaged) = {
            let stored = lock(&self.stored);
            (stored.files.clone(), stored.is_damaged)
        };
        let bytes = {
            let entries = &lock(&self.evidence).entries;
            if is_damaged || files.len() >= MAX_FILES || entries.is_empty() {
                files.clear();
            }
            if entries.is_empty() {
                None
            } else if files.is_empty() {
                Some(record::encode(entries, entries.keys().copied()))
            } else {
                Some(record::encode(entries, changed.iter().copied()))
            }
        };
        if let Some(bytes) = bytes {
            let file = File::new(nonce(backend.clock()), &bytes);
            let key = archive_key(&file.name).map_err(unavailable)?;
            let gate = || backend.authority();
            let put = backend.store().put_file(&key, bytes.into(), &gate);
            guards.read_store(put).await?.map_err(unavailable)?;
            files.push(file);
        }
        let put = vec![record::put_manifest(&files)];
        let answer = guards.propose("aedile", put).await?.first().map(item);
        if !matches!(answer, Some(Item::Applied | Item::Redundant)) {
            return Err(unavailable("its manifest was not committed"));
        }
        {
            let mut stored = lock(&self.stored);
            (stored.files, stored.is_damaged) = (files.clone(), false);
        }
        if files.len() <= 1 {
            prune(guards, &files).await?;
        }
        Ok(())
    }
}

/// Deletes the files that the manifest does not list, including those of interrupted writes.
async fn prune(guards: &Guards<impl Backend>, files: &[File]) -> Result<(), BackendError> {
    let (store, gate) = (guards.backend.store(), || guards.backend.authority());
    let prefix = format!("{ARCHIVE_PREFIX}{FOLDER}");
    let listed = guards.read_store(store.list(&prefix, None, PRUNE_FILES));
    for stored in listed.await?.map_err(unavailable)? {
        let is_listed = files.iter().any(|file| file.key() == stored.key);
        let name = stored.key.strip_prefix(ARCHIVE_PREFIX);
        if let Some(Ok(key)) = name.filter(|_| !is_listed).map(archive_key) {
            let delete = store.delete_file(&key, &gate);
            guards.read_store(delete).await?.map_err(unavailable)?;
        }
    }
    Ok(())
}

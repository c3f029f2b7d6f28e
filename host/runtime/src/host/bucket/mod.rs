//! Implements the `bucket` interface. In a dry run, reads see the simulated writes.

mod compose;
mod quota;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aedile_engine::wit::{BucketEntry, CallError, Copied, ErrorKind};
use aedile_guard::backend::{Backend, BackendError, Effect, Mode, Simulated};
use aedile_guard::{Guards, Item};
use aedile_log::View;
use aedile_state::{ObjectId, is_composite};
use aedile_storage::{Composite, CopySource, FileError, FileKey, object_key};
use bytes::Bytes;
use futures_util::future::try_join_all;

use crate::host::PluginHost;
use crate::host::effects::CallFailure;
use crate::host::notes::TickRecorder;
use crate::tasks::TermTasks;

/// How many files are looked up at once.
const LOOKUPS: usize = 32;

type Result<T> = std::result::Result<T, CallFailure>;

impl From<FileError> for CallFailure {
    fn from(error: FileError) -> Self {
        let kind = match error {
            FileError::Storage(error) => return error.into(),
            FileError::NotSent => return BackendError::LeaseLost.into(),
            FileError::OutsidePrefix { .. } => ErrorKind::KeyOutsidePrefix,
            FileError::NotFound(_) => ErrorKind::NotFound,
            FileError::InvalidKey { .. } => ErrorKind::InvalidArgument,
        };
        CallError::new(kind, error.to_string()).into()
    }
}

fn fail<T>(kind: ErrorKind, message: String) -> Result<T> {
    Err(CallError::new(kind, message).into())
}

/// One plugin's files, for the duration of a call.
pub(crate) struct Bucket<B> {
    guards: Arc<Guards<B>>,
    tasks: Arc<TermTasks<B>>,
    plugin: Arc<str>,
    /// The total size that the files may have.
    quota: Option<u64>,
    view: Arc<View>,
    now: i64,
    advanced: Arc<AtomicBool>,
    notes: Arc<TickRecorder>,
}

impl<B: Backend> PluginHost<B> {
    pub(crate) fn bucket(&self) -> Bucket<B> {
        Bucket {
            guards: self.guards.clone(),
            tasks: self.tasks.clone(),
            plugin: self.plugin.clone(),
            quota: self.file_bytes,
            view: self.view.clone(),
            now: self.now,
            advanced: self.advanced.clone(),
            notes: self.notes.clone(),
        }
    }
}

impl<B: Backend> Bucket<B> {
    pub(crate) async fn put(self, key: String, contents: Vec<u8>) -> Result<()> {
        let key = self.key(&key)?;
        self.reserve("bucket.put", &key, contents.len() as u64)
            .await?;
        self.write("PutFile", &key, Simulated::Written(contents.into()))
            .await
    }

    pub(crate) async fn get(
        self,
        key: String,
        offset: u64,
        length: u32,
    ) -> Result<Option<Vec<u8>>> {
        self.read(self.key(&key)?, offset, length).await
    }

    async fn read(&self, key: FileKey, offset: u64, length: u32) -> Result<Option<Vec<u8>>> {
        let backend = &self.guards.backend;
        let source = match backend.simulated(key.as_str()) {
            Some(Simulated::Removed) => return Ok(None),
            Some(Simulated::Written(bytes)) => {
                let rest = bytes
                    .iter()
                    .skip(usize::try_from(offset).unwrap_or(usize::MAX));
                return Ok(Some(rest.take(length as usize).copied().collect()));
            }
            Some(Simulated::Copied { source, .. }) => source,
            None => CopySource::File(key),
        };
        let bytes = match source {
            CopySource::File(key) => {
                self.request(backend.store().read_file(&key, offset, length))
                    .await?
            }
            CopySource::Object(id) => {
                self.request(backend.store().read(id, offset, length))
                    .await?
            }
        };
        Ok(bytes.map(Vec::from))
    }

    pub(crate) async fn entries(
        self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Result<Vec<BucketEntry>> {
        self.list(&prefix, after, limit).await
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<String>,
        limit: usize,
    ) -> Result<Vec<BucketEntry>> {
        let root = FileKey::prefix_of(&self.plugin)?;
        let backend = &self.guards.backend;
        let simulated = backend.simulated_under(&format!("{root}{prefix}"));
        // Fetch enough to fill the page even if every simulated delete falls within it.
        let removed = simulated
            .iter()
            .filter(|(_, state)| state.size().is_none())
            .count();
        let listing =
            backend
                .store()
                .list_files(&self.plugin, prefix, after.as_deref(), limit + removed);
        let stored = self.request(listing).await?.into_iter();
        let mut files: BTreeMap<_, _> = stored
            .map(|file| (file.key, (Some(file.size), file.modified.0)))
            .collect();
        for (key, state) in simulated {
            files.insert(key[root.len()..].to_owned(), (state.size(), self.now));
        }
        let entries = files
            .into_iter()
            .filter(|(key, _)| Some(key) > after.as_ref())
            .filter_map(|(key, (size, modified))| {
                Some(BucketEntry {
                    key,
                    size: size?,
                    modified,
                })
            });
        Ok(entries.take(limit).collect())
    }

    pub(crate) async fn delete(self, key: String) -> Result<()> {
        let key = self.key(&key)?;
        // In a versioned bucket, deleting a missing key would add a delete marker.
        if self.size(&key).await?.is_none() {
            return Ok(());
        }
        self.write("DeleteFile", &key, Simulated::Removed).await
    }

    pub(crate) async fn copy(self, source: String, target: String) -> Result<()> {
        let source = self.key(&source)?;
        let target = self.key(&target)?;
        let size = self.size(&source).await?;
        let size = size.ok_or_else(|| FileError::NotFound(source.as_str().to_owned()))?;
        // S3 rejects copying a key onto itself.
        if source == target {
            return Ok(());
        }
        self.reserve("bucket.copy", &target, size).await?;
        let simulated = self.guards.backend.simulated(source.as_str());
        let source = CopySource::File(source);
        self.write(
            "CopyFile",
            &target,
            simulated.unwrap_or(Simulated::Copied { source, size }),
        )
        .await
    }

    pub(crate) async fn copy_object(
        self,
        id: u64,
        folder: String,
        max_objects: u64,
        within: Duration,
    ) -> Result<Copied> {
        self.key(&folder)?;
        let copy = self.copy_with_parts(id, &folder, max_objects);
        let result = self.guards.backend.clock().timeout(within, copy).await;
        result.unwrap_or_else(|_| {
            fail(
                ErrorKind::Timeout,
                format!(
                    "the tick ran out of time while copying object {id}; the next call resumes"
                ),
            )
        })
    }

    /// Copies a composite last, so that its copy never links a missing part.
    async fn copy_with_parts(&self, id: u64, folder: &str, max_objects: u64) -> Result<Copied> {
        let ids: Vec<u64> = self.parts(id).await?.into_iter().chain([id]).collect();
        let mut copied = Copied {
            objects: 0,
            bytes: 0,
        };
        for chunk in ids.chunks(LOOKUPS) {
            let lookups: Vec<_> = chunk
                .iter()
                .map(|&id| self.missing_copy(id, folder))
                .collect();
            for (next, target) in try_join_all(lookups).await?.into_iter().flatten() {
                if copied.objects >= max_objects {
                    return fail(
                        ErrorKind::LimitExceeded,
                        format!(
                            "copying object {id} exceeds the tick's storage operations; the next tick can resume"
                        ),
                    );
                }
                let source = CopySource::Object(next);
                let stored = self.request(self.guards.backend.store().head(next)).await?;
                let size = stored
                    .ok_or_else(|| FileError::NotFound(source.key()))?
                    .size;
                self.check_size(next, &source.key(), size)?;
                self.reserve("bucket.copy-object", &target, size).await?;
                self.write("CopyFile", &target, Simulated::Copied { source, size })
                    .await?;
                copied.objects += 1;
                copied.bytes += size;
            }
        }
        Ok(copied)
    }

    /// The object and the key for its copy, unless that exists. A copy is never replaced: after
    /// a restore has reused the id, it may be the only one of the earlier object.
    async fn missing_copy(&self, id: u64, folder: &str) -> Result<Option<(u64, FileKey)>> {
        let target = self.key(&format!("{folder}/{}", object_key(id)))?;
        match self.size(&target).await? {
            Some(size) => self.check_size(id, target.as_str(), size).map(|()| None),
            None => Ok(Some((id, target))),
        }
    }

    fn check_size(&self, id: u64, key: &str, size: u64) -> Result<()> {
        if self.view.state.has_other_size(ObjectId(id), size) {
            return fail(
                ErrorKind::Denied,
                format!(
                    "cannot copy object {id}: `{key}` has {size} bytes, which contradicts the catalog"
                ),
            );
        }
        Ok(())
    }

    /// The objects that a live object links. PicoMQ never links one composite from another.
    async fn parts(&self, id: u64) -> Result<BTreeSet<u64>> {
        let Some(object) = self.view.state.object(ObjectId(id)) else {
            return fail(
                ErrorKind::NotFound,
                format!("cannot copy object {id}: it is not live"),
            );
        };
        if !is_composite(object.attributes) {
            return Ok(BTreeSet::new());
        }
        let reason = match self.request(self.guards.backend.store().links(id)).await? {
            Composite::Links(parts) => return Ok(parts.into_iter().collect()),
            Composite::Absent => return Err(FileError::NotFound(object_key(id)).into()),
            Composite::Unreadable(reason) => reason,
            Composite::Plain => "the stored object has no list of parts".to_owned(),
        };
        fail(
            ErrorKind::Denied,
            format!("cannot copy the composite {id}: {reason}"),
        )
    }

    /// Brings a file into `state`, or reports that in a dry run.
    async fn write(&self, command: &'static str, key: &FileKey, state: Simulated) -> Result<()> {
        let backend = &self.guards.backend;
        let name = key.as_str();
        self.check_store(key).await?;
        // A dry run ticks repeatedly, but should list each change once.
        if backend.simulated(name).as_ref() == Some(&state) {
            return Ok(());
        }
        let effect = match &state {
            Simulated::Removed => Effect::new(command, name),
            Simulated::Written(bytes) => {
                Effect::new(command, format!("{name} ({} bytes)", bytes.len())).content(bytes)
            }
            Simulated::Copied { source, size } => Effect::new(
                command,
                format!("{name} ({size} bytes) from {}", source.key()),
            ),
        };
        if backend.begin(&self.plugin, effect.sets(name, state.clone()))? == Mode::Live {
            self.perform(key, state)
                .await
                .inspect_err(|_| self.record(command, Item::UNKNOWN))?;
        }
        self.applied(command);
        Ok(())
    }

    async fn check_store(&self, key: &FileKey) -> Result<()> {
        let guards = &self.guards;
        match Box::pin(guards.trust.refusal_of_files(&guards.backend)).await? {
            Some(reason) => fail(
                ErrorKind::Unavailable,
                format!(
                    "`{}` is not changed while the store fails verification: {reason}",
                    key.as_str()
                ),
            ),
            None => Ok(()),
        }
    }

    fn applied(&self, command: &'static str) {
        self.record(command, Item::APPLIED);
        // This is progress, but gives other plugins no work, so it must not extend a pass.
        self.advanced.store(true, Ordering::Relaxed);
    }

    async fn perform(&self, key: &FileKey, state: Simulated) -> Result<()> {
        let store = self.guards.backend.store();
        let gate = || self.guards.backend.authority();
        match state {
            Simulated::Removed => self.request(store.delete_file(key, &gate)).await,
            Simulated::Written(bytes) => {
                self.request(store.put_file(key, Bytes::from_owner(bytes), &gate))
                    .await
            }
            Simulated::Copied { source, size } => {
                self.request(store.copy_file(source, key, &gate)).await?;
                // S3 can report a failed copy in the body of a 200 response.
                if self.size(key).await? != Some(size) {
                    return fail(
                        ErrorKind::Unavailable,
                        format!("the store did not complete the copy to `{}`", key.as_str()),
                    );
                }
                Ok(())
            }
        }
    }

    fn record(&self, command: &'static str, answer: &'static str) {
        self.notes.answers(command, &[answer]);
        self.guards.backend.count(&self.plugin, command, answer);
    }

    fn key(&self, key: &str) -> Result<FileKey> {
        Ok(FileKey::new(&self.plugin, key)?)
    }

    async fn size(&self, key: &FileKey) -> Result<Option<u64>> {
        match self.guards.backend.simulated(key.as_str()) {
            Some(state) => Ok(state.size()),
            None => {
                self.request(self.guards.backend.store().file_size(key))
                    .await
            }
        }
    }

    /// Sends a request if the lease is held, and cancels it when the term ends.
    async fn request<T, E: Into<CallFailure>>(
        &self,
        request: impl Future<Output = std::result::Result<T, E>>,
    ) -> Result<T> {
        self.guards.authority()?;
        self.guards
            .until_term_ends(Box::pin(request))
            .await?
            .map_err(Into::into)
    }
}

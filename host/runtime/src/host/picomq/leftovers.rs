//! Exposes multipart uploads and noncurrent versions to plugins. The guards make all decisions.

use aedile_engine::Reply;
use aedile_engine::wit::{Answer, CallError, ErrorKind, Upload, UploadPage, Version, VersionPage};
use aedile_guard::backend::Backend;
use aedile_picomq::sweeps::leftovers::{
    Candidate, LeftoverError, Leftovers, Scanned, command_name,
};
use aedile_storage::{LeftoverKind, StorageError};

use crate::host::PluginHost;
use crate::host::effects::CallFailure;

/// Maximum bytes of the reason for keeping an entry, so that a full page fits one call.
const REASON_BYTES: usize = 400;

impl From<LeftoverError> for CallFailure {
    fn from(error: LeftoverError) -> Self {
        Self::Call(match error {
            LeftoverError::Backend(error) => return error.into(),
            LeftoverError::Storage(error @ StorageError::Unsupported { .. }) => {
                CallError::new(ErrorKind::Unsupported, error.to_string())
            }
            LeftoverError::Storage(error @ StorageError::Unversioned { .. }) => {
                CallError::new(ErrorKind::VersioningOff, error.to_string())
            }
            LeftoverError::Storage(error) => return error.into(),
            LeftoverError::NoGrace => CallError::new(
                ErrorKind::NotConfigured,
                "--version-grace is not set; set it on every node to more than the age of the \
                 oldest database backup that you may restore",
            ),
            LeftoverError::BadCursor => CallError::new(
                ErrorKind::InvalidArgument,
                "the cursor does not come from an earlier page",
            ),
        })
    }
}

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn upload_page(
        &self,
        cursor: Option<String>,
        limit: usize,
    ) -> Reply<UploadPage> {
        let upload = |found: Scanned| Upload {
            key: found.entry.key,
            id: found.entry.id,
            started: found.since.0,
            retained: found.retained,
        };
        let page = self
            .scan_leftovers(LeftoverKind::Upload, cursor, limit)
            .await?;
        Ok(page.map(|(found, next)| UploadPage {
            items: found.into_iter().map(upload).collect(),
            next,
        }))
    }

    pub(crate) async fn version_page(
        &self,
        cursor: Option<String>,
        limit: usize,
    ) -> Reply<VersionPage> {
        let version = |found: Scanned| Version {
            key: found.entry.key,
            id: found.entry.id,
            size: found.entry.size,
            noncurrent_since: found.since.0,
            delete_marker: found.entry.delete_marker,
            retained: found.retained,
        };
        let page = self
            .scan_leftovers(LeftoverKind::Version, cursor, limit)
            .await?;
        Ok(page.map(|(found, next)| VersionPage {
            items: found.into_iter().map(version).collect(),
            next,
        }))
    }

    pub(crate) async fn remove_uploads(&self, items: Vec<Upload>) -> Reply<Vec<Answer>> {
        let candidates = items.into_iter().map(|item| (item.key, item.id)).collect();
        self.remove_leftovers(LeftoverKind::Upload, candidates)
            .await
    }

    pub(crate) async fn remove_versions(&self, items: Vec<Version>) -> Reply<Vec<Answer>> {
        let candidates = items.into_iter().map(|item| (item.key, item.id)).collect();
        self.remove_leftovers(LeftoverKind::Version, candidates)
            .await
    }

    async fn scan_leftovers(
        &self,
        kind: LeftoverKind,
        cursor: Option<String>,
        limit: usize,
    ) -> Reply<(Vec<Scanned>, Option<String>)> {
        let tasks = self.tasks.clone();
        self.tracked_reply(async move {
            let leftovers = Leftovers::open(&tasks.gc, &tasks.orphans, kind).await?;
            let (mut found, next) = leftovers.scan(cursor.as_deref(), limit).await?;
            for reason in found.iter_mut().filter_map(|found| found.retained.as_mut()) {
                reason.truncate(reason.floor_char_boundary(REASON_BYTES));
            }
            Ok((found, next))
        })
        .await
    }

    async fn remove_leftovers(
        &self,
        kind: LeftoverKind,
        candidates: Vec<Candidate>,
    ) -> Reply<Vec<Answer>> {
        let tasks = self.tasks.clone();
        let plugin = self.plugin.clone();
        let items = self.tracked_reply(async move {
            let leftovers = Leftovers::open(&tasks.gc, &tasks.orphans, kind).await?;
            Ok(leftovers.remove(&plugin, &candidates).await?)
        });
        Ok(items
            .await?
            .map(|items| self.answers(command_name(kind), items)))
    }
}

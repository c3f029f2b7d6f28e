//! Writes plugin files to a bucket.

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use object_store::{MultipartUpload, ObjectStoreExt as _};

use super::{S3Store, exact_path};
use crate::clients::COPY_TIMEOUT;
use crate::plugin_files::Parts;
use crate::{FileError, FileKey, Gate};

/// A change to one file.
pub(crate) enum FileWrite {
    Put(Bytes),
    /// A server-side copy from this key.
    Copy(String),
    Delete,
}

impl S3Store {
    pub(crate) async fn write_file(
        &self,
        key: &FileKey,
        write: FileWrite,
        gate: Gate<'_>,
    ) -> Result<(), FileError> {
        // This client never retries, so nothing is sent without passing the gate.
        let client = &self.clients().await?.single;
        gate().ok_or(FileError::NotSent)?;
        let path = exact_path(key.as_str());
        let sent = match &write {
            FileWrite::Put(bytes) => {
                let limit = self.transfer_limit(bytes.len() as u64);
                self.request_within(limit, client.put(&path, bytes.clone().into()).map_ok(drop))
                    .await
            }
            FileWrite::Copy(source) => {
                self.request_within(COPY_TIMEOUT, client.copy(&exact_path(source), &path))
                    .await
            }
            FileWrite::Delete => self.request(client.delete(&path)).await,
        };
        let Err((error, response)) = sent else {
            return Ok(());
        };
        let missing = response.is_some_and(|response| response.no_key());
        match write {
            FileWrite::Copy(source) if missing => Err(FileError::NotFound(source)),
            FileWrite::Delete if missing => Ok(()),
            _ => Err(error.into()),
        }
    }

    /// Writes a file as a multipart upload, which is aborted if any step fails.
    pub(crate) async fn upload_file(
        &self,
        key: &FileKey,
        parts: &mut Parts<'_>,
        gate: Gate<'_>,
    ) -> Result<(), FileError> {
        let client = &self.clients().await?.single;
        let path = exact_path(key.as_str());
        gate().ok_or(FileError::NotSent)?;
        let started = self.request(client.put_multipart(&path)).await;
        let (mut upload, _) = started.map_err(|(error, _)| error)?;
        let sent = self.send_parts(upload.as_mut(), parts, gate).await;
        if sent.is_err() {
            // The first error is the one to report.
            let _ = self.request(upload.abort()).await;
        }
        sent
    }

    async fn send_parts(
        &self,
        upload: &mut dyn MultipartUpload,
        parts: &mut Parts<'_>,
        gate: Gate<'_>,
    ) -> Result<(), FileError> {
        while let Some(part) = parts.next().await? {
            let sent = self.request_within(COPY_TIMEOUT, upload.put_part(part.into()));
            sent.await.map_err(|(error, _)| error)?;
        }
        gate().ok_or(FileError::NotSent)?;
        let completed = self.request_within(COPY_TIMEOUT, upload.complete()).await;
        completed.map_err(|(error, _)| error)?;
        Ok(())
    }
}

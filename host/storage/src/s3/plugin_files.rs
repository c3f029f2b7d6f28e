//! Writes plugin files to a bucket.

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use object_store::ObjectStoreExt as _;

use super::{S3Store, exact_path};
use crate::clients::COPY_TIMEOUT;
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
                self.request(client.put(&path, bytes.clone().into()).map_ok(drop))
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
}

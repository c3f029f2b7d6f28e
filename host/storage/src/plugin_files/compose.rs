//! Concatenates plugin files, with a bounded amount of them in memory.

use std::io::Cursor;
use std::slice;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::{FileError, FileKey, on_key};
use crate::store::Backend;
use crate::{Gate, Store};

/// The usual size of a part. S3 needs at least 5 MiB in all but the last.
const PART_BYTES: u64 = 8 << 20;
/// S3's limit for one upload.
const MAX_PARTS: u64 = 10_000;

impl Store {
    /// Replaces `key` with the concatenation of `sources`, each given with its size. The gate is
    /// checked before every part.
    ///
    /// # Errors
    /// As [`Store::put_file`], or if a source has disappeared or shrunk.
    pub async fn compose_file(
        &self,
        sources: &[(FileKey, u64)],
        key: &FileKey,
        gate: Gate<'_>,
    ) -> Result<(), FileError> {
        let total: u64 = sources.iter().map(|(_, size)| size).sum();
        let mut parts = Parts {
            store: self,
            gate,
            size: PART_BYTES.max(total.div_ceil(MAX_PARTS)),
            sources: sources.iter(),
            current: None,
        };
        if total <= parts.size {
            let contents = parts.next().await?.unwrap_or_default();
            return self.put_file(key, contents, gate).await;
        }
        match self.backend() {
            Backend::S3(store) => store.upload_file(key, &mut parts, gate).await,
            Backend::File(store) => {
                let staged = on_key(store, key, |store, key| store.stage(key, Cursor::new([])));
                let staged = Arc::new(staged.await?);
                while let Some(part) = parts.next().await? {
                    let staged = staged.clone();
                    on_key(store, key, move |store, key| {
                        store.extend(&staged, key, &part)
                    })
                    .await?;
                }
                gate().ok_or(FileError::NotSent)?;
                on_key(store, key, move |store, key| store.publish(&staged, key)).await
            }
        }
    }
}

/// The sources, cut into parts of one size. Some stores refuse parts that differ, except the last.
pub(crate) struct Parts<'a> {
    store: &'a Store,
    gate: Gate<'a>,
    size: u64,
    sources: slice::Iter<'a, (FileKey, u64)>,
    /// The source that is being read, with the offset reached and its size.
    current: Option<(&'a FileKey, u64, u64)>,
}

impl Parts<'_> {
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, FileError> {
        let mut part = BytesMut::new();
        while (part.len() as u64) < self.size {
            let next = || self.sources.next().map(|(key, size)| (key, 0, *size));
            let Some((key, offset, size)) = self.current.take().or_else(next) else {
                break;
            };
            (self.gate)().ok_or(FileError::NotSent)?;
            let length = (size - offset)
                .min(self.size - part.len() as u64)
                .min(PART_BYTES);
            let bytes = self.store.read_file(key, offset, length as u32).await?;
            let bytes = bytes.filter(|bytes| bytes.len() as u64 == length);
            part.extend_from_slice(
                &bytes.ok_or_else(|| FileError::NotFound(key.as_str().to_owned()))?,
            );
            self.current = (offset + length < size).then_some((key, offset + length, size));
        }
        Ok((!part.is_empty()).then(|| part.freeze()))
    }
}

//! The part of a stream that has been exported so far.

use std::collections::{BTreeMap, BTreeSet};

use aedile_plugin::{Failure, Host, RecordPage, StreamId};

use crate::lines;

/// Half of the default size of a host call.
const FILE_BYTES: usize = 512 << 10;
const PAGE: u32 = 1000;
/// Their keys fit in one host call.
const FILES_PER_JOIN: usize = 5000;

/// A stream's pieces. Each covers a range of offsets, and is stored in one or more files.
pub(crate) struct Pieces {
    pub(crate) stream: StreamId,
    /// Every record before this offset is in `keys`, once.
    pub(crate) end: u64,
    keys: Vec<String>,
}

/// Everything that determines a file's contents is in its key, so two leaders that overlap never
/// write different contents to one key.
fn key(stream: StreamId, (first, next, size): (u64, u64, u64), at: u64) -> String {
    format!("pieces/{stream}/{first}-{next}-{size}-{at}")
}

fn files(size: u64) -> impl Iterator<Item = u64> {
    (0..size.max(1)).step_by(FILE_BYTES)
}

impl Pieces {
    /// Follows the complete pieces from offset 0. Others are left from interrupted ticks.
    pub(crate) fn load(host: &impl Host, stream: StreamId) -> Result<Self, Failure> {
        let stored = BTreeSet::from_iter(list(host, &format!("pieces/{stream}/"))?);
        let mut by_first = BTreeMap::new();
        for piece @ (first, next, size) in stored.iter().filter_map(|key| parse(key)) {
            let keys: Vec<_> = files(size).map(|at| key(stream, piece, at)).collect();
            if keys.iter().all(|key| stored.contains(key)) {
                by_first.insert(first, (next, keys));
            }
        }
        let mut pieces = Self {
            stream,
            end: 0,
            keys: Vec::new(),
        };
        while let Some((next, keys)) = by_first.remove(&pieces.end) {
            pieces.end = next;
            pieces.keys.extend(keys);
        }
        Ok(pieces)
    }

    /// Stores a page that was read from `self.end`. Returns the number of files written.
    pub(crate) fn append(
        &mut self,
        host: &mut impl Host,
        page: &RecordPage,
    ) -> Result<u64, Failure> {
        if page.next_offset == self.end {
            return Ok(0);
        }
        let bytes: Vec<u8> = page.items.iter().flat_map(lines::encode).collect();
        let (piece, before) = (
            (self.end, page.next_offset, bytes.len() as u64),
            self.keys.len(),
        );
        for at in files(piece.2) {
            let (key, rest) = (key(self.stream, piece, at), &bytes[at as usize..]);
            host.bucket_put(&key, &rest[..rest.len().min(FILE_BYTES)])?;
            self.keys.push(key);
        }
        self.end = page.next_offset;
        Ok((self.keys.len() - before) as u64)
    }

    /// Writes all the records to one file in `folder`. Its name has the end offset, so a former
    /// leader cannot replace it with a shorter one.
    pub(crate) fn join(&self, host: &mut impl Host, folder: &str) -> Result<(), Failure> {
        let mut sources = self.keys.clone();
        if sources.len() > FILES_PER_JOIN {
            sources.clear();
            for (index, keys) in self.keys.chunks(FILES_PER_JOIN).enumerate() {
                sources.push(format!(
                    "pieces/{}/joined-{}-{index}",
                    self.stream, self.end
                ));
                host.bucket_compose(keys, &sources[index])?;
            }
        }
        let prefix = format!("{folder}{}-", self.stream);
        host.bucket_compose(&sources, &format!("{prefix}{}.jsonl", self.end))?;
        for key in list(host, &prefix)? {
            let end = key[prefix.len()..]
                .strip_suffix(".jsonl")
                .and_then(|end| end.parse().ok());
            if end.is_some_and(|end: u64| end < self.end) {
                host.bucket_delete(&key)?;
            }
        }
        Ok(())
    }
}

fn parse(key: &str) -> Option<(u64, u64, u64)> {
    let mut numbers = key
        .rsplit('/')
        .next()?
        .split('-')
        .map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??, numbers.next()??))
}

/// The keys of all files under `prefix`.
pub(crate) fn list(host: &impl Host, prefix: &str) -> Result<Vec<String>, Failure> {
    let mut keys: Vec<String> = Vec::new();
    loop {
        let page = host.bucket_entries(prefix, keys.last().map(String::as_str), PAGE)?;
        if page.is_empty() {
            return Ok(keys);
        }
        keys.extend(page.into_iter().map(|file| file.key));
    }
}

/// Removes the pieces of deleted streams, while the tick has time.
pub(crate) fn remove(
    host: &mut impl Host,
    is_deleted: impl Fn(StreamId) -> bool,
) -> Result<(), Failure> {
    for key in list(host, "pieces/")? {
        let stream = key.split('/').nth(1).and_then(|id| id.parse().ok());
        if stream.is_some_and(&is_deleted) && !host.should_stop() {
            host.bucket_delete(&key)?;
        }
    }
    Ok(())
}

//! Finds a deleted stream's blocks in the store, and rewrites them for another stream.

use std::collections::BTreeMap;
use std::ops::Range;

use aedile_runtime::internal::RecordedParts;
use aedile_state::{StreamId, is_composite};
use aedile_storage::internal::{IndexEntry, Layout, Source, finish_object, layout, read};
use aedile_storage::{LeftoverKind, StorageError, Store, object_key};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::history::Partition;
use crate::Error;
use crate::recovery::{CONCURRENCY, offsets};

/// The size at which a copy continues in another object.
const OBJECT_BYTES: u64 = 32 << 20;
const BLOCK_MAGIC: u8 = 0x5A;
const BLOCK_HEADER_BYTES: usize = 10;
const BATCH_MAGIC: u8 = 0x22;
const BATCH_HEADER_BYTES: usize = 33;

/// A block, and where it can be read.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub(super) source: Source,
    pub(super) entry: IndexEntry,
}

impl Block {
    pub(super) fn size(&self) -> u64 {
        self.entry.bytes.end - self.entry.bytes.start
    }
}

/// The blocks that still exist, in offset order and without overlaps.
pub(super) async fn find(
    store: &Store,
    partition: &Partition,
    recorded: &RecordedParts,
) -> Result<Vec<Block>, StorageError> {
    let stream = partition.stream;
    let readable = partition.objects.values().filter(|object| {
        object
            .ranges
            .iter()
            .any(|range| range.stream == stream.id && range.end_offset > stream.start_offset)
    });
    // A composite is deleted long before its parts. If the last one was never recorded, an
    // earlier one of the stream may have been.
    let composites = recorded
        .iter()
        .filter(|(id, (of, _))| *of == Some(stream.id) || partition.objects.contains_key(id));
    let parts = composites.flat_map(|(_, (_, parts))| parts.iter());
    let mut wanted: BTreeMap<u64, Option<u64>> = parts.map(|part| (part.0, None)).collect();
    for object in readable.filter(|object| !recorded.contains_key(&object.id)) {
        // A composite's catalog size is that of its parts.
        let size = Some(object.size).filter(|size| *size > 0 && !is_composite(object.attributes));
        wanted.insert(object.id.0, size);
    }
    let mut blocks = Vec::new();
    // PicoMQ never links one composite from another.
    for _ in 0..2 {
        let reads =
            stream::iter(std::mem::take(&mut wanted)).map(|(id, size)| open(store, id, size));
        for (source, layout) in reads
            .buffered(CONCURRENCY)
            .try_collect::<Vec<_>>()
            .await?
            .into_iter()
            .flatten()
        {
            match layout {
                Layout::Links(parts) => wanted.extend(parts.into_iter().map(|part| (part, None))),
                Layout::Blocks(entries) => {
                    let own = entries
                        .into_iter()
                        .filter(|entry| entry.stream == stream.id.0);
                    blocks.extend(own.map(|entry| Block {
                        source: source.clone(),
                        entry,
                    }));
                }
                Layout::Invalid(_) => {}
            }
        }
    }
    let ranges: Vec<_> = blocks
        .iter()
        .map(|block| (block.entry.offsets.clone(), 0))
        .collect();
    Ok(offsets::cover(&ranges, stream.start_offset)
        .into_iter()
        .map(|at| blocks[at].clone())
        .collect())
}

/// Reads the index of an object, or else of its newest noncurrent version.
async fn open(
    store: &Store,
    id: u64,
    size: Option<u64>,
) -> Result<Option<(Source, Layout)>, StorageError> {
    let fits = |found: u64| size.is_none_or(|size| size == found);
    if let Some(stored) = store.head(id).await?.filter(|stored| fits(stored.size)) {
        let source = Source::from(&stored);
        match layout(store, &source).await? {
            // The cleaner may have deleted it just now.
            Layout::Invalid(_) => {}
            layout => return Ok(Some((source, layout))),
        }
    }
    let versions = match store.leftovers_of(LeftoverKind::Version, id).await {
        Ok(page) => page.entries,
        Err(StorageError::Unversioned { .. }) => return Ok(None),
        Err(_) if store.may_have_versions().await != Some(true) => return Ok(None),
        Err(error) => return Err(error),
    };
    let usable = versions
        .into_iter()
        .filter(|version| !version.delete_marker && fits(version.size));
    let Some(version) = usable.max_by_key(|version| version.created) else {
        return Ok(None);
    };
    let source = Source {
        key: object_key(id),
        version: Some(version.id),
        size: version.size,
    };
    Ok(Some((source.clone(), layout(store, &source).await?)))
}

/// Divides blocks among objects that each have consecutive offsets.
pub(super) fn group(blocks: &[Block]) -> Vec<&[Block]> {
    let mut size = 0;
    let together = |one: &Block, next: &Block| {
        size += one.size();
        let together =
            size + next.size() <= OBJECT_BYTES && one.entry.offsets.end == next.entry.offsets.start;
        size = if together { size } else { 0 };
        together
    };
    blocks.chunk_by(together).collect()
}

/// Builds an object with these blocks, as records of `stream`. Reads search by stream id.
pub(super) async fn copy(
    store: &Store,
    blocks: &[Block],
    stream: StreamId,
) -> Result<Bytes, Error> {
    let adjacent = |one: &Block, next: &Block| {
        one.source == next.source && one.entry.bytes.end == next.entry.bytes.start
    };
    let runs: Vec<&[Block]> = blocks.chunk_by(adjacent).collect();
    let reads = stream::iter(0..runs.len()).map(|at| {
        let (first, last) = (&runs[at][0], &runs[at][runs[at].len() - 1]);
        read(
            store,
            &first.source,
            first.entry.bytes.start..last.entry.bytes.end,
        )
    });
    let mut reads = reads.buffered(CONCURRENCY);
    let (mut object, mut index) = (Vec::new(), Vec::new());
    for run in &runs {
        let key = &run[0].source.key;
        let gone = || {
            Error::Precondition(format!(
                "{key} was deleted while it was being copied; try again"
            ))
        };
        let mut position = object.len();
        object.extend(reads.next().await.transpose()?.flatten().ok_or_else(gone)?);
        for Block { entry, .. } in *run {
            let bytes = position..position + (entry.bytes.end - entry.bytes.start) as usize;
            position = bytes.end;
            relabel(&mut object[bytes.clone()], entry, stream).ok_or_else(|| {
                Error::Unsafe(format!(
                    "{key} is damaged at offset {} of stream {}",
                    entry.offsets.start, entry.stream
                ))
            })?;
            let bytes: Range<u64> = bytes.start as u64..bytes.end as u64;
            index.push(IndexEntry {
                stream: stream.0,
                bytes,
                ..entry.clone()
            });
        }
    }
    Ok(finish_object(object, &index))
}

/// Changes the stream id of each record batch. `None` if the bytes are not what `entry` says.
/// A compaction joins several blocks under one entry.
fn relabel(mut blocks: &mut [u8], entry: &IndexEntry, stream: StreamId) -> Option<()> {
    let mut count = 0;
    while !blocks.is_empty() {
        let (header, after) = blocks.split_first_chunk_mut::<BLOCK_HEADER_BYTES>()?;
        (header[0] == BLOCK_MAGIC).then_some(())?;
        let (mut batches, after) =
            after.split_at_mut_checked(u32::from_be_bytes(*header.last_chunk()?) as usize)?;
        blocks = after;
        while !batches.is_empty() {
            let (header, after) = batches.split_first_chunk_mut::<BATCH_HEADER_BYTES>()?;
            (header[0] == BATCH_MAGIC && header[1..9] == entry.stream.to_be_bytes())
                .then_some(())?;
            header[1..9].copy_from_slice(&stream.0.to_be_bytes());
            batches = after.get_mut(u32::from_be_bytes(*header.last_chunk()?) as usize..)?;
            count += 1;
        }
    }
    (count == entry.batches).then_some(())
}

//! Rewrites a deleted stream's blocks for another stream.

use std::ops::Range;

use aedile_state::StreamId;
use aedile_storage::Store;
use aedile_storage::internal::{IndexEntry, Source, finish_object, read};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};

use crate::Error;
use crate::recovery::CONCURRENCY;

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

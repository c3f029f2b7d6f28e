//! Reads stored record batches, and writes them into new data objects.

use std::ops::Range;

use aedile_state::StreamId;
use aedile_storage::internal::{IndexEntry, Source, finish_filler, finish_object, read};
use aedile_storage::{StorageError, Store};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};

use super::CONCURRENCY;
use crate::Error;

/// The size at which a copy continues in another object.
const OBJECT_BYTES: u64 = 32 << 20;
/// The size at which batches continue in another block, as in PicoMQ.
const BLOCK_BYTES: u64 = 1 << 20;
/// Blocks that are at most this far apart in one source are read together.
const READ_GAP_BYTES: u64 = 64 << 10;
const BLOCK_MAGIC: u8 = 0x5A;
const BLOCK_FLAGS: u8 = 2;
const BLOCK_HEADER_BYTES: usize = 10;
const BATCH_MAGIC: u8 = 0x22;
const BATCH_HEADER_BYTES: usize = 33;

/// Consecutive batches of one stream in a data object, or one batch in a write-ahead log.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub(super) source: Source,
    pub(super) entry: IndexEntry,
}

/// A record batch.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) stream: u64,
    pub(super) epoch: i64,
    pub(super) offsets: Range<u64>,
    pub(super) payload: Bytes,
}

impl Block {
    pub(super) fn size(&self) -> u64 {
        self.entry.bytes.end - self.entry.bytes.start
    }

    /// `None` if the block is gone or damaged.
    pub(super) async fn last_batch(&self, store: &Store) -> Result<Option<Batch>, StorageError> {
        let bytes = read(store, &self.source, self.entry.bytes.clone()).await?;
        Ok(bytes.and_then(|bytes| self.batches(bytes)?.pop()))
    }

    /// Parses the block's bytes. `None` if they are not what its entry says.
    fn batches(&self, mut bytes: Bytes) -> Option<Vec<Batch>> {
        let mut take = |length: usize| (length <= bytes.len()).then(|| bytes.split_to(length));
        let mut batches = Vec::new();
        let mut next = self.entry.offsets.start;
        while let Some(magic) = take(1) {
            // A compaction joins several blocks under one entry, and a write-ahead log has none.
            if magic[0] == BLOCK_MAGIC {
                take(BLOCK_HEADER_BYTES - 1)?;
                continue;
            }
            let header = take(BATCH_HEADER_BYTES - 1)?;
            let start = number(&header, 16..24)?;
            let batch = Batch {
                stream: number(&header, 0..8)?,
                epoch: number(&header, 8..16)?.cast_signed(),
                offsets: start..start.checked_add(number(&header, 24..28)?)?,
                payload: take(number(&header, 28..32)? as usize)?,
            };
            if magic[0] != BATCH_MAGIC || batch.stream != self.entry.stream || start != next {
                return None;
            }
            next = batch.offsets.end;
            batches.push(batch);
        }
        (batches.len() == self.entry.batches as usize && next == self.entry.offsets.end)
            .then_some(batches)
    }
}

/// The big-endian number in these bytes.
pub(super) fn number(bytes: &[u8], at: Range<usize>) -> Option<u64> {
    let digits = bytes.get(at)?.iter();
    Some(digits.fold(0, |all, byte| all << 8 | u64::from(*byte)))
}

/// Builds a data object from consecutive batches of one stream.
#[derive(Debug, Default)]
pub(super) struct ObjectWriter {
    bytes: Vec<u8>,
    index: Vec<IndexEntry>,
}

impl ObjectWriter {
    pub(super) fn push(&mut self, batch: &Batch) {
        let has_room = |block: &mut IndexEntry| {
            block.bytes.end - block.bytes.start < BLOCK_BYTES
                && i32::try_from(batch.offsets.end - block.offsets.start).is_ok()
        };
        let mut block = self.index.pop_if(has_room).unwrap_or_else(|| {
            let position = self.bytes.len() as u64;
            self.bytes
                .extend([BLOCK_MAGIC, BLOCK_FLAGS, 0, 0, 0, 0, 0, 0, 0, 0]);
            IndexEntry {
                stream: batch.stream,
                offsets: batch.offsets.clone(),
                batches: 0,
                bytes: position..position,
            }
        });
        self.bytes.push(BATCH_MAGIC);
        self.bytes.extend(batch.stream.to_be_bytes());
        self.bytes.extend(batch.epoch.to_be_bytes());
        self.bytes.extend(batch.offsets.start.to_be_bytes());
        self.bytes
            .extend(((batch.offsets.end - batch.offsets.start) as u32).to_be_bytes());
        self.bytes
            .extend((batch.payload.len() as u32).to_be_bytes());
        self.bytes.extend_from_slice(&batch.payload);

        block.offsets.end = batch.offsets.end;
        block.batches += 1;
        block.bytes.end = self.bytes.len() as u64;
        let (header, body) =
            self.bytes[block.bytes.start as usize..].split_at_mut(BLOCK_HEADER_BYTES);
        header[2..6].copy_from_slice(&block.batches.to_be_bytes());
        header[6..].copy_from_slice(&(body.len() as u32).to_be_bytes());
        self.index.push(block);
    }

    /// The object, marked as standing in for lost records.
    pub(super) fn finish_filler(self) -> Bytes {
        finish_filler(self.bytes, &self.index)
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

/// Builds an object with these blocks, as records of `stream`. `store_of` says where a block is.
pub(super) async fn copy<'a>(
    store_of: &(dyn Fn(&Source) -> &'a Store + Sync),
    blocks: &[Block],
    stream: StreamId,
) -> Result<Bytes, Error> {
    let is_near = |one: &Block, next: &Block| {
        let gap = next.entry.bytes.start.checked_sub(one.entry.bytes.end);
        one.source == next.source && gap.is_some_and(|gap| gap <= READ_GAP_BYTES)
    };
    let runs: Vec<&[Block]> = blocks.chunk_by(is_near).collect();
    let reads = stream::iter(0..runs.len()).map(|at| {
        let (first, last) = (&runs[at][0], &runs[at][runs[at].len() - 1]);
        read(
            store_of(&first.source),
            &first.source,
            first.entry.bytes.start..last.entry.bytes.end,
        )
    });
    let mut reads = reads.buffered(CONCURRENCY);
    let mut object = ObjectWriter::default();
    for run in &runs {
        let key = &run[0].source.key;
        let Some(bytes) = reads.next().await.transpose()?.flatten() else {
            return Err(Error::Precondition(format!(
                "{key} was deleted while it was being copied; try again"
            )));
        };
        for block in *run {
            let start = (block.entry.bytes.start - run[0].entry.bytes.start) as usize;
            let Some(batches) = block.batches(bytes.slice(start..start + block.size() as usize))
            else {
                return Err(Error::Unsafe(format!(
                    "{key} is damaged at offset {} of stream {}",
                    block.entry.offsets.start, block.entry.stream
                )));
            };
            for batch in batches {
                object.push(&Batch {
                    stream: stream.0,
                    ..batch
                });
            }
        }
    }
    Ok(finish_object(object.bytes, &object.index))
}

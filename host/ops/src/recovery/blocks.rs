//! Reads stored record batches, and writes them into new data objects.

use aedile_state::StreamId;
use aedile_storage::source::{Source, read};
use aedile_storage::{Batch, IndexEntry, ObjectWriter, StorageError, Store};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};

use super::CONCURRENCY;
use crate::Error;

/// The size at which a copy continues in another object.
const OBJECT_BYTES: u64 = 32 << 20;
/// Blocks that are at most this far apart in one source are read together.
const READ_GAP_BYTES: u64 = 64 << 10;

/// Consecutive batches of one stream in a data object, or one batch in a write-ahead log.
#[derive(Clone, Debug)]
pub(super) struct Block {
    pub(super) source: Source,
    pub(super) entry: IndexEntry,
}

impl Block {
    pub(super) fn size(&self) -> u64 {
        self.entry.bytes.end - self.entry.bytes.start
    }

    /// `None` if the block is gone or damaged.
    pub(super) async fn last_batch(&self, store: &Store) -> Result<Option<Batch>, StorageError> {
        let bytes = read(store, &self.source, self.entry.bytes.clone()).await?;
        Ok(bytes.and_then(|bytes| self.entry.parse(bytes)?.pop()))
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
        let first = &runs[at][0];
        let last = &runs[at][runs[at].len() - 1];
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
            let Some(batches) = block
                .entry
                .parse(bytes.slice(start..start + block.size() as usize))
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
    Ok(object.finish())
}

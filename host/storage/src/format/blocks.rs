//! Reads and writes the blocks of record batches in a data object.

use std::ops::Range;

use bytes::Bytes;

use super::index::{IndexEntry, finish_filler, finish_object};
use super::number;

/// The size at which batches continue in another block, as in PicoMQ.
const BLOCK_BYTES: u64 = 1 << 20;
const BLOCK_MAGIC: u8 = 0x5A;
const BLOCK_FLAGS: u8 = 2;
const BLOCK_HEADER_BYTES: usize = 10;
const BATCH_MAGIC: u8 = 0x22;
const BATCH_HEADER_BYTES: usize = 33;

/// A record batch.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The stream.
    pub stream: u64,
    /// The stream's epoch when the batch was appended.
    pub epoch: i64,
    /// The offsets of its records.
    pub offsets: Range<u64>,
    /// The encoded records.
    pub payload: Bytes,
}

impl IndexEntry {
    /// Parses the block's bytes. `None` if they are not what its entry says.
    pub fn parse(&self, mut bytes: Bytes) -> Option<Vec<Batch>> {
        let mut take = |length: usize| (length <= bytes.len()).then(|| bytes.split_to(length));
        let mut batches = Vec::new();
        let mut next = self.offsets.start;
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
            if magic[0] != BATCH_MAGIC || batch.stream != self.stream || start != next {
                return None;
            }
            next = batch.offsets.end;
            batches.push(batch);
        }
        (batches.len() == self.batches as usize && next == self.offsets.end).then_some(batches)
    }
}

/// Builds a data object from consecutive batches of one stream.
#[derive(Debug, Default)]
pub struct ObjectWriter {
    bytes: Vec<u8>,
    index: Vec<IndexEntry>,
}

impl ObjectWriter {
    /// Adds the next batch.
    pub fn push(&mut self, batch: &Batch) {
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

    /// The object.
    pub fn finish(self) -> Bytes {
        finish_object(self.bytes, &self.index)
    }

    /// The object, marked as standing in for lost records.
    pub fn finish_filler(self) -> Bytes {
        finish_filler(self.bytes, &self.index)
    }
}

//! Reads and writes the entries of an object's index, and its footer.

use std::ops::Range;

use bytes::Bytes;

use super::composite::{self, FOOTER};
use super::contents::ENTRY;
use super::number;

/// Marks an object whose records only stand in for lost ones. PicoMQ ignores the footer's padding.
const FILLER_MARK: &[u8; 8] = b"AEDILE01";
/// Where the padding begins in the footer.
const PADDING_AT: usize = 12;

/// A block of one stream's records, as an object's index describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    /// The stream.
    pub stream: u64,
    /// The offsets of its records.
    pub offsets: Range<u64>,
    /// The number of record batches.
    pub batches: u32,
    /// Where the block is in the object.
    pub bytes: Range<u64>,
}

/// Parses an entry whose block must end within `limit` bytes.
pub(crate) fn index_entry(entry: &[u8], limit: u64) -> Option<IndexEntry> {
    let stream = number(entry, 0..8)?;
    let start = number(entry, 8..16)?;
    let position = number(entry, 24..32)?;
    // PicoMQ's ids and offsets are signed.
    i64::try_from(stream.max(start)).ok()?;
    let end = position
        .checked_add(number(entry, 32..36)?)
        .filter(|end| *end <= limit)?;
    Some(IndexEntry {
        stream,
        offsets: start..start + number(entry, 16..20)?,
        batches: number(entry, 20..24)? as u32,
        bytes: position..end,
    })
}

/// Appends the index and the footer to a data object's blocks.
pub(super) fn finish_object(mut blocks: Vec<u8>, index: &[IndexEntry]) -> Bytes {
    let position = blocks.len() as u64;
    for entry in index {
        let length = |range: &Range<u64>| (range.end - range.start) as u32;
        blocks.extend(entry.stream.to_be_bytes());
        blocks.extend(entry.offsets.start.to_be_bytes());
        blocks.extend(length(&entry.offsets).to_be_bytes());
        blocks.extend(entry.batches.to_be_bytes());
        blocks.extend(entry.bytes.start.to_be_bytes());
        blocks.extend(length(&entry.bytes).to_be_bytes());
    }
    blocks.extend(position.to_be_bytes());
    blocks.extend(((index.len() as u64 * ENTRY) as u32).to_be_bytes());
    blocks.extend([0; 28]);
    blocks.extend(composite::DATA_MAGIC.to_be_bytes());
    blocks.into()
}

/// [`finish_object`] for records that stand in for lost ones.
pub(super) fn finish_filler(blocks: Vec<u8>, index: &[IndexEntry]) -> Bytes {
    let mut object = Vec::from(finish_object(blocks, index));
    let padding = object.len() - FOOTER as usize + PADDING_AT;
    object[padding..][..FILLER_MARK.len()].copy_from_slice(FILLER_MARK);
    object.into()
}

/// Whether a footer was written by [`finish_filler`].
pub(crate) fn is_filler(footer: &[u8]) -> bool {
    footer[PADDING_AT..].starts_with(FILLER_MARK)
}

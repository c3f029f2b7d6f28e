//! Reads the objects of a node's write-ahead log.

use super::index::IndexEntry;
use super::number;

const HEADER_MAGIC: u32 = 0xEDCB_A987;
/// An older header, which lacks the trim offset.
const OLD_HEADER_MAGIC: u32 = 0x1234_5678;
/// The length of an object's header.
pub const HEADER_BYTES: u64 = 48;
const RECORD_MAGIC: u32 = 0x8765_4321;
const RECORD_HEADER_BYTES: usize = 24;

/// Calls `visit` with the log position, the stream epoch and the location of each batch whose
/// position is wanted. Returns `None` at the first damage.
pub fn read_batches(
    object: &[u8],
    is_wanted: impl Fn(i64) -> bool,
    mut visit: impl FnMut(i64, i64, IndexEntry),
) -> Option<()> {
    let (_, mut rest) = split_header(object)?;
    while !rest.is_empty() {
        let (header, after) = rest.split_at_checked(RECORD_HEADER_BYTES)?;
        let (batch, after) = after.split_at_checked(number(header, 4..8)? as usize)?;
        rest = after;
        if number(header, 20..24)? != checksum(&header[..20]) {
            return None;
        }
        let position = number(header, 8..16)?
            .cast_signed()
            .saturating_sub(RECORD_HEADER_BYTES as i64);
        let is_padding = number(header, 0..4)? != u64::from(RECORD_MAGIC);
        if is_padding || !is_wanted(position) {
            continue;
        }
        if number(header, 16..20)? != checksum(batch) {
            return None;
        }
        let stream = number(batch, 1..9)?;
        // A negative stream id marks a trim, and a negative count a link record.
        if stream.cast_signed() < 0 {
            continue;
        }
        let start = number(batch, 17..25)?;
        let count = (number(batch, 25..29)? as i32).unsigned_abs();
        let end = (object.len() - rest.len()) as u64;
        let entry = IndexEntry {
            stream,
            offsets: start..start.checked_add(count.into())?,
            batches: 1,
            bytes: end - batch.len() as u64..end,
        };
        visit(position, number(batch, 9..17)?.cast_signed(), entry);
    }
    Some(())
}

/// The position up to which the log was trimmed, and the records.
pub fn split_header(object: &[u8]) -> Option<(i64, &[u8])> {
    match u32::from_be_bytes(*object.first_chunk()?) {
        HEADER_MAGIC => Some((number(object, 40..48)?.cast_signed(), &object[48..])),
        OLD_HEADER_MAGIC => Some((-1, object.get(40..)?)),
        _ => None,
    }
}

fn checksum(bytes: &[u8]) -> u64 {
    (crc32fast::hash(bytes) & 0x7FFF_FFFF).into()
}

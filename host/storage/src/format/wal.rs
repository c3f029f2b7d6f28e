//! Reads the objects of a node's write-ahead log.

use std::ops::Range;

use super::index::IndexEntry;
use super::number;

const HEADER_MAGIC: u32 = 0xEDCB_A987;
/// An older header, which lacks the trim offset.
const OLD_HEADER_MAGIC: u32 = 0x1234_5678;
/// The length of an object's header.
pub const HEADER_BYTES: u64 = 48;
const RECORD_MAGIC: u32 = 0x8765_4321;
const RECORD_HEADER_BYTES: usize = 24;

/// Calls `visit` with the log position, the stream epoch and the location of each intact batch whose
/// position is wanted. `start` is the position in the object's key. Returns whether no damage was found.
#[must_use]
pub fn read_batches(
    object: &[u8],
    start: u64,
    is_wanted: impl Fn(i64) -> bool,
    mut visit: impl FnMut(i64, i64, IndexEntry),
) -> bool {
    let records = split_header(object).map(|(_, records)| records);
    let mut is_intact = records.is_some();
    let first = records.map_or(HEADER_BYTES as usize, |rest| object.len() - rest.len());
    let mut at = first;
    while at < object.len() {
        // After damage, only its position tells a header from a copy of one in a user's record.
        let expected = start.wrapping_add((at - first) as u64).cast_signed();
        let header =
            RecordHeader::at(object, at).filter(|header| is_intact || header.position == expected);
        let Some(header) = header else {
            is_intact = false;
            at += 1;
            continue;
        };
        at = header.body.end;
        if header.is_padding || !is_wanted(header.position) {
            continue;
        }
        match header.batch(object) {
            // A negative stream id marks a trim.
            Some((_, entry)) if entry.stream.cast_signed() < 0 => {}
            Some((epoch, entry)) => visit(header.position, epoch, entry),
            None => is_intact = false,
        }
    }
    // Only the declared length shows that an object was cut between two batches.
    is_intact && number(object, 12..20).is_some_and(|length| length <= (at - first) as u64)
}

/// What precedes each batch.
struct RecordHeader {
    position: i64,
    is_padding: bool,
    /// The batch's place in the object.
    body: Range<usize>,
    body_checksum: u64,
}

impl RecordHeader {
    /// The header at this byte, if it is intact and its batch ends within the object.
    fn at(object: &[u8], at: usize) -> Option<Self> {
        let body_start = at + RECORD_HEADER_BYTES;
        let header = object.get(at..body_start)?;
        let body = body_start..body_start.checked_add(number(header, 4..8)? as usize)?;
        if body.end > object.len() || number(header, 20..24)? != checksum(&header[..20]) {
            return None;
        }
        let body_position = number(header, 8..16)?.cast_signed();
        Some(Self {
            position: body_position.saturating_sub(RECORD_HEADER_BYTES as i64),
            is_padding: number(header, 0..4)? != u64::from(RECORD_MAGIC),
            body,
            body_checksum: number(header, 16..20)?,
        })
    }

    /// The stream epoch and the location of its batch, if that is intact.
    fn batch(&self, object: &[u8]) -> Option<(i64, IndexEntry)> {
        let batch = &object[self.body.clone()];
        if checksum(batch) != self.body_checksum {
            return None;
        }
        let start = number(batch, 17..25)?;
        // A negative count marks a link record.
        let count = (number(batch, 25..29)? as i32).unsigned_abs();
        let entry = IndexEntry {
            stream: number(batch, 1..9)?,
            offsets: start..start.checked_add(count.into())?,
            batches: 1,
            bytes: self.body.start as u64..self.body.end as u64,
        };
        Some((number(batch, 9..17)?.cast_signed(), entry))
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1 << 26;
    const FIRST: usize = HEADER_BYTES as usize;

    /// An object with one batch for each of the streams 0, 1 and 2.
    fn object(payload: &[u8]) -> Vec<u8> {
        let mut bytes = HEADER_MAGIC.to_be_bytes().to_vec();
        bytes.resize(FIRST, 0);
        for stream in 0..3 {
            let mut batch = vec![0x22];
            batch.extend([stream, 1, 0].map(u64::to_be_bytes).concat());
            batch.extend([1, payload.len() as u32].map(u32::to_be_bytes).concat());
            batch.extend(payload);
            let at = bytes.len();
            bytes.extend(RECORD_MAGIC.to_be_bytes());
            bytes.extend((batch.len() as u32).to_be_bytes());
            bytes.extend((START + (at - FIRST + RECORD_HEADER_BYTES) as u64).to_be_bytes());
            bytes.extend((checksum(&batch) as u32).to_be_bytes());
            bytes.extend((checksum(&bytes[at..]) as u32).to_be_bytes());
            bytes.extend(batch);
        }
        let length = (bytes.len() - FIRST) as u64;
        bytes[12..20].copy_from_slice(&length.to_be_bytes());
        bytes
    }

    fn streams(object: &[u8]) -> (Vec<u64>, bool) {
        let mut found = Vec::new();
        let is_intact = read_batches(
            object,
            START,
            |_| true,
            |_, _, batch| found.push(batch.stream),
        );
        (found, is_intact)
    }

    #[test]
    fn damage_loses_only_its_own_batch() {
        // The payloads hold valid records, which must not be taken for the log's own.
        let intact = object(&object(b"record"));
        assert_eq!(streams(&intact), (vec![0, 1, 2], true));
        let length = (intact.len() - FIRST) / 3;
        for at in FIRST..intact.len() {
            let mut damaged = intact.clone();
            damaged[at] ^= 0x40;
            let mut others = vec![0, 1, 2];
            others.remove((at - FIRST) / length);
            assert_eq!(streams(&damaged), (others, false), "byte {at}");
        }
    }

    #[test]
    fn damaged_object_header_loses_nothing() {
        let mut damaged = object(b"record");
        damaged[..FIRST].fill(0);
        assert_eq!(streams(&damaged), (vec![0, 1, 2], false));
    }

    #[test]
    fn truncated_object_keeps_its_whole_batches() {
        let intact = object(b"record");
        let length = (intact.len() - FIRST) / 3;
        for end in 0..intact.len() {
            let whole = Vec::from_iter(0..(end.saturating_sub(FIRST) / length) as u64);
            assert_eq!(streams(&intact[..end]), (whole, false), "{end} bytes");
        }
    }
}

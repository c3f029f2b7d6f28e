//! Writes and reads PicoMQ's data objects. It follows the format's description, and shares no code
//! with the product's parser. All numbers are big-endian.

use std::ops::Range;

use aedile_state::{State, StreamId};

const DATA_MAGIC: u64 = 0x88E2_41B7_85F4_CFF7;
const COMPOSITE_MAGIC: u64 = 0x88E2_41B7_85F4_CFF8;
const FOOTER_BYTES: usize = 48;
const ENTRY_BYTES: usize = 36;

/// A record batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Its offsets.
    pub offsets: Range<u64>,
    /// Its bytes.
    pub payload: Vec<u8>,
}

/// The payload that [`object`] gives the batch of a stream at an offset.
pub fn payload(stream: u64, offset: u64) -> Vec<u8> {
    [stream.to_be_bytes(), offset.to_be_bytes()].concat()
}

/// A data object with one batch for each range of a stream, or a composite if it has `links`.
pub fn object(ranges: &[(u64, Range<u64>)], links: &[u64]) -> Vec<u8> {
    let (mut bytes, mut index) = (Vec::new(), Vec::new());
    if !links.is_empty() {
        bytes.push(0x52);
        bytes.extend((links.len() as u32).to_be_bytes());
        for link in links {
            bytes.extend(link.to_be_bytes());
            bytes.extend([0; 6]);
        }
    }
    let mut ranges = ranges.to_vec();
    ranges.sort_by_key(|(stream, offsets)| (*stream, offsets.start));
    for (stream, Range { start, end }) in ranges {
        let (count, payload) = (((end - start) as u32).to_be_bytes(), payload(stream, start));
        let (stream, start, one) = (
            stream.to_be_bytes(),
            start.to_be_bytes(),
            1_u32.to_be_bytes(),
        );
        let length = |bytes: &[u8]| (bytes.len() as u32).to_be_bytes();
        let batch = [
            &[0x22][..],
            &stream,
            &[0; 8],
            &start,
            &count,
            &length(&payload),
            &payload,
        ]
        .concat();
        let block = [&[0x5A, 0][..], &one, &length(&batch), &batch].concat();
        let position = (bytes.len() as u64).to_be_bytes();
        index.extend(
            [
                &stream[..],
                &start,
                &count,
                &one,
                &position,
                &length(&block),
            ]
            .concat(),
        );
        if links.is_empty() {
            bytes.extend(block);
        }
    }
    let magic = if links.is_empty() {
        DATA_MAGIC
    } else {
        COMPOSITE_MAGIC
    };
    let (position, length) = (
        (bytes.len() as u64).to_be_bytes(),
        (index.len() as u32).to_be_bytes(),
    );
    [
        &bytes[..],
        &index,
        &position,
        &length,
        &[0; 28],
        &magic.to_be_bytes(),
    ]
    .concat()
}

fn number(bytes: &[u8], at: usize, length: usize) -> u64 {
    let digits = bytes[at..at + length].iter();
    digits.fold(0, |all, byte| all * 256 + u64::from(*byte))
}

/// The batches of a stream in one object, found through its index.
fn batches(id: u64, stream: u64, get: &dyn Fn(u64) -> Option<Vec<u8>>) -> Vec<Batch> {
    let bytes = get(id).unwrap_or_else(|| panic!("object {id} is not in the store"));
    let footer = &bytes[bytes.len() - FOOTER_BYTES..];
    if number(footer, 40, 8) == COMPOSITE_MAGIC {
        let parts = (0..number(&bytes, 1, 4) as usize).map(|n| number(&bytes, 5 + 14 * n, 8));
        return parts.flat_map(|part| batches(part, stream, get)).collect();
    }
    assert_eq!(number(footer, 40, 8), DATA_MAGIC, "object {id}");
    let index = &bytes[number(footer, 0, 8) as usize..][..number(footer, 8, 4) as usize];
    let mut found = Vec::new();
    for entry in index
        .chunks(ENTRY_BYTES)
        .filter(|entry| number(entry, 0, 8) == stream)
    {
        let block = &bytes[number(entry, 24, 8) as usize..][..number(entry, 32, 4) as usize];
        let (mut rest, mut next) = (block, number(entry, 8, 8));
        while !rest.is_empty() {
            // A compaction joins several blocks under one entry.
            if rest[0] == 0x5A {
                rest = &rest[10..];
            }
            let header = (rest[0], number(rest, 1, 8), number(rest, 17, 8));
            assert_eq!(header, (0x22, stream, next), "object {id}");
            let offsets = next..next + number(rest, 25, 4);
            let (payload, after) = rest[33..].split_at(number(rest, 29, 4) as usize);
            (rest, next) = (after, offsets.end);
            found.push(Batch {
                offsets,
                payload: payload.to_vec(),
            });
        }
        assert_eq!(
            next,
            number(entry, 8, 8) + number(entry, 16, 4),
            "object {id}"
        );
    }
    found
}

/// Reads a stream from `from` to its end through the catalog. Panics where PicoMQ could not read
/// on: at a gap, at objects that overlap, and at a missing or malformed object.
pub fn read(
    state: &State,
    stream: StreamId,
    from: u64,
    get: &dyn Fn(u64) -> Option<Vec<u8>>,
) -> Vec<Batch> {
    let row = state
        .stream(stream)
        .unwrap_or_else(|| panic!("stream {stream} does not exist"));
    assert!(row.start_offset <= from, "{from} is trimmed: {row:?}");
    let mut pieces = Vec::new();
    for object in state.objects_after(None) {
        let ranges = object
            .ranges
            .iter()
            .filter(|range| range.stream == stream && range.end_offset > from);
        pieces.extend(ranges.map(|range| (range.start_offset, range.end_offset, object.id.0)));
    }
    pieces.sort_unstable();
    let (mut all, mut next) = (Vec::new(), from);
    for (n, &(start, end, id)) in pieces.iter().enumerate() {
        assert!(
            start == next || n == 0 && start < next,
            "stream {stream} at {next}: {pieces:?}"
        );
        for batch in batches(id, stream.0, get) {
            if next < end && batch.offsets.contains(&next) {
                next = batch.offsets.end.min(end);
                all.push(batch);
            }
        }
        assert_eq!(next, end, "object {id} lacks records of stream {stream}");
    }
    assert_eq!(
        next,
        row.end_offset.max(from),
        "stream {stream}: {pieces:?}"
    );
    all
}

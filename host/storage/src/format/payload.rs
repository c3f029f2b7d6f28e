//! The encodings of a batch's records: their timestamps, and records that stand in for lost ones.

use super::number;

const HEADER_NAME: &[u8] = b"aedile-lost";
const HEADER_VALUE: &[u8] = b"1";
const CRC32C: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI);

/// The attribute of a Kafka batch whose timestamps are the server's.
const LOG_APPEND_TIME: i16 = 8;
const KAFKA_MAGIC: u8 = 2;

/// Whether a payload begins with a Kafka batch whose first record has this offset.
pub fn is_kafka_batch(payload: &[u8], offset: u64) -> bool {
    payload.get(16) == Some(&KAFKA_MAGIC) && number(payload, 0..8) == Some(offset)
}

/// Whether the server has set a Kafka batch's timestamps. Otherwise its producer has.
pub fn has_server_time(payload: &[u8]) -> bool {
    number(payload, 21..23).is_some_and(|attributes| attributes as i16 & LOG_APPEND_TIME != 0)
}

/// The time of the last record in a Kafka batch.
pub fn kafka_timestamp(payload: &[u8]) -> Option<i64> {
    if payload.get(16) != Some(&KAFKA_MAGIC) {
        return None;
    }
    number(payload, 35..43).map(u64::cast_signed)
}

/// The time of the last of `count` envelopes.
pub fn envelope_timestamp(payload: &[u8], count: u64) -> Option<i64> {
    if payload.first() != Some(&1) {
        return None;
    }
    let skip = |at: usize, _| Some(at + 4 + number(payload, at..at + 4)? as usize);
    let last = match count {
        1 => 0,
        _ => (1..count).try_fold(5, skip)? + 4,
    };
    number(payload, last + 1..last + 9).map(u64::cast_signed)
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// An envelope that stands in for a lost record.
pub fn envelope(timestamp: i64) -> Vec<u8> {
    let mut record = vec![1];
    record.extend(timestamp.to_be_bytes());
    record.extend(1_u32.to_be_bytes());
    record.extend(sized(HEADER_NAME));
    record.extend(sized(HEADER_VALUE));
    record
}

/// A payload with `count` copies of a record.
pub fn framed(record: &[u8], count: u64) -> Vec<u8> {
    if count == 1 {
        return record.to_vec();
    }
    let mut payload = vec![1];
    payload.extend((count as u32).to_be_bytes());
    payload.extend(sized(record).repeat(count as usize));
    payload
}

/// A batch whose only record is at its last offset. PicoMQ rejects an empty batch, and its HTTP
/// readers stall after an earlier record.
pub fn kafka_batch(start: u64, count: u64, timestamp: i64) -> Vec<u8> {
    let last = (count - 1) as i32;
    // No attributes, and then: the same time, the offset, no key, an empty value and one header.
    let mut record = vec![0];
    record.extend([0, last, -1, 0, 1].into_iter().flat_map(varint));
    for text in [HEADER_NAME, HEADER_VALUE] {
        record.extend(varint(text.len() as i32));
        record.extend(text);
    }
    let mut checked = LOG_APPEND_TIME.to_be_bytes().to_vec();
    checked.extend(last.to_be_bytes());
    checked.extend(timestamp.to_be_bytes().repeat(2));
    // No producer id, producer epoch or sequence.
    checked.extend([0xFF; 8 + 2 + 4]);
    checked.extend(1_i32.to_be_bytes());
    checked.extend(varint(record.len() as i32));
    checked.extend(record);

    // No leader epoch.
    let mut body = vec![0xFF, 0xFF, 0xFF, 0xFF, KAFKA_MAGIC];
    body.extend(CRC32C.checksum(&checked).to_be_bytes());
    body.extend(checked);
    [&start.to_be_bytes()[..], &sized(&body)].concat()
}

fn varint(value: i32) -> Vec<u8> {
    let mut rest = (value << 1 ^ value >> 31).cast_unsigned();
    let mut bytes = Vec::new();
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

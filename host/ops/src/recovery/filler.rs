//! Records that stand in for lost ones. PicoMQ cannot read across a gap, or append after one.

use std::ops::Range;

use aedile_state::internal::names;
use aedile_state::{Dialect, Stream};
use bytes::Bytes;

use super::blocks::{Batch, ObjectWriter, number};

const HEADER_NAME: &[u8] = b"aedile-lost";
const HEADER_VALUE: &[u8] = b"1";
/// The longest gap that is filled with one record for each offset. PicoMQ makes a larger filler
/// part of a composite, and the versions that need such fillers cannot read those.
const LONGEST_FRAMED: u64 = 100_000;
const CRC32C: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI);

/// The encoding of a stream's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The Pico protocol before PicoMQ 0.1.1: a timestamp, headers and a body for each offset.
    Envelope,
    /// The other protocol of those versions: the client's bytes for each offset.
    Raw,
    /// Kafka's record batches, version 2, which can skip offsets.
    Kafka,
    /// One of PicoMQ's own logs, in which an unknown record would disable a consumer group.
    Internal,
}

impl Format {
    /// The format of a stream, given its name record if that is stored under its name.
    pub(super) fn of(dialect: Dialect, record: Option<&[u8]>) -> Self {
        match record {
            Some(record) if names::has_envelopes(record) => Self::Envelope,
            _ if !dialect.is_prerelease() => Self::Kafka,
            Some(_) => Self::Raw,
            None => Self::Envelope,
        }
    }

    /// The longest gap that can be filled.
    pub(super) fn longest(self) -> u64 {
        match self {
            Self::Envelope | Self::Raw => LONGEST_FRAMED,
            Self::Kafka => 1 << 40,
            Self::Internal => 0,
        }
    }

    /// The time of a batch's last record, if the format has one.
    pub(super) fn timestamp(self, batch: &Batch) -> Option<i64> {
        let payload = &batch.payload[..];
        let at = match self {
            Self::Raw | Self::Internal => return None,
            Self::Kafka if payload.get(16) == Some(&2) => 35,
            Self::Envelope if payload.first() == Some(&1) => match batch.offsets.end
                - batch.offsets.start
            {
                1 => 1,
                count => {
                    let skip = |at: usize, _| Some(at + 4 + number(payload, at..at + 4)? as usize);
                    (1..count).try_fold(5, skip)? + 4 + 1
                }
            },
            Self::Kafka | Self::Envelope => return None,
        };
        number(payload, at..at + 8).map(u64::cast_signed)
    }

    /// An object that covers these offsets of a stream.
    pub(super) fn object(self, stream: &Stream, offsets: Range<u64>, timestamp: i64) -> Bytes {
        let per_batch: u64 = if self == Self::Kafka { 1 << 30 } else { 10_000 };
        let mut object = ObjectWriter::default();
        for start in offsets.clone().step_by(per_batch as usize) {
            let count = per_batch.min(offsets.end - start);
            let payload = match self {
                Self::Kafka | Self::Internal => kafka_batch(start, count, timestamp),
                Self::Envelope => framed(&envelope(timestamp), count),
                // Valid in a stream of JSON too.
                Self::Raw => framed(br#"{"aedile-lost":1}"#, count),
            };
            object.push(&Batch {
                stream: stream.id.0,
                epoch: stream.epoch.max(0),
                offsets: start..start + count,
                payload: payload.into(),
            });
        }
        object.finish_filler()
    }
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn envelope(timestamp: i64) -> Vec<u8> {
    let mut record = vec![1];
    record.extend(timestamp.to_be_bytes());
    record.extend(1_u32.to_be_bytes());
    record.extend(sized(HEADER_NAME));
    record.extend(sized(HEADER_VALUE));
    record
}

fn framed(record: &[u8], count: u64) -> Vec<u8> {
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
fn kafka_batch(start: u64, count: u64, timestamp: i64) -> Vec<u8> {
    const LOG_APPEND_TIME: i16 = 8;
    const MAGIC: u8 = 2;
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
    let mut body = vec![0xFF, 0xFF, 0xFF, 0xFF, MAGIC];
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_is_read_back_in_every_format() {
        for count in [1, 2, 300] {
            for (format, payload) in [
                (Format::Envelope, framed(&envelope(77), count)),
                (Format::Kafka, kafka_batch(5, count, 77)),
            ] {
                let mut batch = Batch {
                    stream: 0,
                    epoch: 0,
                    offsets: 5..5 + count,
                    payload: payload.into(),
                };
                assert_eq!(format.timestamp(&batch), Some(77));
                batch.payload.truncate(8);
                assert_eq!(format.timestamp(&batch), None);
            }
        }
    }

    /// kafka-python accepts the checksum of these bytes, and decodes one record at offset 304.
    #[test]
    fn kafka_filler_has_one_record_at_its_last_offset() {
        let bytes = kafka_batch(5, 300, 77);
        let hex = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
        assert_eq!(
            hex,
            "000000000000000500000047ffffffff0219c617e500080000012b000000000000004d00000000000000\
             4dffffffffffffffffffffffffffff000000012a0000d60401000216616564696c652d6c6f73740231"
        );
    }
}

//! Records that stand in for lost ones. PicoMQ cannot read across a gap, or append after one.

use std::ops::Range;

use aedile_state::{Dialect, Stream, names};
use aedile_storage::payload::{self, envelope, framed, kafka_batch};
use aedile_storage::{Batch, ObjectWriter};
use bytes::Bytes;

/// The longest gap that is filled with one record for each offset. PicoMQ makes a larger filler
/// part of a composite, and the versions that need such fillers cannot read those.
const LONGEST_FRAMED: u64 = 100_000;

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
        match self {
            Self::Raw | Self::Internal => None,
            Self::Kafka => payload::kafka_timestamp(&batch.payload),
            Self::Envelope => {
                payload::envelope_timestamp(&batch.payload, batch.offsets.end - batch.offsets.start)
            }
        }
    }

    /// The same, unless the batch's producer has chosen it.
    pub(super) fn server_time(self, batch: &Batch) -> Option<i64> {
        let is_producers = self == Self::Kafka && !payload::has_server_time(&batch.payload);
        self.timestamp(batch).filter(|_| !is_producers)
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

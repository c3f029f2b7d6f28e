//! The producers and the Kafka topic in a stream's name record, as PicoMQ has it up to 0.1.1.

use std::ops::Range;

use super::records::{EXPIRY_BYTES, after_content_type, canonical, text, text_at};
use crate::Dialect;

/// A producer's epoch and sequence number.
const PRODUCER_BYTES: usize = 16;
const TOPIC_BYTES: usize = 249;

/// A name record whose layout is known.
#[derive(Debug)]
pub struct NameRecord<'a> {
    bytes: &'a [u8],
    /// Where the last `Stream-Seq` is.
    sequence: Range<usize>,
    /// Where the list of idempotent HTTP producers is.
    producer_list: Range<usize>,
    /// Their ids.
    pub producers: Vec<&'a str>,
}

fn count_at(record: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*record.get(at..)?.first_chunk()?))
}

impl<'a> NameRecord<'a> {
    /// `None` if the record is in another layout.
    pub fn parse(dialect: Dialect, bytes: &'a [u8]) -> Option<Self> {
        // The seal and the deadline follow the expiry.
        let sequence_start = after_content_type(bytes)? + EXPIRY_BYTES + 1 + 8;
        let (_, sequence_end) = text_at(bytes, sequence_start)?;
        let list_start = match bytes.get(sequence_end)? {
            0 => sequence_end + 1,
            // The producer that sealed the stream.
            _ => text_at(bytes, sequence_end + 1)?.1 + PRODUCER_BYTES,
        };
        // Releases add the time of each producer's last append.
        let time_bytes = if dialect.is_prerelease() { 0 } else { 8 };
        let mut at = list_start + 4;
        let mut producers = Vec::new();
        for _ in 0..count_at(bytes, list_start)? {
            let (id, end) = text_at(bytes, at)?;
            producers.push(id);
            at = end + PRODUCER_BYTES + time_bytes;
        }
        (at <= bytes.len()).then_some(Self {
            bytes,
            sequence: sequence_start..sequence_end,
            producer_list: list_start..at,
            producers,
        })
    }

    /// This record with the sequence numbers of another version of it.
    pub fn with_producers_of(&self, other: &NameRecord<'_>) -> Vec<u8> {
        [
            &self.bytes[..self.sequence.start],
            &other.bytes[other.sequence.clone()],
            &self.bytes[self.sequence.end..self.producer_list.start],
            &other.bytes[other.producer_list.clone()],
            &self.bytes[self.producer_list.end..],
        ]
        .concat()
    }

    /// The Kafka topic, which may be empty, and where it begins. Only 0.1.1 has this last field.
    fn topic_field(&self) -> Option<(&'a str, usize)> {
        // The external id precedes the Kafka producers.
        let list = self.producer_list.end + 16;
        let mut at = list + 4;
        for _ in 0..count_at(self.bytes, list)? {
            // An id, an epoch and a time, and then 16 bytes for each recent batch.
            let batches = *self.bytes.get(at + 18)?;
            at += 19 + 16 * usize::from(batches);
        }
        // An offset, a schema's name and a flag.
        let start = text_at(self.bytes, at + 8)?.1 + 1;
        let (topic, end) = text_at(self.bytes, start)?;
        (end == self.bytes.len()).then_some((topic, start))
    }

    /// The stream's Kafka topic, or an empty text. `None` if this version of PicoMQ stores none.
    pub fn topic(&self) -> Option<&'a str> {
        self.topic_field().map(|(topic, _)| topic)
    }

    /// This record with another Kafka topic.
    pub fn with_topic(&self, topic: &str) -> Vec<u8> {
        match self.topic_field() {
            Some((_, start)) => [&self.bytes[..start], &text(topic)].concat(),
            None => self.bytes.to_vec(),
        }
    }

    /// The Kafka topic that PicoMQ gives a new stream of this name, if Kafka allows that.
    pub fn default_topic(name: &str) -> Option<String> {
        let topic = canonical(name);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        (topic.len() <= TOPIC_BYTES && topic.bytes().all(is_allowed)).then_some(topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record of 0.1.1 with one Kafka producer.
    fn record(sequence: &str, producers: &[(&str, u8)], is_sealed: bool, topic: &str) -> Vec<u8> {
        let mut bytes = [vec![1; 9], text("text/plain"), vec![0; 27], text(sequence)].concat();
        bytes.push(is_sealed.into());
        if is_sealed {
            bytes.extend([text("sealer"), vec![7; 16]].concat());
        }
        bytes.extend((producers.len() as u32).to_be_bytes());
        for &(id, state) in producers {
            bytes.extend([text(id), vec![state; 24]].concat());
        }
        let kafka = [&[0, 0, 0, 1][..], &[9; 18], &[2], &[9; 32], &[9; 8]].concat();
        [
            bytes,
            vec![5; 16],
            kafka,
            text("schema"),
            vec![1],
            text(topic),
        ]
        .concat()
    }

    fn parse(bytes: &[u8]) -> NameRecord<'_> {
        NameRecord::parse(Dialect::Kafka, bytes).unwrap()
    }

    #[test]
    fn producers_are_replaced_without_the_seal_or_the_topic() {
        let old = record("1", &[("p", 1)], false, "old");
        let new = record("22", &[("p", 2), ("q", 3)], true, "new");
        assert_eq!(parse(&new).producers, ["p", "q"]);
        assert_eq!(
            parse(&old).with_producers_of(&parse(&new)),
            record("22", &[("p", 2), ("q", 3)], false, "old")
        );
    }

    #[test]
    fn topic_is_set_only_where_the_record_has_that_field() {
        let bytes = record("", &[("p", 1)], true, "");
        assert_eq!(parse(&bytes).topic(), Some(""));
        assert_eq!(
            parse(&bytes).with_topic("a.b"),
            record("", &[("p", 1)], true, "a.b")
        );
        for length in 0..bytes.len() {
            let shorter = NameRecord::parse(Dialect::Kafka, &bytes[..length]);
            assert_eq!(shorter.and_then(|record| record.topic()), None);
        }
        assert_eq!(NameRecord::default_topic("/a/b").as_deref(), Some("a.b"));
        assert_eq!(NameRecord::default_topic("/a+b"), None);
    }
}

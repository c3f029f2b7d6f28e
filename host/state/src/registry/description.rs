//! Reads the settings in a name or topic record.

use super::records::{
    CONTENT_TYPE, EXPIRY_BYTES, NEWEST_TOPIC_VERSION, PARTITION_PREFIX, PICO_TYPE, STREAM_VERSION,
    optional_at, partition_count, stream_of, text_at, topic_key, topic_of, unknown,
};
use crate::{State, StreamId};

/// The streams and settings of a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// One stream for each partition, in order.
    pub partitions: Vec<StreamId>,
    /// The content type, as clients see it.
    pub content_type: String,
    /// How long it may be idle.
    pub ttl_ms: Option<u64>,
    /// When it is deleted, in Unix milliseconds.
    pub expires_at: Option<i64>,
    /// The age at which records are trimmed.
    pub retention_ms: Option<u64>,
    /// The size to which a partition is trimmed.
    pub retention_bytes: Option<u64>,
    /// Whether it refuses appends.
    pub sealed: bool,
}

impl Description {
    /// Looks up a name, which starts with a slash. Fails if its record cannot be read.
    pub fn of(state: &State, name: &str) -> Result<Option<Self>, String> {
        let (record, read) = if let Some(record) = state.kv_get(&topic_key(name)) {
            (record, Self::of_topic(state, record))
        } else if let Some(record) = state.kv_get(name) {
            (record, Self::of_stream(record))
        } else {
            return Ok(None);
        };
        let description = read.ok_or_else(|| unknown(record))?;
        Ok((!description.partitions.is_empty()).then_some(description))
    }

    fn of_stream(record: &[u8]) -> Option<Self> {
        if record.first() != Some(&STREAM_VERSION) {
            return None;
        }
        let (mut description, at) = Self::common(record, 9)?;
        description.partitions.push(stream_of(record)?);
        description.sealed = *record.get(at)? != 0;
        if let Some(rest) = description.content_type.strip_prefix(PICO_TYPE) {
            let inner = rest
                .split_once("ct=")
                .map_or(CONTENT_TYPE, |(_, inner)| inner);
            description.content_type = inner.to_owned();
        }
        Some(description)
    }

    fn of_topic(state: &State, record: &[u8]) -> Option<Self> {
        let version @ 1..=NEWEST_TOPIC_VERSION = *record.first()? else {
            return None;
        };
        let (mut description, deadline_at) = Self::common(record, text_at(record, 17)?.1 + 4)?;
        description.sealed = *record.get(deadline_at + 8)? != 0;
        // The position after a flag and, if that is set, a text and `more` bytes.
        let skip = |at: usize, more: usize| match record.get(at)? {
            0 => Some(at + 1),
            _ => Some(text_at(record, at + 1)?.1 + more),
        };
        // The producer that sealed it, and in older versions a schema with its validation flag.
        let mut at = skip(deadline_at + 9, 16)?;
        if version < 3 {
            at = skip(at, 0)? + 1;
        }
        if version >= 2 {
            description.retention_ms = optional_at(record, at)?.map(i64::cast_unsigned);
            description.retention_bytes = optional_at(record, at + 9)?.map(i64::cast_unsigned);
        }
        let (topic, _) = topic_of(record)?;
        let stream =
            |index| stream_of(state.kv_get(&format!("{PARTITION_PREFIX}{topic:032x}/{index}"))?);
        // Partitions are missing only while the topic is deleted.
        let streams: Option<_> = (0..partition_count(record)?).map(stream).collect();
        description.partitions = streams.unwrap_or_default();
        Some(description)
    }

    /// The content type at `at` and the expiry fields, and the position after them.
    fn common(record: &[u8], at: usize) -> Option<(Self, usize)> {
        let (content_type, at) = text_at(record, at)?;
        let ttl_seconds = optional_at(record, at)?.map(i64::cast_unsigned);
        let description = Self {
            content_type: content_type.to_owned(),
            ttl_ms: ttl_seconds.map(|seconds| seconds.saturating_mul(1000)),
            expires_at: optional_at(record, at + 9)?,
            ..Self::default()
        };
        Some((description, at + EXPIRY_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;

    fn some(value: u64) -> Vec<u8> {
        [&[1][..], &value.to_be_bytes()].concat()
    }

    fn describe(key: &str, value: &[u8]) -> Result<Option<Description>, String> {
        let mut state = State::new();
        let partition = |index| format!("{PARTITION_PREFIX}{:032}/{index}", 0);
        for (key, value) in [
            (key.to_owned(), value.to_vec()),
            (partition(0), some(8)),
            (partition(1), some(7)),
        ] {
            state.apply(&Command::PutKv { key, value }).unwrap();
        }
        Description::of(&state, "/a")
    }

    #[test]
    fn every_topic_version_is_read() {
        let retention = [some(5), some(6)].concat();
        let schema = b"\x01\0\0\0\x01s\x01".to_vec();
        for (version, tail) in [
            (1, schema.clone()),
            (2, [schema, retention.clone()].concat()),
            (3, retention),
        ] {
            let head = b"\0\0\0\x02/a\0\0\0\x02\0\0\0\x03a/b";
            let sealed_by = b"\x01\x01\0\0\0\x01p";
            let record = [
                &[version][..],
                &[0; 16],
                head,
                &some(60),
                &[0; 17],
                sealed_by,
                &[9; 16],
                &tail,
            ]
            .concat();
            let expected = Description {
                partitions: vec![StreamId(8), StreamId(7)],
                content_type: "a/b".to_owned(),
                ttl_ms: Some(60_000),
                expires_at: None,
                retention_ms: (version > 1).then_some(5),
                retention_bytes: (version > 1).then_some(6),
                sealed: true,
            };
            assert_eq!(describe("topic/a", &record), Ok(Some(expected)));
            for length in 0..record.len() - 1 {
                assert!(describe("topic/a", &record[..length]).is_err(), "{length}");
            }
        }
    }

    #[test]
    fn a_stream_has_the_content_type_that_clients_see() {
        let record = [
            &some(3)[..],
            b"\0\0\0\x1capplication/x-picomq; ct=a/b",
            &[0; 9],
            &some(77),
            &[0],
        ]
        .concat();
        let expected = Description {
            partitions: vec![StreamId(3)],
            content_type: "a/b".to_owned(),
            expires_at: Some(77),
            ..Description::default()
        };
        assert_eq!(describe("/a", &record), Ok(Some(expected)));
        assert_eq!(describe("/b", &record), Ok(None));
    }
}

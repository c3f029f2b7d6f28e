//! Reads and writes the records with which PicoMQ names its streams. All numbers are big-endian.
//!
//! Up to `kafka`, the key is the name. Later, a topic record leads to one record per partition.
//! Both kinds have the same expiry fields after their content type.

use crate::{Dialect, State, StreamId};

/// Keys with their values.
pub type Records = Vec<(String, Vec<u8>)>;

pub(super) const STREAM_VERSION: u8 = 1;
pub(super) const NEWEST_TOPIC_VERSION: u8 = 3;
pub(super) const CONTENT_TYPE: &str = "application/octet-stream";
/// Before topics, the Pico protocol appends only to streams of this type.
pub(super) const PICO_TYPE: &str = "application/x-picomq";
/// The optional TTL and expiry: a flag and eight bytes each.
pub(super) const EXPIRY_BYTES: usize = 18;

/// The start of a partition record's key.
pub const PARTITION_PREFIX: &str = "log/partition/";
/// The start of the name that a restore gives to a stream whose own is unknown.
pub const RECOVERED_PREFIX: &str = "/recovered/";

pub(super) fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u32).to_be_bytes(), text.as_bytes()].concat()
}

/// The text at `at`, and the position after it.
pub(super) fn text_at(record: &[u8], at: usize) -> Option<(&str, usize)> {
    let (length, rest) = record.get(at..)?.split_first_chunk()?;
    let text = rest.get(..u32::from_be_bytes(*length) as usize)?;
    Some((str::from_utf8(text).ok()?, at + 4 + text.len()))
}

/// The optional number at `at`: a flag and eight bytes.
pub(super) fn optional_at(record: &[u8], at: usize) -> Option<Option<i64>> {
    let (flag, value) = record.get(at..)?.split_first()?;
    Some((*flag == 1).then_some(i64::from_be_bytes(*value.first_chunk()?)))
}

/// The stream in a name or partition record of any version.
pub fn stream_of(record: &[u8]) -> Option<StreamId> {
    Some(StreamId(u64::from_be_bytes(
        *record.get(1..)?.first_chunk()?,
    )))
}

/// The id and the name in a topic record of any version.
pub fn topic_of(record: &[u8]) -> Option<(u128, &str)> {
    Some((
        u128::from_be_bytes(*record.get(1..)?.first_chunk()?),
        text_at(record, 17)?.0,
    ))
}

/// The number of partitions in a topic record of any version.
pub fn partition_count(record: &[u8]) -> Option<u32> {
    let (_, at) = text_at(record, 17)?;
    Some(u32::from_be_bytes(*record.get(at..)?.first_chunk()?))
}

/// The topic and the partition in a partition's key.
pub fn partition_of(key: &str) -> Option<(u128, u32)> {
    let (topic, index) = key.strip_prefix(PARTITION_PREFIX)?.split_once('/')?;
    Some((u128::from_str_radix(topic, 16).ok()?, index.parse().ok()?))
}

/// A topic's name as keys spell it.
pub fn canonical(name: &str) -> String {
    name.strip_prefix('/').unwrap_or(name).replace('/', ".")
}

pub(super) fn topic_key(name: &str) -> String {
    format!("topic/{}", canonical(name))
}

/// Whether a name record's stream has the Pico protocol's own record format, as before PicoMQ 0.1.1.
pub fn has_envelopes(record: &[u8]) -> bool {
    text_at(record, 9).is_some_and(|(content_type, _)| content_type.starts_with(PICO_TYPE))
}

/// The records that lead from a name to its streams; the one that makes it visible is last.
pub fn records_of(state: &State, name: &str) -> Records {
    let mut keys = Vec::new();
    let mut add_stream = |key: &str, record: &[u8]| {
        keys.extend(stream_of(record).map(index_key));
        keys.push(key.to_owned());
    };
    if let Some((id, _)) = state.kv_get(&topic_key(name)).and_then(topic_of) {
        for (key, record) in state.kv_scan(&format!("{PARTITION_PREFIX}{id:032x}/"), None) {
            add_stream(key, record);
        }
        keys.extend([format!("topic-id/{id:032x}"), topic_key(name)]);
    } else if let Some(record) = state.kv_get(name) {
        add_stream(name, record);
        let aliases = state
            .kv_scan("idx/extid/", None)
            .chain(state.kv_scan("idx/topic/", None));
        let aliases = aliases.filter(|(_, target)| *target == name.as_bytes());
        keys.splice(..0, aliases.map(|(key, _)| key.to_owned()));
    }
    let with_value = |key: String| Some((key.clone(), state.kv_get(&key)?.to_vec()));
    keys.into_iter().filter_map(with_value).collect()
}

/// The [records of a name](records_of), changed to another name and optionally another content type.
pub fn renamed(
    mut records: Records,
    name: &str,
    content_type: Option<&str>,
) -> Result<Records, String> {
    let (key, record) = records.pop().unwrap_or_default();
    let replace = |record: &[u8], at: usize, new: Option<&str>| {
        let (old, end) = text_at(record, at).ok_or_else(|| unknown(record))?;
        Ok::<_, String>([&record[..at], &text(new.unwrap_or(old)), &record[end..]].concat())
    };
    match (key.starts_with('/'), record.first(), topic_of(&record)) {
        (true, Some(&STREAM_VERSION), _) => {
            let content_type = content_type.map(|declared| {
                if has_envelopes(&record) {
                    format!("{PICO_TYPE}; ct={declared}")
                } else {
                    declared.to_owned()
                }
            });
            records
                .iter_mut()
                .for_each(|(_, target)| *target = name.into());
            records.push((
                name.to_owned(),
                replace(&record, 9, content_type.as_deref())?,
            ));
            Ok(records)
        }
        (false, Some(1..=NEWEST_TOPIC_VERSION), Some((id, _))) => {
            let record = replace(&record, 17, Some(name))?;
            // The number of partitions precedes the content type.
            let record = replace(&record, 17 + 4 + name.len() + 4, content_type)?;
            Ok(topic_records(id, name, record))
        }
        _ => Err(unknown(&record)),
    }
}

/// The key that leads from a stream to its name or partition.
pub fn index_key(stream: StreamId) -> String {
    format!("idx/sid/{stream}")
}

/// The records that lead to a topic; the one that makes it visible is last.
pub fn topic_records(id: u128, name: &str, record: Vec<u8>) -> Records {
    let name = canonical(name);
    vec![
        (format!("topic-id/{id:032x}"), name.clone().into_bytes()),
        (format!("topic/{name}"), record),
    ]
}

pub(super) fn unknown(record: &[u8]) -> String {
    let version = record.first().copied().unwrap_or_default();
    format!(
        "its name record has version {version} or a layout that this version of Aedile does not know"
    )
}

/// A name or partition record that leads to another stream.
pub fn with_stream(record: &[u8], stream: StreamId) -> Result<Vec<u8>, String> {
    match record {
        [STREAM_VERSION, _, _, _, _, _, _, _, _, rest @ ..] => {
            Ok([&[STREAM_VERSION][..], &stream.0.to_be_bytes(), rest].concat())
        }
        _ => Err(unknown(record)),
    }
}

/// Where the content type ends in a name record, if its version is known.
pub(super) fn after_content_type(record: &[u8]) -> Option<usize> {
    let (_, end) = text_at(record, 9)?;
    (record[0] == STREAM_VERSION).then_some(end)
}

/// Where the name ends in a topic record, if its version is known.
fn after_topic_name(record: &[u8]) -> Option<usize> {
    let (_, end) = text_at(record, 17)?;
    (1..=NEWEST_TOPIC_VERSION)
        .contains(&record[0])
        .then_some(end)
}

/// An unsealed name record whose deadline is after `now`. Also says whether an expiry was removed.
pub fn revived_name(record: &[u8], now: i64) -> Result<(Vec<u8>, bool), String> {
    let known = after_content_type(record);
    // The flag for sealed streams precedes the deadline here, and follows it in a topic.
    let revived = known.and_then(|at| {
        revive(
            record.to_vec(),
            at,
            (at + EXPIRY_BYTES + 1, at + EXPIRY_BYTES),
            now,
        )
    });
    revived.ok_or_else(|| unknown(record))
}

/// The same for a topic record, which also gets this name.
pub fn revived_topic(record: &[u8], name: &str, now: i64) -> Result<(Vec<u8>, bool), String> {
    let revived = || {
        let rest = after_topic_name(record)?;
        let renamed = [&record[..17], &text(name), &record[rest..]].concat();
        // The number of partitions precedes the content type.
        let (_, at) = text_at(&renamed, 17 + 4 + name.len() + 4)?;
        revive(renamed, at, (at + EXPIRY_BYTES, at + EXPIRY_BYTES + 8), now)
    };
    revived().ok_or_else(|| unknown(record))
}

/// Restarts a TTL, removes a fixed expiry that has passed, and lifts the seal that `streams.delete-at`
/// sets before it deletes.
fn revive(
    mut record: Vec<u8>,
    at: usize,
    (deadline_at, sealed_at): (usize, usize),
    now: i64,
) -> Option<(Vec<u8>, bool)> {
    let ttl = optional_at(&record, at)?;
    let expiry = optional_at(&record, at + 9)?;
    let expired = expiry.is_some_and(|expiry| expiry <= now);
    let restarted = ttl.map(|seconds| now.saturating_add(seconds.saturating_mul(1000)));
    let deadline = expiry.filter(|&at| at > now).or(restarted).unwrap_or(0);
    record
        .get_mut(deadline_at..deadline_at + 8)?
        .copy_from_slice(&deadline.to_be_bytes());
    *record.get_mut(sealed_at)? = 0;
    if expired {
        record[at + 9..at + EXPIRY_BYTES].fill(0);
    }
    Some((record, expired))
}

/// The name and topic records whose TTL must start again at `now`. Their deadlines date from the
/// backup, and PicoMQ deletes a stream as soon as it finds that one has passed.
pub fn restarted_ttls(state: &State, now: i64) -> Records {
    let restart = |(key, record): (&str, &[u8])| {
        let (at, deadline_at) = if key.starts_with('/') {
            let at = after_content_type(record)?;
            (at, at + EXPIRY_BYTES + 1)
        } else {
            let (_, at) = text_at(record, after_topic_name(record)? + 4)?;
            (at, at + EXPIRY_BYTES)
        };
        let (None, Some(ttl)) = (optional_at(record, at + 9)?, optional_at(record, at)?) else {
            return None;
        };
        let mut record = record.to_vec();
        let deadline: &mut [u8; 8] = record.get_mut(deadline_at..)?.first_chunk_mut()?;
        let restarted = now.saturating_add(ttl.saturating_mul(1000));
        *deadline = restarted.max(i64::from_be_bytes(*deadline)).to_be_bytes();
        Some((key.to_owned(), record))
    };
    let records = state
        .kv_scan("/", None)
        .chain(state.kv_scan("topic/", None));
    records.filter_map(restart).collect()
}

/// The records that give a stream a new name, in the layout that the cluster uses.
/// `has_kafka_batches` is what its stored records show, if anything.
pub fn new_name(
    state: &State,
    name: &str,
    stream: StreamId,
    topic: u128,
    has_kafka_batches: Option<bool>,
) -> Result<Records, String> {
    let dialect = state.dialect();
    let head = [&[STREAM_VERSION][..], &stream.0.to_be_bytes()].concat();
    let existing = state
        .kv_scan("topic/", None)
        .find_map(|(_, record)| record.first().copied());
    let has_plain_names = state.kv_scan("/", None).next().is_some();
    let released = match dialect {
        _ if has_plain_names || !dialect.has_senders() => None,
        Dialect::Proposer => Some(1),
        _ => Some(NEWEST_TOPIC_VERSION),
    };
    let Some(version) = existing.or(released) else {
        let mut types = state
            .kv_scan("/", None)
            .filter_map(|(_, record)| text_at(record, 9));
        let has_envelopes = match has_kafka_batches {
            Some(true) => false,
            _ if has_plain_names => types.any(|(known, _)| known.starts_with(PICO_TYPE)),
            Some(false) => true,
            None => dialect.is_prerelease(),
        };
        let content_type = if has_envelopes {
            format!("{PICO_TYPE}; ct={CONTENT_TYPE}")
        } else {
            CONTENT_TYPE.to_owned()
        };
        // Not sealed, and without a deadline, a last sequence or producers.
        let mut record = [
            head,
            text(&content_type),
            vec![0; EXPIRY_BYTES + 1 + 8 + 4 + 1 + 4],
        ]
        .concat();
        if dialect.is_prerelease() {
            return Ok(vec![(name.to_owned(), record)]);
        }
        // No external id, Kafka producers, schema or Kafka topic. Earlier releases ignore the rest.
        record.extend([0; 16 + 4 + 8 + 4 + 1 + 4]);
        return Ok(vec![
            (index_key(stream), name.into()),
            (name.to_owned(), record),
        ]);
    };
    let (schema, retention) = match version {
        1 => (2, 0),
        2 => (2, 18),
        3 => (0, 18),
        _ => return Err(unknown(&[version])),
    };
    // No expiry or deadline, not sealed, and no schema or retention.
    let defaults = vec![0; EXPIRY_BYTES + 8 + 2 + schema + retention];
    let record = [
        &[version][..],
        &topic.to_be_bytes(),
        &text(name),
        &1_u32.to_be_bytes(),
        &text(CONTENT_TYPE),
        &defaults,
    ]
    .concat();
    let partition = format!("{PARTITION_PREFIX}{topic:032x}/0");
    let mut records = vec![
        (index_key(stream), partition.clone().into_bytes()),
        (partition, head),
    ];
    records.extend(topic_records(topic, name, record));
    Ok(records)
}

#[cfg(test)]
mod tests {
    use crate::{Command, Registry};

    use super::*;

    fn record(dialect: Dialect) -> Vec<u8> {
        let records = new_name(&State::in_dialect(dialect), "/a/b", StreamId(7), 9, None).unwrap();
        records.last().unwrap().1.clone()
    }

    #[test]
    fn new_name_is_found_in_every_dialect() {
        for &dialect in Dialect::ALL {
            let mut state = State::in_dialect(dialect);
            for (key, value) in new_name(&state, "/recovered/7", StreamId(7), 9, None).unwrap() {
                state.apply(&Command::PutKv { key, value }).unwrap();
            }
            let registry = Registry::of(&state);
            assert_eq!(
                (registry.name(StreamId(7)), registry.problem()),
                (Some("/recovered/7"), None)
            );
            assert_eq!(registry.has_topics(), dialect.has_senders());
        }
    }

    #[test]
    fn new_name_has_every_field_of_picomq_0_1_1() {
        let record = record(Dialect::Kafka);
        assert_eq!(record[text_at(&record, 9).unwrap().1..], [0; 73]);
    }

    #[test]
    fn ttl_restarts_and_a_seal_and_a_past_expiry_are_removed() {
        let optional = |value: i64| [&[u8::from(value > 0)][..], &value.to_be_bytes()].concat();
        let name = record(Dialect::Kafka);
        let topic = record(Dialect::Retention);
        let name_at = text_at(&name, 9).unwrap().1;
        let topic_at = 33 + CONTENT_TYPE.len();
        for (record, at, sealed_flag) in [(name, name_at, 1), (topic, topic_at, 0)] {
            let with = |ttl, expiry, deadline: i64| {
                let fields = [
                    optional(ttl),
                    optional(expiry),
                    vec![0; sealed_flag],
                    deadline.to_be_bytes().into(),
                ]
                .concat();
                [&record[..at], &fields, &record[at + fields.len()..]].concat()
            };
            let revived = |record: Vec<u8>| match sealed_flag {
                1 => revived_name(&record, 1000),
                _ => revived_topic(&record, "/a/b", 1000),
            };
            let restored = |value: Vec<u8>| {
                let mut state = State::new();
                let key = ["topic/a.b", "/a/b"][sealed_flag].to_owned();
                state.apply(&Command::PutKv { key, value }).unwrap();
                restarted_ttls(&state, 1000).pop().map(|(_, record)| record)
            };
            assert_eq!(restored(with(60, 0, 5)), Some(with(60, 0, 61_000)));
            assert_eq!(restored(with(60, 0, 99_000)), Some(with(60, 0, 99_000)));
            assert_eq!(restored(with(0, 900, 900)), None);
            let mut sealed = with(0, 0, 0);
            sealed[at + EXPIRY_BYTES + 8 * (1 - sealed_flag)] = 1;
            assert_eq!(revived(sealed), Ok((with(0, 0, 0), false)));
            assert_eq!(revived(with(60, 0, 5)), Ok((with(60, 0, 61_000), false)));
            assert_eq!(revived(with(0, 900, 900)), Ok((with(0, 0, 0), true)));
            assert_eq!(
                revived(with(0, 2000, 2000)),
                Ok((with(0, 2000, 2000), false))
            );
        }
    }

    #[test]
    fn unknown_and_truncated_records_are_refused() {
        let mut name = record(Dialect::Kafka);
        let mut topic = record(Dialect::Retention);
        for length in 0..40 {
            assert!(
                revived_name(&name[..length], 0).is_err()
                    && revived_topic(&topic[..length], "/x", 0).is_err()
            );
        }
        (name[0], topic[0]) = (2, 4);
        assert!(with_stream(&name, StreamId(1)).is_err() && revived_name(&name, 0).is_err());
        assert!(
            revived_topic(&topic, "/x", 0)
                .unwrap_err()
                .contains("version 4")
        );
    }
}

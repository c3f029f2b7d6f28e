//! Reads the records of a plugin test from JSON Lines.

use std::collections::BTreeMap;

use aedile_engine::wit::{RecordHeader, StreamRecord};
use aedile_state::internal::Description;
use aedile_state::{Registry, StreamId};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::TestEnvironment;
use crate::backend::{SimulatedStream, World};

/// A test's state, with the streams and records of a file added.
#[derive(Clone, Debug)]
pub struct TestRecords(pub(super) World);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    stream: String,
    #[serde(default)]
    partition: usize,
    /// Applies if the line creates its stream.
    content_type: Option<String>,
    #[serde(alias = "seq")]
    offset: Option<u64>,
    timestamp: Option<i64>,
    key: Option<Box<RawValue>>,
    #[serde(alias = "key_base64")]
    key_b64: Option<String>,
    headers: Option<Box<RawValue>>,
    #[serde(default, deserialize_with = "even_if_null")]
    body: Option<Box<RawValue>>,
    #[serde(alias = "body_base64")]
    body_b64: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedHeader {
    name: String,
    value: Option<Box<RawValue>>,
    #[serde(alias = "value_base64")]
    value_b64: Option<String>,
}

fn even_if_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

impl TestRecords {
    /// Parses one record per line. Streams that the state lacks are created.
    ///
    /// # Errors
    /// Names the first invalid line.
    pub fn parse(environment: &TestEnvironment, file: &[u8]) -> Result<Self, String> {
        let world = World {
            view: environment.view.clone().into(),
            ..World::default()
        };
        add_lines(world, file, environment.now.0).map(Self)
    }
}

fn add_lines(mut world: World, file: &[u8], now: i64) -> Result<World, String> {
    let registry = Registry::of(&world.view.state);
    let mut streams: BTreeMap<StreamId, Vec<StreamRecord>> = BTreeMap::new();
    let mut add = |text: &[u8]| {
        let text = str::from_utf8(text).map_err(|_| "it is not UTF-8; save the file as UTF-8")?;
        let text = text.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(());
        }
        let line = Line::parse(text)?;
        let id = line.stream(&mut world, &registry.canonical(&line.stream))?;
        let records = streams.entry(id).or_default();
        let start = world.view.state.stream(id).map_or(0, |it| it.start_offset);
        let next = records.last().map_or(start, |last| last.offset + 1);
        records.push(line.record(next, now)?);
        Ok::<_, String>(())
    };
    for (index, text) in file.split(|byte| *byte == b'\n').enumerate() {
        add(text).map_err(|reason| format!("line {}: {reason}", index + 1))?;
    }
    for (id, records) in streams {
        let mut stream = SimulatedStream::default();
        stream.push(records);
        world.streams.insert(id, stream);
    }
    Ok(world)
}

impl Line {
    fn parse(text: &str) -> Result<Self, String> {
        if !text.trim_start().starts_with('{') {
            return Err(
                r#"expected one object such as {"stream": "/orders", "body": "text"}"#.to_owned(),
            );
        }
        serde_json::from_str(text)
            .map_err(|error| error.to_string().replace(" at line 1 column", " at column"))
    }

    fn stream(&self, world: &mut World, name: &str) -> Result<StreamId, String> {
        if name == "/" {
            return Err("`stream` is empty".to_owned());
        }
        let partitions = match Description::of(&world.view.state, name)? {
            Some(found) => found.partitions,
            None => {
                let content_type = self
                    .content_type
                    .as_deref()
                    .unwrap_or("application/octet-stream");
                vec![world.create_stream(name, content_type)?]
            }
        };
        let found = partitions.get(self.partition).copied();
        found.ok_or_else(|| format!("{name:?} has no partition {} in the state", self.partition))
    }

    fn record(self, next: u64, now: i64) -> Result<StreamRecord, String> {
        let offset = self.offset.unwrap_or(next);
        if offset < next || i64::try_from(offset).is_err() {
            return Err(format!("`offset` must be from {next} to {}", i64::MAX));
        }
        if self.body.is_none() && self.body_b64.is_none() {
            return Err("missing field `body`".to_owned());
        }
        Ok(StreamRecord {
            offset,
            timestamp: self.timestamp.unwrap_or(now),
            key: bytes("key", self.key, self.key_b64)?,
            headers: headers(self.headers.as_deref().map_or("{}", RawValue::get))?,
            body: bytes("body", self.body, self.body_b64)?,
        })
    }
}

fn headers(json: &str) -> Result<Vec<RecordHeader>, String> {
    let listed: Vec<ListedHeader> = match serde_json::from_str::<BTreeMap<_, _>>(json) {
        Ok(by_name) => by_name
            .into_iter()
            .map(|(name, value)| ListedHeader {
                name,
                value,
                value_b64: None,
            })
            .collect(),
        Err(_) => serde_json::from_str(json).map_err(
            |_| "`headers` must be an object, or a list of objects with `name` and `value`",
        )?,
    };
    let decode = |header: ListedHeader| {
        Ok(RecordHeader {
            name: header.name,
            value: bytes("value", header.value, header.value_b64)?,
        })
    };
    listed.into_iter().map(decode).collect()
}

/// A string gives its contents, null nothing, and any other value its JSON text as it was written.
fn bytes(
    field: &str,
    json: Option<Box<RawValue>>,
    base64: Option<String>,
) -> Result<Option<Vec<u8>>, String> {
    match (json.as_deref().map_or("null", RawValue::get), base64) {
        ("null", None) => Ok(None),
        ("null", Some(text)) => STANDARD
            .decode(text)
            .map(Some)
            .map_err(|_| format!("`{field}_b64` is not Base64")),
        (_, Some(_)) => Err(format!("give `{field}` or `{field}_b64`, not both")),
        (json, None) if json.starts_with('"') => match serde_json::from_str::<String>(json) {
            Ok(text) => Ok(Some(text.into_bytes())),
            Err(_) => Err(format!("`{field}` has an invalid escape")),
        },
        (json, None) => Ok(Some(json.into())),
    }
}

#[cfg(test)]
mod tests {
    use aedile_log::View;
    use aedile_state::{Dialect, State};

    use super::*;

    #[test]
    fn records_are_added_to_named_streams_in_every_dialect() {
        let file = [
            "\u{feff}",
            r#"{"stream":"/a","body":"é\n","key":7,"headers":{"h":"v"},"content_type":"a/b"}"#,
            r#"{"stream":"/b","body":null}"#,
            r#"{"stream":"a","offset":5,"body":{"z": 1.10, "a": 99999999999999999999}}"#,
            r#"{"stream":"/a","body_b64":"/w==","headers":[{"name":"h"}],"timestamp":3}"#,
        ];
        for &dialect in Dialect::ALL {
            let view = View {
                index: 0,
                state: State::in_dialect(dialect),
            }
            .into();
            let world = World {
                view,
                ..World::default()
            };
            let world = add_lines(world, file.join("\r\n").as_bytes(), 9).expect("a valid file");
            let found = Description::of(&world.view.state, "/a")
                .expect("a known layout")
                .expect("a stream");
            assert_eq!(found.content_type, "a/b");
            let records = Vec::from_iter(world.streams[&found.partitions[0]].records_from(0));
            let read = Vec::from_iter(records.iter().map(|it| {
                (
                    it.offset,
                    it.timestamp,
                    it.headers.len(),
                    it.body.as_deref(),
                )
            }));
            let json = br#"{"z": 1.10, "a": 99999999999999999999}"#;
            assert_eq!(
                read,
                [
                    (0, 9, 1, Some("é\n".as_bytes())),
                    (5, 9, 0, Some(json)),
                    (6, 3, 1, Some(&[255]))
                ]
            );
            assert_eq!(records[0].key.as_deref(), Some(&b"7"[..]));
            assert_eq!(world.streams[&StreamId(1)].end(), 1);
        }
    }

    #[test]
    fn an_invalid_line_is_named_by_its_number() {
        for (line, reason) in [
            ("[", "expected one object"),
            (r#"{"stream":"/a","#, "at column 15"),
            (r#"{"stream":"/a"}"#, "missing field `body`"),
            (r#"{"stream":"","body":1}"#, "`stream` is empty"),
            (r#"{"stream":"/a","bdy":1}"#, "unknown field `bdy`"),
            (r#"{"stream":"/a","body_b64":"?"}"#, "not Base64"),
            (r#"{"stream":"/a","body":1,"body_b64":""}"#, "not both"),
            (r#"{"stream":"/a","body":1,"offset":0}"#, "must be from 1"),
            (
                r#"{"stream":"/a","body":1,"partition":1}"#,
                "no partition 1",
            ),
            (
                r#"{"stream":"/a","body":1,"headers":3}"#,
                "`headers` must be",
            ),
        ] {
            let file = format!("{{\"stream\":\"/a\",\"body\":1}}\n\n{line}");
            let error = add_lines(World::default(), file.as_bytes(), 0).expect_err(line);
            assert!(
                error.starts_with("line 3: ") && error.contains(reason),
                "{error}"
            );
        }
    }
}

//! Reads the records of a plugin test from JSON Lines.

use std::collections::BTreeMap;

use aedile_engine::wit::StreamRecord;
use aedile_guard::backend::{SimulatedStream, World};
use aedile_state::{Description, Registry, StreamId};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::TestEnvironment;
use super::json_lines::{bytes, even_if_null, for_each_line, headers};

/// A test's state, with the streams and records of a file added.
#[derive(Clone, Debug)]
pub struct TestRecords(pub(crate) World);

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
    let example = r#"{"stream": "/orders", "body": "text"}"#;
    for_each_line(file, example, |line: Line| {
        let id = line.stream(&mut world, &registry.canonical(&line.stream))?;
        let records = streams.entry(id).or_default();
        let start = world
            .view
            .state
            .stream(id)
            .map_or(0, |stream| stream.start_offset);
        let next = records.last().map_or(start, |last| last.offset + 1);
        records.push(line.record(next, now)?);
        Ok(())
    })?;
    for (id, records) in streams {
        let mut stream = SimulatedStream::default();
        stream.push(records);
        world.streams.insert(id, stream);
        world.commit_records(id);
    }
    Ok(world)
}

impl Line {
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
            let read: Vec<_> = records
                .iter()
                .map(|record| {
                    (
                        record.offset,
                        record.timestamp,
                        record.headers.len(),
                        record.body.as_deref(),
                    )
                })
                .collect();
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

//! Translates between the table's JSON and the SDK's types.

use std::collections::BTreeMap;

use aedile_plugin::{
    Answer, AppendError, CallError, ErrorKind, Host, HostError, NewRecord, Put, StreamEnd,
    StreamId, StreamRecord, Trim, sql,
};
use serde::Deserialize;
use serde_json::{Value, json};

/// An error, as the table writes it.
pub(crate) struct Failed(pub(crate) Value);

impl From<CallError> for Failed {
    fn from(error: CallError) -> Self {
        let kind = match error.kind {
            ErrorKind::InvalidArgument => "invalid-argument",
            ErrorKind::Denied => "denied",
            ErrorKind::LimitExceeded => "limit-exceeded",
            ErrorKind::NotFound => "not-found",
            ErrorKind::KeyOutsidePrefix => "key-outside-prefix",
            other => &format!("{other:?}"),
        };
        Self(json!({"error": kind, "message": error.message}))
    }
}

impl From<HostError> for Failed {
    fn from(error: HostError) -> Self {
        Self(match error {
            HostError::InvalidArgument(_) => json!({"error": "invalid-argument"}),
            HostError::Unavailable(text) => json!({"error": "unavailable", "message": text}),
        })
    }
}

impl From<AppendError> for Failed {
    fn from(error: AppendError) -> Self {
        Self(match error {
            AppendError::WrongOffset(end) => json!({"error": "wrong-offset", "end-offset": end}),
            AppendError::Unknown(text) => json!({"error": "unknown", "message": text}),
            AppendError::Failed(error) => return error.into(),
        })
    }
}

impl From<sql::Error> for Failed {
    fn from(error: sql::Error) -> Self {
        let kind = match error.kind {
            sql::ErrorKind::InvalidArgument => "invalid-argument",
            sql::ErrorKind::Denied => "denied",
            other => &format!("{other:?}"),
        };
        Self(json!({"error": kind, "message": error.message}))
    }
}

/// Makes the calls of one tick.
pub(crate) struct Caller<'a, H> {
    host: &'a mut H,
    created: BTreeMap<String, StreamId>,
}

impl<'a, H: Host> Caller<'a, H> {
    pub(crate) fn new(host: &'a mut H) -> Self {
        Self {
            host,
            created: BTreeMap::new(),
        }
    }

    pub(crate) fn call(&mut self, function: &str, args: &Value) -> Result<Value, Failed> {
        let host = &mut *self.host;
        let (a, b, c) = (&args[0], &args[1], &args[2]);
        Ok(match function {
            "run.input" => json!(host.input()),
            "run.current" => json!({"id": host.current_run()?.id}),
            "state.kv-get" => json!(host.kv_get(typed(a)).map(text)),
            "state.kv-keys" => json!(host.kv_keys(typed(a), typed(b), typed(c))),
            "state.kv-scan" => {
                let entries = host.kv_scan(typed(a), typed(b), typed(c)).into_iter();
                entries
                    .map(|entry| json!([entry.key, text(entry.value)]))
                    .collect()
            }
            "commands.put-kv" => answers(&host.put_kv(&puts(a))?),
            "commands.put-kv-if-absent" => answers(&host.put_kv_if_absent(&puts(a))?),
            "commands.delete-kv" => answers(&host.delete_kv(&typed::<Vec<_>>(a))?),
            "bucket.put" => json!(host.bucket_put(typed(a), typed(b))?),
            "bucket.get" => json!(host.bucket_get(typed(a), typed(b), typed(c))?.map(text)),
            "bucket.delete" => json!(host.bucket_delete(typed(a))?),
            "bucket.copy" => json!(host.bucket_copy(typed(a), typed(b))?),
            "bucket.compose" => json!(host.bucket_compose(&typed::<Vec<_>>(a), typed(b))?),
            "bucket.entries" => {
                let files = host.bucket_entries(typed(a), typed(b), typed(c))?;
                files
                    .iter()
                    .map(|file| json!([file.key, file.size]))
                    .collect()
            }
            "streams.usage" => {
                let streams = host.stream_usage(None, 2000)?;
                streams.into_iter().map(|stream| stream.name).collect()
            }
            "streams.describe" => match host.describe_stream(typed(a))? {
                Some(stream) => json!({
                    "name": stream.name,
                    "partitions": stream.partitions.len(),
                    "content-type": stream.content_type,
                    "sealed": stream.sealed,
                }),
                None => Value::Null,
            },
            "commands.trim-stream" => {
                let id = self.id(a)?;
                let trim = Trim {
                    id,
                    epoch: self.host.stream(id).map_or(0, |stream| stream.epoch),
                    start_offset: typed(b),
                };
                answers(&self.host.trim_stream(&[trim])?)
            }
            "streams.delete" => answers(&host.delete_named_streams(&typed::<Vec<_>>(a))?),
            "streams.delete-at" => {
                let end = StreamEnd {
                    id: self.id(a)?,
                    end_offset: typed(b),
                };
                answers(&[self.host.delete_named_at(typed(a), &[end])?])[0].take()
            }
            "records.create" => {
                let id = host.create_stream(typed(a), typed(b))?;
                self.created.insert(typed(a), id);
                Value::Null
            }
            "records.read" => {
                let page = self.host.read_records(self.id(a)?, typed(b), typed(c))?;
                json!({
                    "items": Value::from_iter(page.items.into_iter().map(record)),
                    "next-offset": page.next_offset,
                    "start-offset": page.start_offset,
                    "end-offset": page.end_offset,
                })
            }
            "records.append" => {
                let items = Vec::from_iter(list(c).iter().map(new_record));
                json!(self.host.append_records(self.id(a)?, typed(b), &items)?)
            }
            "sql.dialect" => json!(host.sql_dialect(typed(a))?),
            "sql.query" => changed(&host.sql_query(typed(a), typed(b), &[])?),
            "sql.execute" => changed(&host.sql_execute(typed(a), typed(b), &[])?),
            "sql.autocommit" => changed(&host.sql_autocommit(typed(a), typed(b), &[])?),
            "sql.begin" => match host.sql_begin(typed(a), typed(b))? {
                sql::Start::Started => json!("started"),
                sql::Start::Redundant(stored) => json!({"redundant": text(stored)}),
            },
            "sql.commit" => json!(host.sql_commit(typed(a), typed(b))?),
            "sql.rollback" => json!(host.sql_rollback(typed(a))?),
            _ => panic!("unknown function {function}"),
        })
    }

    fn id(&self, stream: &Value) -> Result<StreamId, Failed> {
        let Some(name) = stream.as_str() else {
            return Ok(typed(stream));
        };
        match self.created.get(name) {
            Some(&id) => Ok(id),
            None => Ok(self.host.describe_stream(name)?.expect(name).partitions[0]),
        }
    }
}

pub(crate) fn typed<'a, T: Deserialize<'a>>(value: &'a Value) -> T {
    T::deserialize(value).expect("a value of the parameter's type")
}

/// The items of an optional list.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn new_record(value: &Value) -> NewRecord {
    let mut record = NewRecord::new(typed::<&str>(&value["body"]));
    record.key = value["key"].as_str().map(Vec::from);
    for header in list(&value["headers"]) {
        let (name, value): (&str, &str) = typed(header);
        record = record.with_header(name, value);
    }
    record
}

fn record(record: StreamRecord) -> Value {
    let headers = record.headers.into_iter();
    let headers = headers.map(|header| json!([header.name, header.value.map(text)]));
    json!({
        "offset": record.offset,
        "key": record.key.map(text),
        "headers": Value::from_iter(headers),
        "body": record.body.map(text),
    })
}

fn changed(result: &sql::ResultSet) -> Value {
    json!({"changed": result.changed})
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("the table has only text")
}

fn puts(entries: &Value) -> Vec<Put> {
    let put = |entry: &Value| Put {
        key: typed(&entry[0]),
        value: typed::<&str>(&entry[1]).into(),
    };
    list(entries).iter().map(put).collect()
}

fn answers(answers: &[Answer]) -> Value {
    let name = |answer: &Answer| match answer {
        Answer::Applied => "applied",
        Answer::Redundant => "redundant",
        Answer::Rejected(_) => "rejected",
        Answer::Unknown => "unknown",
    };
    answers.iter().map(name).collect()
}

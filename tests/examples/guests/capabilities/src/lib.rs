//! Makes the host call that its run's input describes, and reports the result as its summary.

use std::io::{Read as _, Write as _};

use aedile_plugin::{Failure, Host, NewRecord, Plugin, Report, StreamEnd};
use serde::Deserialize;
use wasip2::http::outgoing_handler;
use wasip2::http::types::{
    ErrorCode, Fields, IncomingResponse, Method, OutgoingBody, OutgoingRequest, RequestOptions,
    Scheme,
};

struct Capabilities;

#[derive(Deserialize)]
struct Config {
    /// The call of a tick without input.
    call: Option<serde_json::Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Call {
    /// Logs this many lines, then posts this many bytes to a host and port.
    Post(usize, usize, String),
    /// Keeps this many responses of a host and port.
    Hoard(usize, String),
    Put(String, String),
    Delete(String),
    Compose(Vec<String>, String),
    Read(u64, u64, u32),
    DeleteAt(String, Vec<(u64, u64)>),
    Create(String),
    /// Appends this many records of this size to a stream at an offset.
    Append(usize, usize, u64, u64),
    /// Panics unless the first page of a stream has this many records.
    Expect(u64, usize),
    Readable,
    Nodes,
}

impl Plugin for Capabilities {
    type Config = Config;
    const MANIFEST: &'static str = r#"{
        "name": "capabilities",
        "version": "0.1.0",
        "grants": ["run.input", "http.send", "bucket.put", "bucket.delete", "bucket.compose",
                   "records.read", "streams.delete-at", "streams.readable", "nodes.status",
                   "records.append"],
        "schedule": { "interval": "1h" }
    }"#;

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let Some(input) = host
            .input()
            .or(config.call.as_ref().map(ToString::to_string))
        else {
            return Ok(Report::idle());
        };
        let summary = match serde_json::from_str(&input).expect("a call") {
            Call::Post(lines, bytes, authority) => {
                (0..lines).for_each(|line| host.info(&format!("line {line}")));
                format!(
                    "{:?}",
                    post(&authority, bytes).map(|response| describe(&response))
                )
            }
            Call::Hoard(count, authority) => {
                let all: Result<Vec<_>, _> = (0..count).map(|_| post(&authority, 0)).collect();
                format!("{:?}", all.map(|all| all.len()))
            }
            Call::Put(key, text) => format!("{:?}", host.bucket_put(&key, text.as_bytes())),
            Call::Delete(key) => format!("{:?}", host.bucket_delete(&key)),
            Call::Compose(sources, target) => {
                format!("{:?}", host.bucket_compose(&sources, &target))
            }
            Call::Read(id, offset, limit) => {
                let page = host.read_records(id, offset, limit).map(|page| {
                    let offsets = Vec::from_iter(page.items.iter().map(|record| record.offset));
                    (
                        offsets,
                        page.next_offset,
                        page.start_offset..page.end_offset,
                    )
                });
                format!("{page:?}")
            }
            Call::DeleteAt(name, ends) => {
                let ends = ends
                    .into_iter()
                    .map(|(id, end_offset)| StreamEnd { id, end_offset });
                format!("{:?}", host.delete_named_at(&name, &Vec::from_iter(ends)))
            }
            Call::Create(name) => format!("{:?}", host.create_stream(&name, "text/plain")),
            Call::Append(count, size, id, offset) => {
                let record = NewRecord {
                    key: None,
                    headers: Vec::new(),
                    body: Some(vec![b'x'; size]),
                };
                format!(
                    "{:?}",
                    host.append_records(id, offset, &vec![record; count])
                )
            }
            Call::Expect(id, count) => {
                assert_eq!(
                    host.read_records(id, 0, 100)?.items.len(),
                    count,
                    "unexpected records"
                );
                String::new()
            }
            Call::Readable => {
                let streams = host.readable_streams(None, 10)?;
                let sizes = streams
                    .iter()
                    .map(|stream| (stream.usage.bytes, stream.readable_bytes));
                format!("{:?}", Vec::from_iter(sizes))
            }
            Call::Nodes => {
                let nodes = host.node_status(None, 10)?;
                format!(
                    "{:?}",
                    Vec::from_iter(nodes.iter().map(|node| (node.id, node.live)))
                )
            }
        };
        Ok(Report {
            summary,
            ..Report::idle()
        })
    }
}

/// Uses `wasi:http` as client libraries do.
fn post(authority: &str, bytes: usize) -> Result<IncomingResponse, ErrorCode> {
    let headers = [
        ("x-guest".to_owned(), b"yes".to_vec()),
        ("content-length".to_owned(), bytes.to_string().into_bytes()),
    ];
    let request = OutgoingRequest::new(Fields::from_list(&headers).expect("valid headers"));
    request.set_method(&Method::Post).expect("a method");
    request.set_scheme(Some(&Scheme::Http)).expect("a scheme");
    request
        .set_authority(Some(authority))
        .expect("an authority");
    request
        .set_path_with_query(Some("/hook?a=1"))
        .expect("a path");
    let body = request.body().expect("a body");
    let options = RequestOptions::new();
    options
        .set_first_byte_timeout(Some(60_000_000_000))
        .expect("a timeout");
    let future = outgoing_handler::handle(request, Some(options))?;
    // A refused body also shows in the response.
    let written = body
        .write()
        .expect("a stream")
        .write_all(&vec![b'x'; bytes]);
    if written.is_ok() {
        let _ = OutgoingBody::finish(body, None);
    }
    future.subscribe().block();
    future.get().expect("a result").expect("the first call")
}

fn describe(response: &IncomingResponse) -> (u16, usize, String) {
    let (body, mut text) = (response.consume().expect("a body"), String::new());
    body.stream()
        .expect("a stream")
        .read_to_string(&mut text)
        .expect("text");
    (
        response.status(),
        response.headers().get("x-server").len(),
        text,
    )
}

aedile_plugin::export!(Capabilities);

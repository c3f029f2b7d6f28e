//! Traces of ticks, as an OpenTelemetry collector gets them.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, drained, logged};
use aedile_tests_support::port::Port;
use aedile_tests_support::wait::until;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;

/// What a collector was sent.
#[derive(Default)]
struct Got {
    spans: Vec<Span>,
    about: BTreeMap<String, String>,
    /// First lines and headers of the requests.
    heads: Vec<String>,
}

/// Take what comes at an address, for as long as the test's process lives.
fn collect(port: &Port) -> Arc<Mutex<Got>> {
    let listener = TcpListener::bind(port.address()).expect("the port is reserved");
    let got = Arc::new(Mutex::new(Got::default()));
    let all = got.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A client that goes away has sent all it wanted.
            while take(&stream, &got).is_some() {}
        }
    });
    all
}

/// One request of a connection.
fn take(stream: &TcpStream, got: &Mutex<Got>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        (reader.read_line(&mut head).ok()? > 0).then_some(())?;
    }
    let length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length")
            .then(|| value.trim().parse().ok())?
    });
    let mut body = vec![0; length?];
    reader.read_exact(&mut body).ok()?;
    let sent = ExportTraceServiceRequest::decode(&body[..]).expect("it is OTLP");
    let mut got = got.lock().expect("nobody panicked");
    got.heads.push(head);
    for resource in sent.resource_spans {
        got.about
            .extend(texts(resource.resource.unwrap_or_default().attributes));
        got.spans.extend(
            resource
                .scope_spans
                .into_iter()
                .flat_map(|scope| scope.spans),
        );
    }
    let mut answer = stream;
    answer
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")
        .ok()
}

fn texts(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let text = |attribute: KeyValue| match attribute.value?.value? {
        Value::StringValue(text) => Some((attribute.key, text)),
        Value::IntValue(number) => Some((attribute.key, number.to_string())),
        _ => None,
    };
    attributes.into_iter().filter_map(text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tick_is_a_span_with_its_host_calls_below_it() {
    let port = Port::reserve().expect("a port is free");
    let address = port.address();
    let got = collect(&port);
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let url = format!("http://user:hunter2-otlp==@{address}");
    let mut node = env.node("a", &["--otlp", &url]);
    drained(&mut env.raw().await, BOUND).await;
    // What is not sent yet goes out at the end.
    assert_eq!(node.stop(), Some(0));

    let got = got.lock().expect("nobody panicked");
    for head in &got.heads {
        assert!(head.starts_with("POST /v1/traces HTTP/1.1"), "{head}");
        assert!(
            head.to_lowercase().contains("authorization: basic "),
            "{head}"
        );
    }
    assert_eq!(got.about["service.name"], "aedile");
    assert_eq!(got.about["service.instance.id"], "a");
    let ticks: Vec<&Span> = got
        .spans
        .iter()
        .filter(|span| span.name == "tick cleaner")
        .collect();
    let calls = |tick: &&Span| {
        let below = got
            .spans
            .iter()
            .filter(|span| span.parent_span_id == tick.span_id);
        below.map(|span| span.name.clone()).collect::<Vec<_>>()
    };
    let worked = ticks
        .iter()
        .find(|tick| calls(tick).contains(&"storage.delete".to_owned()));
    let worked = worked.expect("one that deleted");
    assert!(
        calls(worked)
            .iter()
            .any(|call| call.starts_with("commands.")),
        "{:?}",
        calls(worked)
    );
    let about = texts(worked.attributes.clone());
    assert_eq!((&*about["plugin"], &*about["epoch"]), ("cleaner", "1"));
    assert!(["done", "more"].contains(&&*about["outcome"]), "{about:?}");
    assert!(!node.log().contains("hunter2"), "a password is in the log");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_collector_is_reported_once() {
    let port = Port::reserve().expect("a port is free");
    let address = port.address();
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let mut node = env.node("a", &["--otlp", &format!("http://{address}")]);
    drained(&mut env.raw().await, BOUND).await;
    logged(&node, "cannot send traces").await;
    let got = collect(&port);
    until("traces", BOUND, async || {
        (!got.lock().expect("nobody panicked").spans.is_empty()).then_some(())
    })
    .await;
    logged(&node, "accepts traces again").await;
    assert_eq!(node.log().matches("cannot send traces").count(), 1);
    assert_eq!(node.stop(), Some(0));
}

//! A stand-in for the stream listener of PicoMQ 257c9d2, which keeps records in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use aedile_state::{Command, Description, Dialect, names};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::databases::Kind;
use crate::mock_api::Api;
use crate::picomq::{NODE, Picomq};

/// What goes wrong with one append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Nothing.
    None,
    /// It is not applied, and gets this status.
    Refused(u16),
    /// It is applied, and a gateway answers 504.
    GatewayTimeout,
    /// It is applied, and the connection closes.
    LostResponse,
    /// The connection closes, and it arrives just before the next append.
    Delayed,
    /// Another producer appends first.
    Overtaken,
}

/// What the server holds.
#[derive(Debug, Default)]
pub struct Contents {
    /// The records of each name, as they were sent.
    pub streams: BTreeMap<String, Vec<Value>>,
    /// The faults of the next appends.
    pub faults: VecDeque<Fault>,
    /// The method and name of each request.
    pub requests: Vec<String>,
    delayed: Option<String>,
}

/// A server and its cluster. It stops when it is dropped.
#[derive(Debug)]
pub struct RecordServer {
    /// For `--picomq-url`.
    pub url: String,
    /// For `--meta-url`.
    pub meta_url: String,
    /// For `--storage`.
    pub storage: String,
    contents: Arc<Mutex<Contents>>,
    _task: JoinSet<()>,
}

impl RecordServer {
    /// Starts a cluster without named streams.
    pub async fn start() -> Self {
        Self::of(Picomq::new(Kind::Sqlite, Dialect::Base, 1).await)
    }

    /// Starts a server for an existing cluster, whose streams have no records yet.
    pub fn of(mut pico: Picomq) -> Self {
        let api = Api::start();
        let contents = Arc::<Mutex<Contents>>::default();
        let mut server = Self {
            url: api.url(),
            meta_url: pico.url(),
            storage: pico.storage(),
            contents: contents.clone(),
            _task: JoinSet::new(),
        };
        server._task.spawn(async move {
            loop {
                let Ok(mut request) = api.accept().await else { continue };
                update_catalog(&mut pico, &request.text).await;
                let response = contents.lock().expect("no panic").serve(&request.text);
                if let Some((head, body)) = response {
                    let length = body.len();
                    let text = format!("HTTP/1.1 {head}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
                    request.write(&text).await;
                }
            }
        });
        server
    }

    /// The records, faults and requests.
    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().expect("no panic")
    }

    /// Creates a stream with the numbers below `count` as its records.
    pub async fn create(&self, name: &str, count: usize, ttl_seconds: Option<u64>) {
        let mut request = client().put(format!("{}{name}", self.url));
        if let Some(ttl) = ttl_seconds {
            request = request.header("Pico-TTL", ttl);
        }
        request.send().await.expect("a response");
        let records = (0..count).map(|number| serde_json::json!({ "body": number.to_string() }));
        self.contents()
            .streams
            .insert(name.to_owned(), records.collect());
    }
}

/// An HTTP client for loopback.
pub fn client() -> reqwest::Client {
    aedile_tls::install_provider();
    reqwest::Client::builder()
        .no_proxy()
        .build()
        .expect("a client")
}

fn method_and_name(request: &str) -> Option<(&str, &str)> {
    let mut words = request.split([' ', '?']);
    words.next().zip(words.next())
}

/// The number after `prefix` in the request line or the headers.
fn number(request: &str, prefix: &str) -> Option<usize> {
    let (head, _) = request.split_once("\r\n\r\n")?;
    head.split_once(prefix)?
        .1
        .split([' ', '&', '\r'])
        .next()?
        .parse()
        .ok()
}

async fn update_catalog(pico: &mut Picomq, request: &str) {
    match method_and_name(request) {
        Some(("PUT", name)) => {
            let state = pico.state().await;
            if Description::of(&state, name) != Ok(None) {
                return;
            }
            let records = names::new_name(&state, name, state.next_stream_id(), 0, None);
            let (key, mut value) = records.expect("a known layout").remove(0);
            if let Some(ttl) = number(request, "pico-ttl: ") {
                // It follows the content type, whose length ends at byte 12.
                let at = 13 + usize::from(value[12]);
                value[at] = 1;
                value[at + 1..][..8].copy_from_slice(&(ttl as u64).to_be_bytes());
            }
            let create = Command::CreateStream {
                node: NODE.node,
                node_epoch: NODE.epoch,
            };
            pico.send(vec![create, Command::PutKv { key, value }]).await;
        }
        Some(("DELETE", name)) => {
            pico.send(vec![Command::DeleteKv {
                key: name.to_owned(),
            }])
            .await
        }
        _ => {}
    }
}

fn offsets(status: u16, start: usize, next: usize) -> String {
    format!("{status} \r\nPico-Start-Seq: {start}\r\nPico-Next-Seq: {next}")
}

impl Contents {
    /// The status with the headers, and the body. `None` closes the connection.
    fn serve(&mut self, request: &str) -> Option<(String, String)> {
        let (method, name) = method_and_name(request)?;
        self.requests.push(format!("{method} {name}"));
        let records = self.streams.entry(name.to_owned()).or_default();
        let head = match method {
            "PUT" => "201 Created".to_owned(),
            "DELETE" => {
                self.streams.remove(name);
                "204 No Content".to_owned()
            }
            "HEAD" => offsets(200, 0, records.len()),
            "GET" => {
                let from = number(request, "seq=")?;
                let to = records.len().min(from + number(request, "count=")?);
                let page: Vec<_> = (from..to)
                    .map(|at| {
                        let fields = records[at].to_string();
                        format!(r#"{{"seq":{at},"timestamp":1,{}"#, &fields[1..])
                    })
                    .collect();
                return Some((offsets(200, from, to), format!("[{}]", page.join(","))));
            }
            _ => self.append_with_fault(name, request)?,
        };
        Some((head, String::new()))
    }

    fn append_with_fault(&mut self, name: &str, request: &str) -> Option<String> {
        if let Some(delayed) = self.delayed.take() {
            self.append(&delayed);
        }
        match self.faults.pop_front().unwrap_or(Fault::None) {
            Fault::None => self.append(request),
            Fault::Refused(status) => Some(format!("{status} Refused")),
            Fault::GatewayTimeout => self
                .append(request)
                .map(|_| "504 Gateway Timeout".to_owned()),
            Fault::LostResponse => self.append(request).and(None),
            Fault::Delayed => {
                self.delayed = Some(request.to_owned());
                None
            }
            Fault::Overtaken => {
                self.streams
                    .get_mut(name)?
                    .push(serde_json::json!({ "body": "other" }));
                self.append(request)
            }
        }
    }

    fn append(&mut self, request: &str) -> Option<String> {
        let records = self.streams.get_mut(method_and_name(request)?.1)?;
        let end = records.len();
        if number(request, "pico-match-seq: ").is_some_and(|expected| expected != end) {
            return Some(offsets(412, end, end));
        }
        let mut batch: Value = serde_json::from_str(request.split_once("\r\n\r\n")?.1).ok()?;
        records.append(batch["records"].as_array_mut()?);
        Some(offsets(200, end, records.len()))
    }
}

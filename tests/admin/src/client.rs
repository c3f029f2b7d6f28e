//! A minimal HTTP client that gives tests control over every byte of a request.

use std::fmt::Write as _;
use std::net::SocketAddr;

use aedile_tests_support::binary::Node;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::{clock, until};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::Contract;

/// The admin token of test nodes.
pub const TOKEN: &str = "the-token-of-the-tests";

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The status line and headers, in lower case.
    pub head: String,
    /// The body.
    pub body: String,
}

impl Reply {
    /// A header's value.
    pub fn header(&self, name: &str) -> &str {
        let line = self
            .head
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{name}: ")));
        line.unwrap_or_default()
    }

    /// The body as JSON.
    ///
    /// # Panics
    /// If the body is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {} {}", self.status, self.body))
    }
}

/// A client for one node. Each request uses a new connection.
#[derive(Clone, Debug)]
pub struct Client {
    /// The node's admin address.
    pub address: SocketAddr,
    /// The token that is sent.
    pub token: Option<String>,
}

impl Client {
    /// Creates a client for `node`, reading the admin address from its log.
    pub async fn of(node: &Node) -> Self {
        let (address, _) = until("the admin listener", BOUND, async || {
            let log = node.log();
            let (_, rest) = log.split_once("API at http://")?;
            rest.split_whitespace().next()?.parse().ok()
        })
        .await;
        Self {
            address,
            token: None,
        }
    }

    /// Returns a copy that sends `token`.
    #[must_use]
    pub fn with(&self, token: &str) -> Self {
        Self {
            token: Some(token.to_owned()),
            ..self.clone()
        }
    }

    /// Sends `request` verbatim and reads until the connection closes.
    ///
    /// # Panics
    /// If the node does not answer in time.
    pub async fn raw(&self, request: &str) -> Reply {
        let exchange = async {
            let mut stream = TcpStream::connect(self.address).await?;
            // The node may reject the request before reading all of it.
            let _ = stream.write_all(request.as_bytes()).await;
            let mut answer = Vec::new();
            let read = stream.read_to_end(&mut answer).await;
            if answer.is_empty() {
                read?;
            }
            std::io::Result::Ok(answer)
        };
        // The server allows its low-priority child processes two minutes, and then answers.
        let answer = clock()
            .timeout(3 * BOUND, exchange)
            .await
            .expect("an answer in time")
            .expect("a connection");
        let answer = String::from_utf8(answer).expect("text");
        let (head, body) = answer
            .split_once("\r\n\r\n")
            .unwrap_or_else(|| panic!("malformed response: {answer:?}"));
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        Reply {
            status: status.expect("a status"),
            head: head.to_lowercase(),
            body: body.to_owned(),
        }
    }

    /// Sends a request and validates the response against the OpenAPI document.
    pub async fn ask(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&str>,
    ) -> Reply {
        let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
        if !headers.iter().any(|(name, _)| *name == "Host") {
            let _ = write!(request, "Host: {}\r\n", self.address);
        }
        if let Some(token) = &self.token {
            let _ = write!(request, "Authorization: Bearer {token}\r\n");
        }
        for (name, value) in headers {
            let _ = write!(request, "{name}: {value}\r\n");
        }
        if let Some(body) = body {
            let _ = write!(request, "Content-Length: {}\r\n", body.len());
        }
        let _ = write!(request, "\r\n{}", body.unwrap_or_default());
        let reply = self.raw(&request).await;
        let kind = reply.header("content-type");
        Contract::get().check(method, path, reply.status, kind, &reply.body);
        reply
    }

    /// Opens the event stream and waits for the first event.
    ///
    /// # Panics
    /// If no event arrives in time.
    pub async fn listen(&self) -> TcpStream {
        self.first_events("/api/v1/events").await.0
    }

    /// Opens a stream of events without the token, and reads it to the end of its first overview.
    ///
    /// # Panics
    /// If that does not arrive in time.
    pub async fn first_events(&self, path: &str) -> (TcpStream, String) {
        let request = format!("GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n", self.address);
        let exchange = async {
            let mut stream = TcpStream::connect(self.address).await?;
            stream.write_all(request.as_bytes()).await?;
            let mut received = Vec::new();
            loop {
                let has_ended = stream.read_buf(&mut received).await? == 0;
                let text = String::from_utf8_lossy(&received).into_owned();
                match text.split_once("event: overview") {
                    Some((_, rest)) if rest.contains("\n\n") => return Ok((stream, text)),
                    _ if has_ended => return Err(std::io::Error::other(text)),
                    _ => {}
                }
            }
        };
        clock()
            .timeout(BOUND, exchange)
            .await
            .expect("an event in time")
            .expect("a stream of events")
    }

    /// Sends a GET request, asserts status 200 and returns the JSON body.
    pub async fn get(&self, path: &str) -> Value {
        let reply = self.ask("GET", path, &[], None).await;
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        reply.json()
    }

    /// Sends a POST request with a JSON body.
    pub async fn post(&self, path: &str, body: &Value) -> Reply {
        let json = [("Content-Type", "application/json")];
        self.ask("POST", path, &json, Some(&body.to_string())).await
    }

    /// Like [`Client::until`], but tolerates error responses from a starting node.
    pub async fn until_answered(&self, what: &str, path: &str, good: impl Fn(&Value) -> bool) {
        let look = async || {
            let reply = self.ask("GET", path, &[], None).await;
            (reply.status == 200 && good(&reply.json())).then_some(())
        };
        until(what, BOUND, look).await;
    }

    /// Waits until the node is ready and holds the shared lease.
    pub async fn until_leader(&self) {
        self.until("a ready leader", "/api/v1/status", |status| {
            status["leader"]["here"] == true && status["ready"]["ready"] == true
        })
        .await;
    }

    /// Polls `path` until the response satisfies `good`.
    pub async fn until(&self, what: &str, path: &str, good: impl Fn(&Value) -> bool) -> Value {
        let look = async || Some(self.get(path).await).filter(|value| good(value));
        until(what, BOUND, look).await.0
    }
}

//! A scripted HTTP server on loopback, which stands in for PicoMQ's API or a webhook.

use aedile_state::Command;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::binary::Node;
use crate::environment::BOUND;
use crate::picomq::{Picomq, assert_contains};
use crate::port::Port;
use crate::wait::{clock, until};

/// The server. A test receives and answers each request itself.
#[derive(Debug)]
pub struct Api(TcpListener);

/// A request that awaits its response.
#[derive(Debug)]
pub struct Request {
    stream: BufReader<TcpStream>,
    /// The request line, headers and body.
    pub text: String,
}

impl Api {
    /// Listens on a port that stays reserved until the process ends, because a node may send
    /// requests after its test has dropped the server.
    pub fn start() -> Self {
        let port = Box::leak(Box::new(Port::reserve().expect("a port")));
        Self(port.listen().expect("the port is reserved"))
    }

    /// The server's origin.
    pub fn url(&self) -> String {
        format!("http://{}", self.0.local_addr().expect("an address"))
    }

    /// The next request, whenever it comes.
    ///
    /// # Errors
    /// The client disconnects first.
    pub async fn accept(&self) -> std::io::Result<Request> {
        let mut stream = BufReader::new(self.0.accept().await?.0);
        let mut text = String::new();
        while stream.read_line(&mut text).await? > 2 {}
        let length = text
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        (&mut stream)
            .take(length.unwrap_or(0))
            .read_to_string(&mut text)
            .await?;
        Ok(Request { stream, text })
    }

    /// The next request, which must contain these texts.
    pub async fn receive(&self, texts: &[&str]) -> Request {
        let received = clock().timeout(BOUND, self.accept()).await;
        let received = received.unwrap_or_else(|_| panic!("no request with {texts:?}"));
        let request = received.expect("a complete request");
        for text in texts {
            assert_contains(&request.text, text);
        }
        request
    }

    /// Like [`Api::receive`], and also requires the PicoMQ token `dummy-token`.
    pub async fn expect(&self, texts: &[&str]) -> Request {
        self.receive(&[texts, &["Bearer dummy-token"]].concat())
            .await
    }

    /// Answers the cluster probe. Its name is stored in `pico` after this key prefix.
    pub async fn identify(&self, pico: &mut Picomq, prefix: &str) {
        let create = self.expect(&["PUT /aedile-probe-"]).await;
        let path = create.text.split(' ').nth(1).expect("a path").to_owned();
        let key = format!("{prefix}{}", &path[1..]);
        pico.send(vec![name(&key, 99)]).await;
        create.reply("201 Created").await;
        let delete = self.expect(&["DELETE", &path]).await;
        pico.send(vec![Command::DeleteKv { key }]).await;
        delete.reply("204 No Content").await;
    }

    /// Waits for a pass to end, asserts that it sent nothing more, and returns its exit code.
    pub async fn finish(self, mut pass: Node) -> Option<i32> {
        let (code, _) = until("the end of the pass", BOUND, async || pass.ended()).await;
        self.assert_idle();
        code
    }

    /// Asserts that no connection is waiting.
    pub fn assert_idle(self) {
        let listener = self.0.into_std().expect("a listener");
        assert!(listener.accept().is_err(), "an unexpected request");
    }
}

impl Request {
    /// Sends a response without a body. `head` is the status, followed by any headers.
    pub async fn reply(self, head: &str) {
        self.reply_with(head, "").await;
    }

    /// Sends a response with a body.
    pub async fn reply_with(mut self, head: &str, body: &str) {
        let length = body.len();
        let response = format!(
            "HTTP/1.1 {head}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        assert!(self.write(&response).await, "the client has disconnected");
    }

    /// Waits until the client abandons the request.
    pub async fn closed(mut self) {
        let read = clock().timeout(BOUND, self.stream.read_u8()).await;
        assert!(matches!(read, Ok(Err(_))), "the connection is still open");
    }

    /// Sends raw text. Returns `false` if the client has disconnected.
    pub async fn write(&mut self, text: &str) -> bool {
        let written = clock()
            .timeout(BOUND, self.stream.write_all(text.as_bytes()))
            .await;
        written.expect("the client reads or disconnects").is_ok()
    }
}

/// The registry entry that makes `key` a name of `stream`.
pub fn name(key: &str, stream: u64) -> Command {
    Command::PutKv {
        key: key.to_owned(),
        value: [&[1][..], &stream.to_be_bytes()].concat(),
    }
}

/// The record of the topic with id 0, as PicoMQ 0.1.2 writes it. `spelling` starts with a slash.
pub fn topic(spelling: &str) -> Command {
    let length = u32::try_from(spelling.len()).expect("a short name");
    Command::PutKv {
        key: format!("topic/{}", spelling[1..].replace('/', ".")),
        value: [
            &[3][..],
            &[0; 16],
            &length.to_be_bytes(),
            spelling.as_bytes(),
        ]
        .concat(),
    }
}

/// The origin of a node's admin listener, which must have started.
pub fn admin_url(node: &Node) -> String {
    let log = node.log();
    let (_, rest) = log.split_once("API at ").expect("an admin listener");
    rest.split(['"', '\n']).next().expect("a URL").to_owned()
}

/// Waits until the node's metrics count exactly one applied command of this name.
pub async fn assert_counted(node: &Node, command: &str) {
    let address = admin_url(node).replace("http://", "");
    let series = format!("command=\"{command}\",answer=\"applied\"}} 1\n");
    until(&series, BOUND, async || {
        let mut stream = TcpStream::connect(&address).await.ok()?;
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).await.ok()?;
        metrics.contains(&series).then_some(())
    })
    .await;
}

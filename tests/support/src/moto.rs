//! Moto on loopback: an S3 implementation that shares no code with [`crate::s3`].

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::NamedTempFile;

use crate::certificates::Certificates;
use crate::stores::clock;

const PROGRAM: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../target/toolchains/contract/bin/moto_server"
);

/// The time limit for starting and for each request.
const LIMIT: Duration = Duration::from_secs(120);

/// A server with one bucket. Dropping it stops the server.
#[derive(Debug)]
pub struct Moto {
    process: Child,
    endpoint: String,
    client: reqwest::Client,
}

impl Moto {
    /// Starts a server, with TLS if certificates are given.
    ///
    /// # Panics
    /// Moto is not installed or does not start.
    pub async fn start(tls: Option<&Certificates>) -> Self {
        let log = NamedTempFile::new().expect("a log file");
        let mut command = Command::new(PROGRAM);
        command
            .args(["-H", "127.0.0.1", "-p", "0"])
            .stdout(Stdio::null())
            .stderr(log.reopen().expect("the log file"));
        if let Some(tls) = tls {
            command.args(["-c", &tls.path("server.crt"), "-k", &tls.path("server.key")]);
        }
        aedile_tls::install_provider();
        let client = reqwest::Client::builder()
            .no_proxy()
            .danger_accept_invalid_certs(true)
            .timeout(LIMIT);
        let mut server = Self {
            client: client.build().expect("an HTTP client"),
            process: command
                .spawn()
                .expect("moto is needed: run `.ci/setup integration`"),
            endpoint: String::new(),
        };
        let clock = clock();
        let deadline = clock.boot() + LIMIT;
        server.endpoint = loop {
            let text = std::fs::read_to_string(&log).expect("the log file");
            if let Some((_, rest)) = text.split_once("Running on ")
                && let Some((endpoint, _)) = rest.split_once('\n')
            {
                break endpoint.to_owned();
            }
            let running = matches!(server.process.try_wait(), Ok(None));
            assert!(
                running && clock.boot() < deadline,
                "moto did not start: {text}"
            );
            clock.sleep(Duration::from_millis(50)).await;
        };
        server.put("", b"").await;
        server
    }

    /// The storage URI as PicoMQ users write it: a host name and no `pathStyle`.
    pub fn uri(&self) -> String {
        let endpoint = self.endpoint.replace("127.0.0.1", "localhost");
        format!("-2@s3://objects?region=us-east-1&endpoint={endpoint}")
    }

    /// Sends a PUT for a key or a subresource of the bucket.
    ///
    /// # Panics
    /// The request fails.
    pub async fn put(&self, key: &str, body: &[u8]) {
        self.send("PUT", key, body).await;
    }

    /// Like [`Moto::put`], with any method.
    ///
    /// # Panics
    /// The request fails.
    pub async fn send(&self, method: &str, key: &str, body: &[u8]) {
        self.exchange(method, key, body).await;
    }

    /// Reads an object.
    ///
    /// # Panics
    /// The request fails.
    pub async fn get(&self, key: &str) -> Vec<u8> {
        let response = self.exchange("GET", key, b"").await;
        response.bytes().await.expect("a response body").to_vec()
    }

    /// Starts a multipart upload and returns its id.
    ///
    /// # Panics
    /// The request fails.
    pub async fn begin_upload(&self, key: &str) -> String {
        let response = self.exchange("POST", &format!("{key}?uploads"), b"").await;
        let text = response.text().await.expect("a response body");
        let id = text
            .split(['<', '>'])
            .skip_while(|part| *part != "UploadId")
            .nth(1);
        id.expect("an upload id").to_owned()
    }

    async fn exchange(&self, method: &str, key: &str, body: &[u8]) -> reqwest::Response {
        let url = format!("{}/objects/{key}", self.endpoint);
        let request = self
            .client
            .request(method.parse().expect("an HTTP method"), url);
        // Moto refuses anonymous access to existing objects, but does not verify signatures.
        let request = request.header("authorization", "AWS test:test");
        let response = request.body(body.to_vec()).send().await;
        response
            .and_then(reqwest::Response::error_for_status)
            .expect("moto accepts the request")
    }
}

impl Drop for Moto {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

//! A product's HTTP port on loopback.

use aedile_tests_support::port::Port;
use aedile_tests_support::{record_server, tools};
use reqwest::{Client, RequestBuilder};
use serde_json::Value;

use super::{SOURCES, TIMEOUT};

pub(super) const TOKEN: &str = "token-of-the-jobs-benchmark";

pub(super) struct Endpoint {
    pub(super) port: Port,
    client: Client,
}

impl Endpoint {
    pub(super) fn reserve() -> anyhow::Result<Self> {
        Ok(Self {
            port: Port::reserve()?,
            client: record_server::client(),
        })
    }

    pub(super) async fn get(&self, path: &str) -> anyhow::Result<Value> {
        send(self.client.get(self.url(path))).await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> anyhow::Result<()> {
        let request = self.client.post(self.url(path)).body(body.to_string());
        send(request.header("content-type", "application/json"))
            .await
            .map(drop)
    }

    /// Posts from another process, whose pace does not depend on how the harness was built.
    pub(super) fn post_repeatedly(&self, path: &str, body: &Value, count: usize) {
        let mut client = tools::program("node");
        client.arg(tools::root().join(SOURCES).join("client.mjs"));
        client.args([
            &self.url(path),
            TOKEN,
            &body.to_string(),
            &count.to_string(),
        ]);
        tools::passes(&mut client);
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.port.address())
    }
}

async fn send(request: RequestBuilder) -> anyhow::Result<Value> {
    let response = request.bearer_auth(TOKEN).timeout(TIMEOUT).send().await?;
    let (status, text) = (response.status(), response.text().await?);
    anyhow::ensure!(status.is_success(), "{status}: {text}");
    Ok(serde_json::from_str(&text)?)
}

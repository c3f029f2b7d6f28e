//! The job's configuration, and the request that it describes.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_plugin::{Header, Request, duration};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::status::Accepted;

const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
const CONTENT_TYPE: &str = "Content-Type";

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_TIMEOUT: Duration = Duration::from_millis(1);
const MAX_TIMEOUT: Duration = Duration::from_hours(24);

/// The configuration of an instance. No message quotes its URL, headers or body, which may be secret.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    url: String,
    method: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, Value>,
    body: Option<Value>,
    #[serde(default, deserialize_with = "timeout")]
    pub(crate) timeout: Option<Duration>,
    #[serde(default)]
    pub(crate) accepted_statuses: Accepted,
    expect_text: Option<String>,
    #[serde(default)]
    pub(crate) show_response: bool,
}

fn timeout<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    duration::deserialize_key("`timeout`", from).map(Some)
}

impl Config {
    pub(crate) fn url(&self) -> &str {
        self.url.trim()
    }

    pub(crate) fn method(&self) -> String {
        let default = if self.body.is_some() { "POST" } else { "GET" };
        let method = self.method.as_deref().unwrap_or(default);
        method.trim().to_ascii_uppercase()
    }

    fn has_header(&self, name: &str) -> bool {
        self.headers
            .keys()
            .any(|own| own.eq_ignore_ascii_case(name))
    }

    /// Whether the body lacks the text that it must have.
    pub(crate) fn misses_text(&self, body: &[u8]) -> bool {
        let expected = self.expect_text.as_deref();
        expected.is_some_and(|text| !String::from_utf8_lossy(body).contains(text))
    }

    /// Whether the job reads the body of the response.
    pub(crate) fn reads_body(&self) -> bool {
        self.show_response || self.expect_text.is_some()
    }

    /// The request of the run with this id.
    pub(crate) fn request(&self, run_id: &str) -> Request {
        let header = |name: &str, value: String| Header {
            name: name.to_owned(),
            value,
        };
        let configured = self.headers.iter();
        let mut headers = Vec::from_iter(configured.map(|(name, value)| header(name, text(value))));
        headers.push(header(IDEMPOTENCY_KEY, run_id.to_owned()));
        let is_json = self.body.as_ref().is_some_and(|body| !body.is_string());
        if is_json && !self.has_header(CONTENT_TYPE) {
            headers.push(header(CONTENT_TYPE, "application/json".to_owned()));
        }
        let timeout = self.timeout.unwrap_or(DEFAULT_TIMEOUT);
        Request {
            method: self.method(),
            url: self.url().to_owned(),
            headers,
            body: self.body.as_ref().map(text).unwrap_or_default().into(),
            timeout_ms: timeout.as_millis().try_into().unwrap_or(u32::MAX),
        }
    }

    /// The host checks the rest of the request, also in a preflight.
    pub(crate) fn check(&self) -> Result<(), String> {
        aedile_endpoint::origin(self.url())?;
        let method = self.method();
        if !METHODS.contains(&&*method) {
            return Err(format!("`method` must be one of {}", METHODS.join(", ")));
        }
        if self.body.is_some() && matches!(&*method, "GET" | "HEAD") {
            return Err(format!("`body` cannot be sent with {method}"));
        }
        match &self.expect_text {
            Some(text) if text.trim().is_empty() => {
                return Err("`expect-text` cannot be empty".to_owned());
            }
            Some(_) if method == "HEAD" => {
                return Err("`expect-text` cannot be used with HEAD, which gets no body".to_owned());
            }
            _ => {}
        }
        if self.has_header(IDEMPOTENCY_KEY) {
            return Err(format!(
                "`headers` cannot set {IDEMPOTENCY_KEY}, which is the run's id"
            ));
        }
        let range = MIN_TIMEOUT..=MAX_TIMEOUT;
        if self.timeout.is_some_and(|time| !range.contains(&time)) {
            return Err("`timeout` must be from 1ms to 24h".to_owned());
        }
        Ok(())
    }
}

/// A string as it is, and any other value as JSON.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

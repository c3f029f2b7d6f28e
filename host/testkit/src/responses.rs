//! Reads the HTTP responses of a plugin test from JSON Lines.

use aedile_engine::wit::{CallError, ErrorKind, Header, RecordHeader, Response};
use aedile_outbound::http::scripted::{Pattern, Responses, Script};
use reqwest::header::HeaderName;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::json_lines::{bytes, for_each_line, headers};

/// The responses of a file.
#[derive(Clone, Debug)]
pub struct TestResponses(pub(crate) Responses);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    url: String,
    method: Option<String>,
    status: Option<u16>,
    headers: Option<Box<RawValue>>,
    body: Option<Box<RawValue>>,
    #[serde(alias = "body_base64")]
    body_b64: Option<String>,
    error: Option<TransportError>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum TransportError {
    Timeout,
    Unavailable,
}

impl TestResponses {
    /// Parses one response per line.
    ///
    /// # Errors
    /// Names the first invalid line.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let mut script = Script::new();
        let example = r#"{"url": "https://example.com/feed", "body": "text"}"#;
        for_each_line(file, example, |line: Line| {
            let pattern = Pattern::new(line.method.as_deref(), line.url.trim());
            let results = script.entry(pattern.map_err(|error| error.message)?);
            results.or_default().push(match line.error {
                Some(error) => Err(line.failure(error)?),
                None => Ok(line.response()?),
            });
            Ok(())
        })?;
        Ok(Self(Responses::new(script)))
    }
}

impl Line {
    fn failure(&self, error: TransportError) -> Result<CallError, &'static str> {
        let has_body = self.body.is_some() || self.body_b64.is_some();
        if has_body || self.status.is_some() || self.headers.is_some() {
            return Err("a line with `error` has no status, headers or body");
        }
        Ok(match error {
            TransportError::Timeout => CallError::new(ErrorKind::Timeout, "a scripted timeout"),
            TransportError::Unavailable => {
                CallError::new(ErrorKind::Unavailable, "a scripted outage")
            }
        })
    }

    fn response(self) -> Result<Response, String> {
        let status @ 200..=599 = self.status.unwrap_or(200) else {
            return Err("`status` must be from 200 to 599".to_owned());
        };
        let header = |RecordHeader { name, value }| Header {
            name: name.to_ascii_lowercase(),
            value: String::from_utf8_lossy(&value.unwrap_or_default()).into_owned(),
        };
        let headers = headers(self.headers.as_deref().map_or("{}", RawValue::get))?;
        let mut names = headers.iter().map(|header| &header.name);
        if let Some(name) = names.find(|name| name.parse::<HeaderName>().is_err()) {
            return Err(format!("{name:?} is not a valid header name"));
        }
        Ok(Response {
            status,
            headers: headers.into_iter().map(header).collect(),
            body: bytes("body", self.body, self.body_b64)?.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use aedile_engine::wit::Request;
    use aedile_outbound::http::CheckedRequest;

    use super::*;

    fn request(method: &str, path: &str) -> CheckedRequest {
        let request = Request {
            method: method.to_owned(),
            url: format!("https://example.com{path}"),
            headers: Vec::new(),
            body: Vec::new(),
            timeout_ms: 0,
        };
        CheckedRequest::new(request).expect("valid")
    }

    #[test]
    fn the_most_specific_lines_answer_in_order_and_the_last_repeats() {
        let file = br#"
            {"url": "https://example.com/feed", "body": "any"}
            {"url": "https://EXAMPLE.com:443/feed?b=x y&a=1", "error": "timeout"}
            {"url": "https://example.com/feed?a=1&b=x%20y", "body": {"n": 1}}
            {"url": "https://example.com/feed", "method": "post", "body_b64": "b2s="}"#;
        let TestResponses(mut responses) = TestResponses::parse(file).expect("valid");
        for (method, path, expected) in [
            ("GET", "/feed?a=1&b=x+y", Some(Err(ErrorKind::Timeout))),
            ("GET", "/feed?a=1&b=x+y", Some(Ok(r#"{"n": 1}"#))),
            ("GET", "/feed?a=1&b=x+y", Some(Ok(r#"{"n": 1}"#))),
            ("GET", "/feed?a=2", Some(Ok("any"))),
            ("POST", "/feed", Some(Ok("ok"))),
            ("GET", "/feed/", None),
        ] {
            let found = responses.answer(&request(method, path));
            let found = found.map(|result| {
                result
                    .map(|response| response.body)
                    .map_err(|error| error.kind)
            });
            assert_eq!(
                found,
                expected.map(|result| result.map(Vec::from)),
                "{path}"
            );
        }
        assert_eq!(
            responses.describe(&request("GET", "/hook/0123456789abcdef?key=k&a=3")),
            "GET https://example.com/hook/***?a=3&key=***"
        );
    }

    #[test]
    fn a_repeated_tick_gets_a_page_again_only_for_the_same_cursor() {
        let line = |page| format!(r#"{{"url": "https://example.com/feed", "body": {page}}}"#);
        let file = [1, 2, 3].map(line).join("\n");
        let TestResponses(start) = TestResponses::parse(file.as_bytes()).expect("valid");
        for (path, page) in [("/feed?after=0", b"1"), ("/feed?after=1", b"2")] {
            let mut responses = start.clone();
            responses.answer(&request("GET", "/feed?after=0"));
            responses.rewind(&start);
            let response = responses.answer(&request("GET", path)).expect("scripted");
            assert_eq!(response.expect("a page").body, page);
        }
    }

    #[test]
    fn a_bad_line_is_named_by_its_number() {
        for line in [
            "[]",
            r#"{"body": 1}"#,
            r#"{"url": "/feed"}"#,
            r#"{"url": "http://a", "method": "FETCH"}"#,
            r#"{"url": "http://a", "status": 20}"#,
            r#"{"url": "http://a", "headers": {"a b": "c"}}"#,
            r#"{"url": "http://a", "bdy": 1}"#,
            r#"{"url": "http://a", "error": "timeout", "status": 500}"#,
        ] {
            let file = format!("\u{feff}{{\"url\": \"http://a\"}}\r\n\r\n{line}");
            let error = TestResponses::parse(file.as_bytes()).expect_err(line);
            assert!(error.starts_with("line 3: "), "{error}");
        }
    }
}

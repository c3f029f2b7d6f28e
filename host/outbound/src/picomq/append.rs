//! Creates streams, and encodes and appends records.

use std::collections::BTreeSet;

use aedile_engine::wit::{AppendError, CallError, ErrorKind, NewRecord};
use aedile_state::State;
use aedile_state::names::has_envelopes;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use reqwest::header::{CONTENT_TYPE, HeaderValue};
use reqwest::{Response, StatusCode, Url};
use serde_json::{Value, json};

use super::{PicomqApi, Route, header};

const BATCH_TYPE: &str = "application/vnd.picomq.batch+json";

/// What a server's records can hold. PicoMQ silently drops the fields that it does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordFormat {
    /// Up to PicoMQ 0.1.0: a body, and text headers with distinct names.
    Envelope,
    /// PicoMQ 0.1.1 adds keys and binary headers.
    Keyed,
    /// PicoMQ 0.1.2 has a list of headers, and null values.
    Nullable,
}

impl RecordFormat {
    /// The format of a registered name.
    pub fn of(state: &State, name: &str) -> Self {
        match state.kv_get(name) {
            Some(record) if has_envelopes(record) => Self::Envelope,
            Some(_) => Self::Keyed,
            None => Self::Nullable,
        }
    }

    /// The body of a request. Fails if any part of a record would be lost.
    pub fn encode(self, records: &[NewRecord]) -> Result<Bytes, CallError> {
        let mut encoded = Vec::with_capacity(records.len());
        for (index, record) in records.iter().enumerate() {
            encoded.push(self.encode_record(record).map_err(|what| {
                let text = format!("the record at index {index} has {what}, which this version of PicoMQ cannot store");
                CallError::new(ErrorKind::Unsupported, text)
            })?);
        }
        Ok(Value::from_iter([("records", encoded)]).to_string().into())
    }

    fn encode_record(self, record: &NewRecord) -> Result<Value, &'static str> {
        let require = |format, what| if self >= format { Ok(()) } else { Err(what) };
        let mut fields = json!({});
        match &record.body {
            Some(body) => fields["body_b64"] = STANDARD.encode(body).into(),
            None => require(Self::Nullable, "no body")?,
        }
        if let Some(key) = &record.key {
            require(Self::Keyed, "a key")?;
            fields["key_b64"] = STANDARD.encode(key).into();
        }
        if self == Self::Nullable {
            let headers = record.headers.iter().map(|header| {
                let value = header.value.as_ref().map(|value| STANDARD.encode(value));
                json!({ "name": header.name, "value_b64": value })
            });
            fields["headers"] = headers.collect();
            return Ok(fields);
        }
        let mut names = BTreeSet::new();
        for header in &record.headers {
            if !names.insert(&header.name) {
                return Err("a repeated header");
            }
            let value = header.value.as_ref().ok_or("a header without a value")?;
            if let Ok(text) = str::from_utf8(value) {
                fields["headers"][&header.name] = text.into();
            } else {
                require(Self::Keyed, "a binary header")?;
                fields["headers_b64"][&header.name] = STANDARD.encode(value).into();
            }
        }
        Ok(fields)
    }
}

impl PicomqApi {
    /// Creates a stream, unless its name exists. Any node accepts this request.
    pub async fn create(&self, route: &Route, content_type: HeaderValue) -> Result<(), CallError> {
        let request = self.0.client.put(route.url(&self.0.base));
        let request = request
            .header(CONTENT_TYPE, content_type)
            .header("Content-Length", 0);
        let response = request.send().await;
        let response = response
            .map_err(|error| CallError::new(ErrorKind::Unavailable, super::describe(&error)))?;
        match response.status() {
            StatusCode::CREATED | StatusCode::OK | StatusCode::CONFLICT => Ok(()),
            _ => Err(refused(&response, "Create")),
        }
    }

    /// Appends an encoded batch if the stream ends at `offset`, and returns its new end.
    pub async fn append(
        &self,
        route: &Route,
        state: &State,
        offset: u64,
        batch: Bytes,
    ) -> Result<u64, AppendError> {
        let mut response = self.post(route.url(&self.0.base), offset, &batch).await?;
        if response.status() == StatusCode::TEMPORARY_REDIRECT {
            let owner = self.redirect_target(&response, route, state);
            let owner = owner.map_err(|refusal| AppendError::Failed(refusal.into()))?;
            response = self.post(route.url(&owner), offset, &batch).await?;
        }
        let start = header(&response, "Pico-Start-Seq");
        match (
            response.status().as_u16(),
            header(&response, "Pico-Next-Seq"),
        ) {
            (200, Some(end)) if start == Some(offset) => Ok(end),
            (412, Some(end)) => Err(AppendError::WrongOffset(end)),
            (300..500, _) => Err(AppendError::Failed(refused(&response, "Append"))),
            // A gateway can send any server error after it has forwarded the request.
            _ => Err(AppendError::Unknown(format!(
                "{} answered {} without confirming the append",
                response.url(),
                response.status()
            ))),
        }
    }

    async fn post(&self, url: Url, offset: u64, batch: &Bytes) -> Result<Response, AppendError> {
        let request = self.0.client.post(url).body(batch.clone());
        let request = request
            .header(CONTENT_TYPE, BATCH_TYPE)
            .header("Pico-Match-Seq", offset);
        request.send().await.map_err(|error| {
            let reason = super::describe(&error);
            if error.is_connect() {
                AppendError::Failed(CallError::new(ErrorKind::Unavailable, reason))
            } else {
                AppendError::Unknown(reason)
            }
        })
    }
}

fn refused(response: &Response, operation: &str) -> CallError {
    let mut text = format!("{} answered {}", response.url(), response.status());
    let kind = match response.status() {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            text = format!("{text}; --picomq-token must allow the operation {operation}");
            ErrorKind::Denied
        }
        StatusCode::CONFLICT if header(response, "Pico-Closed") == Some(true) => {
            text.push_str("; the stream is sealed");
            ErrorKind::Denied
        }
        // PicoMQ 0.1.2 answers 503 for a move.
        StatusCode::CONFLICT => {
            text.push_str("; the stream is moving to another node or, if this lasts, belongs to another protocol");
            ErrorKind::Unavailable
        }
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => ErrorKind::InvalidArgument,
        StatusCode::NOT_FOUND => ErrorKind::NotFound,
        StatusCode::PAYLOAD_TOO_LARGE => ErrorKind::LimitExceeded,
        _ => ErrorKind::Unavailable,
    };
    CallError::new(kind, text)
}

#[cfg(test)]
mod tests {
    use aedile_engine::wit::RecordHeader;

    use super::RecordFormat::{Envelope, Keyed, Nullable};
    use super::*;

    fn record(values: &[Option<u8>]) -> NewRecord {
        let header = |value: &Option<u8>| RecordHeader {
            name: "h".to_owned(),
            value: value.map(|byte| vec![byte]),
        };
        NewRecord {
            key: None,
            headers: values.iter().map(header).collect(),
            body: Some(Vec::new()),
        }
    }

    #[test]
    fn a_record_is_refused_by_every_format_that_would_lose_part_of_it() {
        let listed = |value: Option<&str>| json!({"name": "h", "value_b64": value});
        for (record, oldest, expected) in [
            (
                record(&[Some(b'a')]),
                Envelope,
                json!({"body_b64": "", "headers": {"h": "a"}}),
            ),
            (
                record(&[Some(255)]),
                Keyed,
                json!({"body_b64": "", "headers_b64": {"h": "/w=="}}),
            ),
            (
                NewRecord {
                    key: Some(vec![255]),
                    ..record(&[])
                },
                Keyed,
                json!({"body_b64": "", "key_b64": "/w=="}),
            ),
            (
                NewRecord {
                    body: None,
                    ..record(&[])
                },
                Nullable,
                json!({"headers": []}),
            ),
            (
                record(&[None]),
                Nullable,
                json!({"body_b64": "", "headers": [listed(None)]}),
            ),
            (
                record(&[Some(0); 2]),
                Nullable,
                json!({"body_b64": "", "headers": vec![listed(Some("AA==")); 2]}),
            ),
        ] {
            assert_eq!(oldest.encode_record(&record), Ok(expected));
            for format in [Envelope, Keyed, Nullable] {
                assert_eq!(
                    format.encode_record(&record).is_ok(),
                    format >= oldest,
                    "{record:?}"
                );
            }
        }
    }
}

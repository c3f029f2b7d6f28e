//! Fetches and decodes records.
//!
//! The JSON format is used because PicoMQ has changed the binary one without changing its version.

use std::collections::BTreeMap;
use std::ops::Range;

use aedile_engine::wit::{CallError, ErrorKind, RecordHeader, StreamRecord};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{StatusCode, Url};
use serde::Deserialize;

use super::batch_start::INSIDE_BATCH;
use super::{PicomqApi, header, refusal};

/// JSON takes up to six bytes for one, and PicoMQ can exceed the requested size by a record.
const RESPONSE_FACTOR: usize = 8;

/// Consecutive records, and the offset that follows them.
pub type Batch = (Vec<StreamRecord>, u64);

impl PicomqApi {
    /// Reads up to `limit` records that fit in `max_bytes`, from an offset before the stream's end.
    pub async fn read(
        &self,
        url: Url,
        offset: u64,
        limit: usize,
        max_bytes: usize,
    ) -> Result<Batch, CallError> {
        let (mut records, next) = match self.get(&url, offset, limit, max_bytes).await? {
            Some(batch) => batch,
            None => self.get_from_batch_start(&url, offset, limit).await?,
        };
        self.0.batch_starts.note_last(&url, &records);
        records.retain(|record| record.offset >= offset);
        fit((records, next), limit, max_bytes)
    }

    /// `None` if the node cannot start a read at this offset.
    pub(super) async fn get(
        &self,
        url: &Url,
        offset: u64,
        limit: usize,
        max_bytes: usize,
    ) -> Result<Option<Batch>, CallError> {
        let mut url = url.clone();
        url.query_pairs_mut()
            .append_pair("format", "json")
            .append_pair("seq", &offset.to_string())
            .append_pair("count", &limit.to_string())
            .append_pair("bytes", &(max_bytes / 2).to_string());
        let transport = |error| unavailable(super::describe(&error));
        // PicoMQ lets gateways cache reads, but the name may have led to another stream then.
        let request = self.0.client.get(url).header("Cache-Control", "no-cache");
        let mut response = request.send().await.map_err(transport)?;
        if response.status() != StatusCode::OK {
            let refused = refusal(&response);
            let text = response.chunk().await.ok().flatten().unwrap_or_default();
            if String::from_utf8_lossy(&text).contains(INSIDE_BATCH) {
                return Ok(None);
            }
            return Err(refused.into());
        }
        let next = header(&response, "Pico-Next-Seq");
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(transport)? {
            if body.len() + chunk.len() > RESPONSE_FACTOR * max_bytes {
                return Err(too_large(offset, max_bytes));
            }
            body.extend_from_slice(&chunk);
        }
        let batch = decode(&body).zip(next);
        let batch = batch.filter(|(records, next)| is_ordered(records, offset..*next));
        let batch = batch.ok_or_else(|| {
            unavailable(format!(
                "PicoMQ's response for offset {} is not a batch of records from there",
                offset
            ))
        })?;
        Ok(Some(batch))
    }
}

fn unavailable(message: String) -> CallError {
    CallError::new(ErrorKind::Unavailable, message)
}

fn too_large(offset: u64, max_bytes: usize) -> CallError {
    CallError::new(
        ErrorKind::ResponseTooLarge,
        format!(
            "`records.read` cannot return the records at offset {offset}: one exceeds the job's \
             host-call-bytes limit of {max_bytes} bytes"
        ),
    )
}

/// Whether the batch advances, and its records ascend within it.
fn is_ordered(records: &[StreamRecord], offsets: Range<u64>) -> bool {
    !offsets.is_empty()
        && records.is_sorted_by(|a, b| a.offset < b.offset)
        && records
            .iter()
            .all(|record| offsets.contains(&record.offset))
}

/// Keeps the first records that fit in a page.
pub fn fit((mut records, next): Batch, limit: usize, max_bytes: usize) -> Result<Batch, CallError> {
    let (mut count, mut total) = (0, 0);
    for record in records.iter().take(limit) {
        total += size(record);
        if total > max_bytes {
            break;
        }
        count += 1;
    }
    let next = records.get(count).map_or(next, |record| record.offset);
    if count == 0 && !records.is_empty() {
        return Err(too_large(next, max_bytes));
    }
    records.truncate(count);
    Ok((records, next))
}

/// The bytes that a record takes in memory.
fn size(record: &StreamRecord) -> usize {
    let mut size =
        size_of::<StreamRecord>() + length(record.key.as_deref()) + length(record.body.as_deref());
    for header in &record.headers {
        size += size_of::<RecordHeader>() + header.name.len() + length(header.value.as_deref());
    }
    size
}

fn length(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(0, <[u8]>::len)
}

/// A field is text under its own name, or Base64 under that name with `_b64`.
#[derive(Deserialize)]
struct Encoded {
    seq: u64,
    timestamp: i64,
    key: Option<String>,
    key_b64: Option<String>,
    headers: Option<Headers>,
    /// Only in PicoMQ 0.1.1.
    #[serde(default)]
    headers_b64: BTreeMap<String, String>,
    body: Option<String>,
    body_b64: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Headers {
    /// Up to PicoMQ 0.1.1.
    ByName(BTreeMap<String, String>),
    Listed(Vec<EncodedHeader>),
}

#[derive(Deserialize)]
struct EncodedHeader {
    name: String,
    value: Option<String>,
    value_b64: Option<String>,
}

fn decode(body: &[u8]) -> Option<Vec<StreamRecord>> {
    let records: Vec<Encoded> = serde_json::from_slice(body).ok()?;
    records
        .into_iter()
        .map(|record| record.decode().ok())
        .collect()
}

impl Encoded {
    fn decode(self) -> Result<StreamRecord, base64::DecodeError> {
        let mut headers = Vec::new();
        match self.headers {
            Some(Headers::ByName(all)) => {
                for (name, text) in all {
                    let value = Some(text.into_bytes());
                    headers.push(RecordHeader { name, value });
                }
            }
            Some(Headers::Listed(all)) => {
                for header in all {
                    let (name, value) = (header.name, bytes(header.value, header.value_b64)?);
                    headers.push(RecordHeader { name, value });
                }
            }
            None => {}
        }
        for (name, base64) in self.headers_b64 {
            let value = Some(STANDARD.decode(base64)?);
            headers.push(RecordHeader { name, value });
        }
        Ok(StreamRecord {
            offset: self.seq,
            timestamp: self.timestamp,
            key: bytes(self.key, self.key_b64)?,
            headers,
            body: bytes(self.body, self.body_b64)?,
        })
    }
}

fn bytes(
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Vec<u8>>, base64::DecodeError> {
    match base64 {
        Some(base64) => STANDARD.decode(base64).map(Some),
        None => Ok(text.map(String::into_bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(offset: u64, size: usize) -> StreamRecord {
        StreamRecord {
            offset,
            timestamp: 5,
            key: None,
            headers: Vec::new(),
            body: Some(vec![0; size]),
        }
    }

    #[test]
    fn the_format_of_every_release_is_decoded() {
        let header = |name: &str, value: Option<&[u8]>| RecordHeader {
            name: name.to_owned(),
            value: value.map(<[u8]>::to_vec),
        };
        let text = header("a", Some(b"b"));
        let binary = header("c", Some(&[255]));
        for (fields, key, headers, body) in [
            (
                r#""headers":{"a":"b"},"body":"é""#,
                None,
                vec![text.clone()],
                Some("é".as_bytes()),
            ),
            (
                r#""key":"k","headers":{"a":"b"},"headers_b64":{"c":"/w=="},"body_b64":"/w==""#,
                Some(&b"k"[..]),
                vec![text, binary.clone()],
                Some(&[255]),
            ),
            (
                r#""key_b64":"/w==","headers":[{"name":"c","value_b64":"/w=="},{"name":"c","value":null}],"body":null"#,
                Some(&[255]),
                vec![binary, header("c", None)],
                None,
            ),
        ] {
            let expected = StreamRecord {
                key: key.map(<[u8]>::to_vec),
                headers,
                body: body.map(<[u8]>::to_vec),
                ..record(u64::MAX, 0)
            };
            let text = format!(r#"[{{"seq":{},"timestamp":5,{fields}}}]"#, u64::MAX);
            assert_eq!(decode(text.as_bytes()), Some(vec![expected]));
        }
        for damaged in [
            "",
            "{}",
            r#"[{"seq":1}]"#,
            r#"[{"seq":1,"timestamp":1,"body_b64":"?"}]"#,
        ] {
            assert_eq!(decode(damaged.as_bytes()), None, "{damaged}");
        }
    }

    #[test]
    fn a_shortened_page_continues_at_the_first_omitted_record() {
        let batch = || (vec![record(3, 1000), record(7, 1000), record(8, 9000)], 12);
        let page = |limit, max_bytes| {
            fit(batch(), limit, max_bytes).map(|(records, next)| (records.len(), next))
        };
        assert_eq!(page(10, 20_000), Ok((3, 12)));
        assert_eq!(page(10, 4096), Ok((2, 8)));
        assert_eq!(page(1, 4096), Ok((1, 7)));
        assert_eq!(page(10, 1000), Err(too_large(3, 1000)));
    }

    #[test]
    fn a_batch_must_advance_and_stay_in_its_range() {
        let records = [record(3, 0), record(5, 0)];
        assert!(is_ordered(&records, 2..6) && is_ordered(&[], 2..6));
        assert!(
            !is_ordered(&records, 4..6) && !is_ordered(&records, 3..5) && !is_ordered(&[], 3..3)
        );
        assert!(!is_ordered(&[record(3, 0), record(3, 0)], 2..6));
    }
}

//! Works around PicoMQ 257c9d2, which cannot start a read inside a batch that is only in its
//! write-ahead log. By default that can last for days. The read is repeated from the batch's start.

use std::collections::BTreeMap;
use std::sync::Mutex;

use aedile_control::model::lock;
use aedile_engine::wit::{CallError, ErrorKind, StreamRecord};
use reqwest::Url;

use super::PicomqApi;
use super::records::Batch;

/// Part of PicoMQ's error for such a read.
pub(super) const INSIDE_BATCH: &str = "expect load blocks";
/// How far back a start is sought.
const MAX_DISTANCE: u64 = 20_000;
/// Makes a request ask for the 4 MiB that PicoMQ returns at most.
const MAX_BYTES: usize = 8 << 20;
const MAX_STREAMS: usize = 1024;

/// For each stream, where the next search begins. A wrong entry only costs requests.
#[derive(Debug, Default)]
pub(super) struct BatchStarts(Mutex<BTreeMap<Url, u64>>);

impl BatchStarts {
    /// Notes where the last batch of a response starts. A batch's records share their timestamp.
    pub(super) fn note_last(&self, url: &Url, records: &[StreamRecord]) {
        if let Some(last) = records
            .chunk_by(|a, b| a.timestamp == b.timestamp)
            .next_back()
        {
            self.set(url, last[0].offset);
        }
    }

    fn set(&self, url: &Url, offset: u64) {
        let mut starts = lock(&self.0);
        if starts.len() >= MAX_STREAMS {
            starts.clear();
        }
        starts.insert(url.clone(), offset);
    }
}

impl PicomqApi {
    /// Reads from an earlier offset, up to `limit` records past `offset`. If this is cancelled, the
    /// next call continues its search.
    pub(super) async fn get_from_batch_start(
        &self,
        url: &Url,
        offset: u64,
        limit: usize,
    ) -> Result<Batch, CallError> {
        let starts = &self.0.batch_starts;
        let mut candidates = offset.saturating_sub(MAX_DISTANCE)..offset;
        if let Some(known) = lock(&starts.0).remove(url)
            && candidates.contains(&known)
        {
            candidates.end = known + 1;
        }
        for start in candidates.rev() {
            let count = limit + (offset - start) as usize;
            match self.get(url, start, count, MAX_BYTES).await {
                Ok(None) => starts.set(url, start),
                Ok(Some((records, next))) if next > offset => return Ok((records, next)),
                Ok(Some(_)) | Err(_) => break,
            }
        }
        lock(&starts.0).remove(url);
        let message = format!(
            "PicoMQ cannot read {url} from offset {offset} until it has uploaded its write-ahead log; \
             see its --wal-upload-interval-ms"
        );
        Err(CallError::new(ErrorKind::Unavailable, message))
    }
}

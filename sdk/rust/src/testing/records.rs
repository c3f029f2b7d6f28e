//! The test host's named streams and their records.

use super::external::not_found;
use super::state::page;
use super::{CALL_BYTES, Host};
use crate::{
    AppendError, CallError, ErrorKind, Job, NewRecord, RecordHeader, RecordPage, Stream,
    StreamDescription, StreamId, StreamRecord,
};

const NAME_BYTES: usize = 250;
const BATCH_RECORDS: usize = 10_000;
const BATCH_BYTES: usize = 4 << 20;

impl Host {
    /// Adds an empty stream. Adding a name again gives it another partition.
    pub fn add_stream(&mut self, name: &str) -> StreamId {
        let names = &mut self.external.get_mut().names;
        let last = names.keys().chain(self.state.streams.keys()).max();
        let id = last.map_or(0, |last| last + 1);
        names.insert(id, name.to_owned());
        let stream = Stream {
            id,
            epoch: 0,
            start_offset: 0,
            end_offset: 0,
            opened: true,
            node: 1,
        };
        self.state.streams.insert(id, stream);
        id
    }

    /// Appends records as another producer would.
    ///
    /// # Panics
    /// If the stream does not exist.
    pub fn add_records(&mut self, id: StreamId, records: impl IntoIterator<Item = NewRecord>) {
        let end = self
            .read_page(id, 0, 0)
            .expect("the stream exists")
            .end_offset;
        let timestamp = self.now();
        let stored = self.external().records.entry(id).or_default();
        for (offset, NewRecord { key, headers, body }) in (end..).zip(records) {
            stored.push(StreamRecord {
                offset,
                timestamp,
                key,
                headers,
                body,
            });
        }
    }

    /// Every record that was appended to a name, partition by partition.
    #[must_use]
    pub fn records(&self, name: &str) -> Vec<StreamRecord> {
        let external = self.external.borrow();
        let partitions = external.partitions(&self.state, name);
        let lists = partitions.iter().filter_map(|id| external.records.get(id));
        lists.flatten().cloned().collect()
    }

    /// The settings of a name, for a test to change. Its `partitions` are ignored.
    pub fn stream_settings(&mut self, name: &str) -> &mut StreamDescription {
        let settings = self.external().settings.entry(name.to_owned());
        settings.or_insert_with(|| default_settings(name))
    }

    pub(super) fn describe(&self, name: &str) -> Option<StreamDescription> {
        let name = &canonical(name);
        let external = self.external.borrow();
        let partitions = external.partitions(&self.view, name);
        if partitions.is_empty() || is_internal(name) {
            return None;
        }
        let settings = external.settings.get(name).cloned();
        Some(StreamDescription {
            partitions,
            ..settings.unwrap_or_else(|| default_settings(name))
        })
    }

    pub(super) fn read_page(
        &self,
        id: StreamId,
        offset: u64,
        limit: u32,
    ) -> Result<RecordPage, CallError> {
        self.name_of(id)?;
        let stream = self.state.streams[&id];
        let external = self.external.borrow();
        let all = external.records.get(&id).map_or(&[][..], Vec::as_slice);
        let end_offset = all
            .last()
            .map_or(0, |last| last.offset + 1)
            .max(stream.end_offset);
        if offset > end_offset {
            let message =
                format!("offset {offset} is past the end of stream {id}, which is {end_offset}");
            return Err(CallError::new(ErrorKind::InvalidArgument, message));
        }
        let offset = offset.max(stream.start_offset);
        let rest = &all[all.partition_point(|record| record.offset < offset)..];
        let mut items = Vec::new();
        let mut bytes = 0;
        for record in rest.iter().take(page(limit)) {
            bytes += size(&record.key, &record.headers, &record.body);
            if bytes <= CALL_BYTES {
                items.push(record.clone());
            } else if items.is_empty() {
                let message = format!("the record at offset {} exceeds 1 MiB", record.offset);
                return Err(CallError::new(ErrorKind::ResponseTooLarge, message));
            }
        }
        let next_offset = match limit {
            0 => offset,
            _ => rest.get(items.len()).map_or(end_offset, |next| next.offset),
        };
        Ok(RecordPage {
            items,
            next_offset,
            start_offset: stream.start_offset,
            end_offset,
        })
    }

    pub(super) fn create(&mut self, name: &str, content_type: &str) -> Result<StreamId, CallError> {
        let name = &canonical(name);
        self.check_granted(name)?;
        let invalid = |message| Err(CallError::new(ErrorKind::InvalidArgument, message));
        if !content_type.is_ascii() || !content_type.contains('/') {
            return invalid(format!("{content_type:?} is not a content type"));
        }
        if let Some(&id) = self.external.borrow().partitions(&self.state, name).first() {
            return Ok(id);
        }
        if !is_valid_new_name(name) {
            return invalid(format!("{name:?} is not a valid name for a new stream"));
        }
        *self.stream_settings(name) = StreamDescription {
            content_type: content_type.to_owned(),
            ..default_settings(name)
        };
        Ok(self.add_stream(name))
    }

    pub(super) fn append(
        &mut self,
        id: StreamId,
        offset: u64,
        items: &[NewRecord],
    ) -> Result<u64, AppendError> {
        let end = self.check_append(id, items).map_err(AppendError::Failed)?;
        if offset != end {
            return Err(AppendError::WrongOffset(end));
        }
        self.add_records(id, items.iter().cloned());
        if self.external().unconfirmed_appends > 0 {
            self.external().unconfirmed_appends -= 1;
            return Err(AppendError::Unknown("the response was lost".to_owned()));
        }
        Ok(end + items.len() as u64)
    }

    /// Returns the stream's end offset if it accepts this batch.
    fn check_append(&mut self, id: StreamId, items: &[NewRecord]) -> Result<u64, CallError> {
        self.check()?;
        check_batch(items)?;
        let name = self.name_of(id)?;
        self.check_granted(&name)?;
        if self.stream_settings(&name).sealed {
            return Err(CallError::new(
                ErrorKind::Denied,
                format!("{name:?} is sealed"),
            ));
        }
        Ok(self.read_page(id, 0, 0)?.end_offset)
    }

    fn check_granted(&self, name: &str) -> Result<(), CallError> {
        let granted = match &self.external.borrow().append_prefixes {
            Some(prefixes) => prefixes.iter().any(|prefix| name.starts_with(prefix)),
            None => true,
        };
        if granted && !is_internal(name) {
            return Ok(());
        }
        let message = format!("no `records.append` grant covers {name:?}");
        Err(CallError::new(ErrorKind::Denied, message))
    }

    /// The name of a stream that plugins may use.
    fn name_of(&self, id: StreamId) -> Result<String, CallError> {
        match self.external.borrow().names.get(&id) {
            Some(name) if is_internal(name) => {
                let message = format!("stream {id} is internal to PicoMQ");
                Err(CallError::new(ErrorKind::Denied, message))
            }
            Some(name) if self.state.streams.contains_key(&id) => Ok(name.clone()),
            _ => Err(not_found(&format!("a named stream with the id {id}"))),
        }
    }
}

/// A name with its leading slash, which a plugin may omit.
fn canonical(name: &str) -> String {
    format!("/{}", name.strip_prefix('/').unwrap_or(name))
}

fn is_internal(name: &str) -> bool {
    !name.starts_with('/') || name.starts_with("/_")
}

fn is_valid_new_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-._~:@=+,".contains(c);
    let mut segments = name.split('/').skip(1);
    name.len() <= NAME_BYTES
        && name.chars().all(is_plain)
        && !segments.any(|segment| matches!(segment, "" | "." | ".."))
}

fn default_settings(name: &str) -> StreamDescription {
    StreamDescription {
        name: name.to_owned(),
        partitions: Vec::new(),
        content_type: "application/octet-stream".to_owned(),
        ttl_ms: None,
        expires_at: None,
        retention_ms: None,
        retention_bytes: None,
        sealed: false,
    }
}

fn check_batch(items: &[NewRecord]) -> Result<(), CallError> {
    let sizes = items
        .iter()
        .map(|item| size(&item.key, &item.headers, &item.body));
    let Some(largest) = sizes.clone().max() else {
        return Err(CallError::new(
            ErrorKind::InvalidArgument,
            "the batch has no records",
        ));
    };
    if items.len() > BATCH_RECORDS || largest > CALL_BYTES || sizes.sum::<usize>() > BATCH_BYTES {
        let message = "a batch may have 10000 records and 4 MiB, and a record 1 MiB";
        return Err(CallError::new(ErrorKind::LimitExceeded, message));
    }
    Ok(())
}

fn size(key: &Option<Vec<u8>>, headers: &[RecordHeader], body: &Option<Vec<u8>>) -> usize {
    let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let headers = headers
        .iter()
        .map(|header| header.name.len() + length(&header.value));
    length(key) + headers.sum::<usize>() + length(body)
}

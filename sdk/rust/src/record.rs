//! Builds and inspects records.

use crate::{NewRecord, RecordHeader, StreamRecord};

impl StreamRecord {
    /// The value of the last header with this name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let header = self.headers.iter().rfind(|header| header.name == name)?;
        header.value.as_deref()
    }
}

impl NewRecord {
    /// A record without a key or headers.
    #[must_use]
    pub fn new(body: impl Into<Vec<u8>>) -> Self {
        Self {
            key: None,
            headers: Vec::new(),
            body: Some(body.into()),
        }
    }

    /// Sets a header, replacing any of the same name.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: impl Into<Vec<u8>>) -> Self {
        self.headers.retain(|header| header.name != name);
        self.headers.push(RecordHeader {
            name: name.to_owned(),
            value: Some(value.into()),
        });
        self
    }
}

/// Keeps the key, the headers and the body.
impl From<StreamRecord> for NewRecord {
    fn from(record: StreamRecord) -> Self {
        Self {
            key: record.key,
            headers: record.headers,
            body: record.body,
        }
    }
}

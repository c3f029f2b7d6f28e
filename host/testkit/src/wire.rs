//! Measures host call values by their size in host memory, as `limits.host-call-bytes`
//! does.

use aedile_engine::wit::{
    Answer, AppendError, Archive, AttemptInfo, BucketEntry, CallError, Compaction, Copied, Counts,
    DeleteOutcome, Exchanged, Extent, Header, HostError, Incident, JobHealth, KvEntry, Mark,
    NewRecord, Node, NodeStatus, Object, OperatorRetry, Put, ReadableStream, ReclaimedParts,
    RecordHeader, RecordPage, Refusal, Request, Reservation, Response, Rollback, RunInfo,
    RunTotals, RunTrigger, SqlColumn, SqlError, SqlResultSet, SqlStart, SqlValue, Stored, Stream,
    StreamAt, StreamDescription, StreamEnd, StreamObject, StreamRecord, StreamUsage, Sweep,
    Transfer, Trim, Upload, UploadPage, Version, VersionPage,
};
use aedile_engine::{Fatal, SqlCall, SqlReply, SqlRequest};

/// A value passed between plugin and host.
pub(crate) trait Wire {
    /// The heap bytes that the value owns.
    fn heap(&self) -> usize;

    /// The total of inline and heap bytes.
    fn wire(&self) -> usize
    where
        Self: Sized,
    {
        size_of::<Self>() + self.heap()
    }
}

macro_rules! flat {
    ($($type:ty),*) => { $(impl Wire for $type { fn heap(&self) -> usize { 0 } })* };
}

flat!(
    (),
    Copied,
    Extent,
    u8,
    u32,
    u64,
    Counts,
    Mark,
    NodeStatus,
    Object,
    Reservation,
    RunTotals,
    RunTrigger,
    Stream,
    StreamAt,
    StreamEnd,
    StreamObject,
    Transfer,
    Trim
);

impl Wire for String {
    fn heap(&self) -> usize {
        self.len()
    }
}

impl<T: Wire> Wire for Vec<T> {
    fn heap(&self) -> usize {
        self.iter().map(Wire::wire).sum()
    }
}

impl<T: Wire> Wire for Option<T> {
    fn heap(&self) -> usize {
        self.as_ref().map_or(0, Wire::heap)
    }
}

/// Implements [`Wire`] for records, given the fields that own heap memory.
macro_rules! records {
    ($($type:ty: $($field:ident),+;)*) => {
        $(impl Wire for $type {
            fn heap(&self) -> usize {
                [$(self.$field.heap()),+].iter().sum()
            }
        })*
    };
}

records! {
    Archive: problem;
    AttemptInfo: retry;
    BucketEntry: key;
    CallError: message;
    Compaction: objects;
    Exchanged: response, redirected_to;
    Header: name, value;
    Incident: reason;
    JobHealth: name, reason, resolved, rollback;
    KvEntry: key, value;
    NewRecord: key, headers, body;
    Node: http_address;
    OperatorRetry: id;
    Put: key, value;
    ReadableStream: usage;
    ReclaimedParts: problem;
    RecordHeader: name, value;
    RecordPage: items;
    Request: method, url, headers, body;
    Response: headers, body;
    Rollback: reason;
    RunInfo: id;
    SqlColumn: name, type_name;
    SqlError: message, sqlstate;
    SqlRequest: database, call;
    SqlResultSet: columns, rows;
    Stored: key;
    StreamDescription: name, partitions, content_type;
    StreamRecord: key, headers, body;
    StreamUsage: name;
    Sweep: ripe, held;
    Upload: key, id, retained;
    UploadPage: items, next;
    Version: key, id, retained;
    VersionPage: items, next;
}

impl Wire for HostError {
    fn heap(&self) -> usize {
        let (Self::InvalidArgument(text) | Self::Unavailable(text)) = self;
        text.heap()
    }
}

impl<T: Wire, E: Wire> Wire for Result<T, E> {
    fn heap(&self) -> usize {
        self.as_ref().map_or_else(Wire::heap, Wire::heap)
    }
}

/// It ends the tick, and so does not reach the plugin.
impl Wire for Fatal {
    fn heap(&self) -> usize {
        0
    }
}

impl Wire for AppendError {
    fn heap(&self) -> usize {
        match self {
            Self::WrongOffset(_) => 0,
            Self::Unknown(text) => text.heap(),
            Self::Failed(error) => error.heap(),
        }
    }
}

impl Wire for Answer {
    fn heap(&self) -> usize {
        match self {
            Self::Rejected(text) => text.heap(),
            Self::Applied | Self::Redundant | Self::Unknown => 0,
        }
    }
}

impl Wire for DeleteOutcome {
    fn heap(&self) -> usize {
        match self {
            Self::Retry(text)
            | Self::Denied(text)
            | Self::Refused(
                Refusal::Conflict(text) | Refusal::Parked(text) | Refusal::StoreSuspect(text),
            ) => text.heap(),
            _ => 0,
        }
    }
}

impl Wire for SqlValue {
    fn heap(&self) -> usize {
        match self {
            Self::Null | Self::Boolean(_) | Self::Integer(_) | Self::Real(_) => 0,
            Self::Bytes(bytes) => bytes.len(),
            Self::Decimal(text)
            | Self::Text(text)
            | Self::Date(text)
            | Self::Time(text)
            | Self::DateTime(text)
            | Self::Instant(text)
            | Self::Json(text) => text.heap(),
        }
    }
}

impl Wire for SqlCall {
    fn heap(&self) -> usize {
        match self {
            Self::Query(text, values)
            | Self::Execute(text, values)
            | Self::Autocommit(text, values) => text.heap() + values.heap(),
            Self::Begin(key) => key.heap(),
            Self::Commit(stored) => stored.len(),
            _ => 0,
        }
    }
}

impl Wire for SqlReply {
    fn heap(&self) -> usize {
        match self {
            Self::Dialect(name) => name.heap(),
            Self::Rows(rows) => rows.heap(),
            Self::Start(SqlStart::Redundant(stored)) => stored.len(),
            _ => 0,
        }
    }
}

/// The bytes of an answer; a call that ended the tick carries none.
pub(crate) fn answered<T: Wire, E: Wire>(call: &Result<Result<T, E>, Fatal>) -> usize {
    match call {
        Ok(Ok(value)) => value.wire(),
        Ok(Err(error)) => error.wire(),
        Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_texts_count_whole() {
        assert_eq!(7_u64.wire(), 8);
        assert_eq!(vec![1_u64, 2].heap(), 16);
        let put = Put {
            key: "abc".to_owned(),
            value: vec![0; 10],
        };
        assert_eq!(put.heap(), 13);
        assert_eq!(answered::<Vec<u64>, HostError>(&Err(Fatal::LeaseLost)), 0);
        assert_eq!(
            answered::<_, HostError>(&Ok(Ok(vec![Answer::Rejected("no".to_owned())]))),
            size_of::<Vec<Answer>>() + size_of::<Answer>() + 2
        );
    }
}

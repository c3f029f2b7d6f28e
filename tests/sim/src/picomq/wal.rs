//! A node's write-ahead log, written from its description. Numbers are big-endian.

use aedile_state::{NodeId, State, StreamId, StreamState};

use super::objects::length;
use super::{Batch, Process};

const HEADER_BYTES: usize = 48;
const RECORD_HEADER_BYTES: u64 = 24;
/// Each object begins at a multiple of this position.
const SLOT: u64 = 1 << 26;
/// The stream of a trim marker.
const NO_STREAM: StreamId = StreamId(u64::MAX);

/// A key, with its new bytes or `None` to delete it.
pub type Write = (String, Option<Vec<u8>>);

/// An object with one record.
#[derive(Clone, Debug)]
struct Object {
    process: Process,
    position: u64,
    /// The position up to which the log is trimmed.
    trimmed: i64,
    batch: Batch,
}

impl Object {
    fn key(&self) -> String {
        let (Process { node, epoch }, position) = (self.process, self.position);
        let prefix = aedile_storage::wal_prefix(node.0);
        format!(
            "{prefix}_kafka_simulated/{node}/{epoch}/wal/{position}-{}",
            position + SLOT
        )
    }

    fn write(&self) -> Write {
        let checksum = |bytes: &[u8]| (crc32fast::hash(bytes) & 0x7FFF_FFFF).to_be_bytes();
        let batch = self.batch.encode();
        let body_bytes = RECORD_HEADER_BYTES + batch.len() as u64;
        let mut bytes = 0xEDCB_A987_u32.to_be_bytes().to_vec();
        bytes.extend(
            [self.position, body_bytes, 0]
                .map(u64::to_be_bytes)
                .concat(),
        );
        bytes.extend(self.process.node.0.to_be_bytes());
        bytes.extend(
            [self.process.epoch, self.trimmed]
                .map(i64::to_be_bytes)
                .concat(),
        );
        bytes.extend(0x8765_4321_u32.to_be_bytes());
        bytes.extend(length(&batch));
        bytes.extend((self.position + RECORD_HEADER_BYTES).to_be_bytes());
        bytes.extend(checksum(&batch));
        bytes.extend(checksum(&bytes[HEADER_BYTES..]));
        bytes.extend(batch);
        (self.key(), Some(bytes))
    }
}

/// The stored objects of one node's log, oldest first.
#[derive(Debug, Default)]
pub struct Wal(Vec<Object>);

impl Wal {
    fn trimmed(&self) -> i64 {
        self.0.last().map_or(-1, |last| last.trimmed)
    }

    fn push(&mut self, process: Process, trimmed: i64, batch: Batch) -> Write {
        let object = Object {
            process,
            position: self.0.last().map_or(0, |last| last.position + SLOT),
            trimmed,
            batch,
        };
        self.0.push(object.clone());
        object.write()
    }

    /// Appends an object with one batch.
    pub fn append(&mut self, process: Process, batch: Batch) -> Write {
        self.push(process, self.trimmed(), batch)
    }

    /// Appends a trim marker, and deletes all objects before it but one. After a takeover, `process`
    /// is still the dead one.
    pub fn trim(&mut self, process: Process) -> Vec<Write> {
        let Some(last) = self.0.last() else {
            return Vec::new();
        };
        let marker = Batch {
            stream: NO_STREAM,
            epoch: -1,
            offsets: 0..0,
            payload: Vec::new(),
        };
        let marker = self.push(process, (last.position + SLOT).cast_signed() - 1, marker);
        let deleted = self
            .0
            .drain(..self.0.len() - 2)
            .map(|object| (object.key(), None));
        [marker].into_iter().chain(deleted).collect()
    }

    /// The write of a stalled process that does not know of a takeover. It replaces the takeover's
    /// trim marker, and its batch is refused.
    pub fn append_after_takeover(&mut self, process: Process, batch: Batch) -> Write {
        self.0.pop();
        self.append(process, batch)
    }

    /// The batches that continue the streams which are open on this log's node, by stream.
    pub(crate) fn uncommitted(&self, state: &State, node: NodeId) -> Vec<Batch> {
        let streams = state.streams_after(None);
        let untrimmed = || {
            self.0
                .iter()
                .filter(|logged| logged.position.cast_signed() > self.trimmed())
        };
        let mut batches = Vec::new();
        for row in streams.filter(|row| (row.node, row.state) == (node, StreamState::Opened)) {
            let mut end = row.end_offset;
            for Object { batch, .. } in untrimmed() {
                if (batch.stream, batch.offsets.start) == (row.id, end) {
                    end = batch.offsets.end;
                    batches.push(batch.clone());
                }
            }
        }
        batches
    }

    /// Makes recovery end before the object that has this payload, if there is one, and returns its key.
    pub(crate) fn cut_at(&mut self, payload: &[u8]) -> Option<String> {
        let at = self
            .0
            .iter()
            .position(|logged| logged.batch.payload == payload)?;
        (self.0[at..].iter_mut()).for_each(|object| object.batch.stream = NO_STREAM);
        Some(self.0[at].key())
    }
}

//! PicoMQ's write-ahead log and data objects, written from their description. Numbers are big-endian.

use std::ops::Range;

const WAL_HEADER_BYTES: usize = 48;
const RECORD_HEADER_BYTES: usize = 24;

/// A record batch.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub(super) stream: u64,
    pub(super) epoch: i64,
    pub(super) offsets: Range<u64>,
    pub(super) payload: Vec<u8>,
}

fn length(bytes: &[u8]) -> [u8; 4] {
    (bytes.len() as u32).to_be_bytes()
}

impl Batch {
    fn count(&self) -> [u8; 4] {
        ((self.offsets.end - self.offsets.start) as u32).to_be_bytes()
    }

    fn encode(&self) -> Vec<u8> {
        let ids =
            [self.stream, self.epoch.cast_unsigned(), self.offsets.start].map(u64::to_be_bytes);
        [
            &[0x22],
            ids.as_flattened(),
            &self.count(),
            &length(&self.payload),
            &self.payload,
        ]
        .concat()
    }
}

/// An object of a write-ahead log, with one record.
#[derive(Clone, Debug)]
pub(super) struct WalObject {
    pub(super) node: i32,
    pub(super) node_epoch: i64,
    pub(super) position: u64,
    /// The position up to which the log is trimmed.
    pub(super) trimmed: i64,
    pub(super) batch: Batch,
}

impl WalObject {
    /// The position of the next object.
    pub(super) fn end(&self) -> u64 {
        self.position + (RECORD_HEADER_BYTES + self.batch.encode().len()) as u64
    }

    pub(super) fn key(&self) -> String {
        let Self {
            node,
            node_epoch,
            position,
            ..
        } = self;
        format!(
            "{}_kafka_simulated/{node}/{node_epoch}/wal/{position}-{}",
            aedile_storage::internal::wal_prefix(*node),
            self.end()
        )
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let checksum = |bytes: &[u8]| (crc32fast::hash(bytes) & 0x7FFF_FFFF).to_be_bytes();
        let batch = self.batch.encode();
        let mut bytes = 0xEDCB_A987_u32.to_be_bytes().to_vec();
        bytes.extend(
            [self.position, self.end() - self.position, 0]
                .map(u64::to_be_bytes)
                .concat(),
        );
        bytes.extend(self.node.to_be_bytes());
        bytes.extend(
            [self.node_epoch, self.trimmed]
                .map(i64::to_be_bytes)
                .concat(),
        );
        bytes.extend(0x8765_4321_u32.to_be_bytes());
        bytes.extend(length(&batch));
        bytes.extend((self.position + RECORD_HEADER_BYTES as u64).to_be_bytes());
        bytes.extend(checksum(&batch));
        bytes.extend(checksum(&bytes[WAL_HEADER_BYTES..]));
        bytes.extend(batch);
        bytes
    }
}

/// A data object with a block for each batch.
pub(super) fn data_object(batches: &[Batch]) -> Vec<u8> {
    let one = 1_u32.to_be_bytes();
    let mut bytes = Vec::new();
    let mut index = Vec::new();
    for batch in batches {
        let body = batch.encode();
        let block = [&[0x5A, 2][..], &one, &length(&body), &body].concat();
        index.extend(
            [batch.stream, batch.offsets.start]
                .map(u64::to_be_bytes)
                .concat(),
        );
        index.extend([batch.count(), one].concat());
        index.extend((bytes.len() as u64).to_be_bytes());
        index.extend(length(&block));
        bytes.extend(block);
    }
    let position = (bytes.len() as u64).to_be_bytes();
    let magic = 0x88E2_41B7_85F4_CFF7_u64.to_be_bytes();
    [
        &bytes[..],
        &index,
        &position,
        &length(&index),
        &[0; 28],
        &magic,
    ]
    .concat()
}

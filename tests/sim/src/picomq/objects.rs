//! Data objects and composites, written from their description. Numbers are big-endian.

use std::ops::Range;

use aedile_state::StreamId;
use aedile_tests_support::records::payload;
use bytes::Bytes;

const DATA_MAGIC: u64 = 0x88E2_41B7_85F4_CFF7;
const COMPOSITE_MAGIC: u64 = 0x88E2_41B7_85F4_CFF8;
const FOOTER_BYTES: usize = 48;
const BLOCK_HEADER_BYTES: usize = 10;
const BATCH_HEADER_BYTES: usize = 33;

/// A record batch.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Its stream.
    pub stream: StreamId,
    /// The stream epoch.
    pub epoch: i64,
    /// Its offsets.
    pub offsets: Range<u64>,
    /// Its bytes.
    pub payload: Vec<u8>,
}

pub(super) fn length(bytes: &[u8]) -> [u8; 4] {
    (bytes.len() as u32).to_be_bytes()
}

fn number(bytes: &[u8], at: usize, length: usize) -> u64 {
    let digits = bytes[at..at + length].iter();
    digits.fold(0, |all, byte| all * 256 + u64::from(*byte))
}

impl Batch {
    /// A batch whose payload follows from its stream and its first offset.
    pub(crate) fn of(stream: StreamId, offsets: Range<u64>) -> Self {
        Self {
            stream,
            epoch: 0,
            payload: payload(stream.0, offsets.start),
            offsets,
        }
    }

    fn count(&self) -> [u8; 4] {
        ((self.offsets.end - self.offsets.start) as u32).to_be_bytes()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let ids = [
            self.stream.0,
            self.epoch.cast_unsigned(),
            self.offsets.start,
        ]
        .map(u64::to_be_bytes);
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

/// What an object contains.
#[derive(Clone, Debug, Default)]
pub struct Content {
    /// For a composite, those of its parts.
    pub(crate) batches: Vec<Batch>,
    /// The parts of a composite. Empty for a data object.
    pub(crate) links: Vec<u64>,
}

impl Content {
    /// A data object.
    pub fn of(batches: Vec<Batch>) -> Self {
        let links = Vec::new();
        Self { batches, links }
    }

    /// The offsets of each batch.
    pub(crate) fn ranges(&self) -> Vec<(u64, Range<u64>)> {
        let batches = self.batches.iter();
        batches
            .map(|logged| (logged.stream.0, logged.offsets.clone()))
            .collect()
    }

    pub(crate) fn size(&self) -> u64 {
        self.encode().len() as u64
    }

    /// Gives each batch a block of its own.
    pub fn encode(&self) -> Bytes {
        let one = 1_u32.to_be_bytes();
        let (mut bytes, mut index) = (Vec::new(), Vec::new());
        let magic = if self.links.is_empty() {
            DATA_MAGIC
        } else {
            bytes.push(0x52);
            bytes.extend((self.links.len() as u32).to_be_bytes());
            for link in &self.links {
                bytes.extend(link.to_be_bytes());
                bytes.extend([0; 6]);
            }
            COMPOSITE_MAGIC
        };
        let mut batches = Vec::from_iter(&self.batches);
        batches.sort_by_key(|batch| (batch.stream, batch.offsets.start));
        for batch in batches {
            let body = batch.encode();
            let block = [&[0x5A, 2][..], &one, &length(&body), &body].concat();
            index.extend(
                [batch.stream.0, batch.offsets.start]
                    .map(u64::to_be_bytes)
                    .concat(),
            );
            index.extend([batch.count(), one].concat());
            index.extend((bytes.len() as u64).to_be_bytes());
            index.extend(length(&block));
            if self.links.is_empty() {
                bytes.extend(block);
            }
        }
        let position = (bytes.len() as u64).to_be_bytes();
        let footer = [
            &position[..],
            &length(&index),
            &[0; 28],
            &magic.to_be_bytes(),
        ]
        .concat();
        [bytes, index, footer].concat().into()
    }

    /// Reads an object and, for a composite, its parts. `None` if one of them is not stored.
    pub(crate) fn read(id: u64, get: &dyn Fn(u64) -> Option<Bytes>) -> Option<Self> {
        let bytes = get(id)?;
        let footer = &bytes[bytes.len() - FOOTER_BYTES..];
        let mut content = Self::default();
        if number(footer, 40, 8) == COMPOSITE_MAGIC {
            for at in 0..number(&bytes, 1, 4) as usize {
                let part = number(&bytes, 5 + 14 * at, 8);
                // A fork may have replaced a part with a composite of its own.
                let is_earlier = |other| get(other).filter(|_| other < id);
                content
                    .batches
                    .extend(Self::read(part, &is_earlier)?.batches);
                content.links.push(part);
            }
            return Some(content);
        }
        let mut rest = &bytes[..number(footer, 0, 8) as usize];
        while !rest.is_empty() {
            if rest[0] == 0x5A {
                rest = &rest[BLOCK_HEADER_BYTES..];
            }
            let start = number(rest, 17, 8);
            let (payload, after) =
                rest[BATCH_HEADER_BYTES..].split_at(number(rest, 29, 4) as usize);
            content.batches.push(Batch {
                stream: StreamId(number(rest, 1, 8)),
                epoch: number(rest, 9, 8).cast_signed(),
                offsets: start..start + number(rest, 25, 4),
                payload: payload.to_vec(),
            });
            rest = after;
        }
        Some(content)
    }
}

//! The data objects and composites that the simulated PicoMQ node uploads.

use std::ops::Range;

use bytes::Bytes;

/// The magic number at the end of a data object.
const DATA_MAGIC: u64 = 0x88E2_41B7_85F4_CFF7;
/// The magic number at the end of a composite.
const LINK_MAGIC: u64 = 0x88E2_41B7_85F4_CFF8;

/// What an object contains.
#[derive(Clone, Debug, Default)]
pub(crate) struct Content {
    /// The offsets that it has of each stream.
    pub(crate) ranges: Vec<(u64, Range<u64>)>,
    /// The parts of a composite. Empty for a data object.
    pub(crate) links: Vec<u64>,
}

impl Content {
    /// A data object with these offsets of one stream.
    pub(crate) fn of(stream: u64, offsets: Range<u64>) -> Self {
        Self {
            ranges: vec![(stream, offsets)],
            links: Vec::new(),
        }
    }

    pub(crate) fn size(&self) -> u64 {
        self.encode().len() as u64
    }

    /// The object's bytes: placeholder records or links, an index and a footer.
    pub(crate) fn encode(&self) -> Bytes {
        let (mut bytes, magic) = match self.links.len() as u32 {
            0 => (vec![7; 32], DATA_MAGIC),
            count => ([&[0x52][..], &count.to_be_bytes()].concat(), LINK_MAGIC),
        };
        for link in &self.links {
            bytes.extend(link.to_be_bytes());
            bytes.extend([0; 6]);
        }
        let position = bytes.len() as u64;
        for (stream, offsets) in &self.ranges {
            bytes.extend(stream.to_be_bytes());
            bytes.extend(offsets.start.to_be_bytes());
            bytes.extend(((offsets.end - offsets.start) as u32).to_be_bytes());
            bytes.extend([0; 16]);
        }
        bytes.extend(position.to_be_bytes());
        bytes.extend((36 * self.ranges.len() as u32).to_be_bytes());
        bytes.extend([0; 28]);
        bytes.extend(magic.to_be_bytes());
        bytes.into()
    }
}

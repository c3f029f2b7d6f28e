//! The data objects and composites that the simulated PicoMQ node uploads.

use std::ops::Range;

use bytes::Bytes;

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

    pub(crate) fn encode(&self) -> Bytes {
        aedile_tests_support::records::object(&self.ranges, &self.links).into()
    }
}

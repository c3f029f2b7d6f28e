//! Counts the bytes that have been logged since the snapshot, whichever client stored that.

use std::collections::VecDeque;

/// The sizes of the last applied rows, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    sizes: VecDeque<u32>,
    bytes: u64,
}

impl Backlog {
    pub(crate) fn push(&mut self, payload: &[u8]) {
        let size = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        self.sizes.push_back(size);
        self.bytes += u64::from(size);
    }

    /// Forgets all but the last `rows`, and returns their size.
    pub(crate) fn keep_last(&mut self, rows: u64) -> u64 {
        while self.sizes.len() as u64 > rows {
            self.bytes -= self.sizes.pop_front().map_or(0, u64::from);
        }
        self.bytes
    }
}

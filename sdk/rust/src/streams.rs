//! The streams of a view, from another one on in each tick.
//!
//! A tick remembers nothing, and may be used up before it has seen every stream.
//! One that always began with the first would never come to the last.

use std::vec;

use crate::{Job, State, Stream, StreamId};

/// Streams that are read at once.
const PAGE: u32 = 1000;

/// The golden ratio's share of 64 bits.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// Goes once through all streams.
#[derive(Debug)]
pub struct Streams {
    /// The last of those that come at the end; none if the first stream came first.
    until: Option<StreamId>,
    after: Option<StreamId>,
    page: vec::IntoIter<Stream>,
    /// Whether those up to `until` are being read.
    again: bool,
}

impl Streams {
    /// Begins at a stream that the tick's time decides.
    #[must_use]
    pub fn begin(host: &(impl Job + State)) -> Self {
        // The seed stands still as long as the log does. Spread, as ticks may be a
        // round number of seconds apart.
        let place = host.now().unsigned_abs().wrapping_mul(SPREAD) >> 32;
        let mut skip = place % host.sizes().streams.max(1);
        let mut until = None;
        while skip > 0 {
            let page = host.streams(
                until,
                u32::try_from(skip).map_or(PAGE, |skip| skip.min(PAGE)),
            );
            let Some(last) = page.last() else { break };
            until = Some(last.id);
            skip = skip.saturating_sub(page.len() as u64);
        }
        Self {
            until,
            after: until,
            page: Vec::new().into_iter(),
            again: false,
        }
    }

    /// The next stream; none once each was given.
    pub fn next(&mut self, host: &impl State) -> Option<Stream> {
        loop {
            if let Some(stream) = self.page.next() {
                let over = self.again && self.until.is_none_or(|until| stream.id > until);
                return (!over).then_some(stream);
            }
            let page = host.streams(self.after, PAGE);
            if let Some(last) = page.last() {
                self.after = Some(last.id);
            } else if self.again || self.until.is_none() {
                return None;
            } else {
                self.again = true;
                self.after = None;
            }
            self.page = page.into_iter();
        }
    }
}

//! Iteration over all streams from a varying starting point.

use std::vec;

use crate::{Job, State, Stream, StreamId};

/// Streams per page.
const PAGE: u32 = 1000;

/// The Fibonacci hashing multiplier: 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// Visits every stream once, wrapping around from a starting point that varies by tick.
///
/// A tick may exhaust its budget before it has visited every stream. Always starting at the
/// first stream would starve the last ones.
#[derive(Debug)]
pub struct Streams {
    /// The last stream to visit after wrapping, or `None` when starting at the first
    /// stream.
    until: Option<StreamId>,
    after: Option<StreamId>,
    page: vec::IntoIter<Stream>,
    /// Whether iteration has wrapped around.
    wrapped: bool,
}

impl Streams {
    /// Starts at a stream chosen from the tick's time.
    #[must_use]
    pub fn begin(host: &(impl Job + State)) -> Self {
        // The seed changes only when the log does, so use the time. Hash it, because ticks
        // may be a whole number of seconds apart.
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
            wrapped: false,
        }
    }

    /// Returns the next stream, or `None` once all have been visited.
    pub fn next(&mut self, host: &impl State) -> Option<Stream> {
        loop {
            if let Some(stream) = self.page.next() {
                let over = self.wrapped && self.until.is_none_or(|until| stream.id > until);
                return (!over).then_some(stream);
            }
            let page = host.streams(self.after, PAGE);
            if let Some(last) = page.last() {
                self.after = Some(last.id);
            } else if self.wrapped || self.until.is_none() {
                return None;
            } else {
                self.wrapped = true;
                self.after = None;
            }
            self.page = page.into_iter();
        }
    }
}

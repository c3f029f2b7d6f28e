//! Bounds the snapshot reads of a running client.
//!
//! The store's own timeout allows for the largest snapshot. If a reply were lost, the view would
//! stand still for that long, and a leader would hold its lease without doing any work.

use std::time::Duration;

use aedile_clock::SharedClock;

use crate::store::{Row, SqlBackend};
use crate::{LogError, LogOptions};

/// The shortest timeout, in statement timeouts.
const SHORTEST: u32 = 5;
/// A read may take this many times as long as the previous one.
const MARGIN: u32 = 4;

/// Reads snapshots with a timeout that follows the duration of the previous read.
#[derive(Debug)]
pub(crate) struct SnapshotReads {
    clock: SharedClock,
    shortest: Duration,
    timeout: Duration,
}

impl SnapshotReads {
    pub(crate) fn new(clock: SharedClock, options: &LogOptions) -> Self {
        let shortest = options.statement_timeout * SHORTEST;
        Self {
            clock,
            shortest,
            timeout: shortest,
        }
    }

    pub(crate) async fn read(&mut self, store: &dyn SqlBackend) -> Result<Option<Row>, LogError> {
        let (began, timeout) = (self.clock.boot(), self.timeout);
        let result = self.clock.timeout(timeout, store.snapshot()).await;
        self.timeout = (self.clock.boot().since(began) * MARGIN).max(self.shortest);
        result.unwrap_or(Err(LogError::Timeout {
            what: "read the snapshot",
            limit: timeout,
        }))
    }
}

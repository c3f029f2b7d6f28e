//! Client options. The defaults are suitable for production.

use std::time::Duration;

use aedile_state::{Dialect, NodeId, State};

/// How a client treats the dialect of its log. By default it is detected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DialectOptions {
    /// The dialect. A log that contradicts it is refused.
    pub dialect: Option<Dialect>,
    /// Treat the dialect as verified; see [`State::detecting`].
    pub trust: bool,
    /// A node id that no PicoMQ node uses. While no node is live, the client sends
    /// its commands under this id, registered with 0 slots.
    pub sender_id: Option<NodeId>,
}

impl DialectOptions {
    /// Options for a log that is known to be in this dialect.
    pub fn trusted(dialect: Dialect) -> Self {
        Self {
            dialect: Some(dialect),
            trust: true,
            sender_id: None,
        }
    }

    pub(crate) fn empty_state(self) -> State {
        State::detecting(self.dialect, self.trust)
    }
}

/// Options of a [`Log`](crate::Log).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The node name under which a divergence is recorded. Default `aedile`.
    pub node: String,
    /// The poll interval while rows are arriving. Default 10 ms, the same as PicoMQ.
    pub poll_min: Duration,
    /// The poll interval when the log is idle. Default 500 ms.
    pub poll_max: Duration,
    /// The maximum number of commands per row, excluding the nonce. Default 255, to stay
    /// within PicoMQ's 256.
    pub batch_max: usize,
    /// The maximum number of rows per append. Default 8.
    pub rows_max: usize,
    /// The capacity of the proposal queue. Callers wait when it is full. Default 4096.
    pub queue: usize,
    /// The maximum number of rows per fetch. Default 1024.
    pub fetch: u32,
    /// The number of rows between snapshots. Default `None`, which leaves snapshots to
    /// PicoMQ. In a standalone database it means 1024, or more until the rows outweigh the state.
    /// A node then also limits the log in bytes.
    pub snapshot_every: Option<u64>,
    /// The number of rows retained below this client's snapshots, so that a lagging writer
    /// gets a conflict and a lagging reader needs no snapshot. Default 1024.
    pub snapshot_tail: u64,
    /// The statement timeout. Default 1 s, so that a hung append does not block other
    /// writers.
    pub statement_timeout: Duration,
    /// How long to wait for a connection. Default 5 s.
    pub connect_timeout: Duration,
    /// How long a proposal waits for its answer. Default 30 s; afterwards the
    /// answer is [`Answer::Unknown`](crate::Answer::Unknown).
    pub propose_timeout: Duration,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            node: "aedile".to_owned(),
            poll_min: Duration::from_millis(10),
            poll_max: Duration::from_millis(500),
            batch_max: 255,
            rows_max: 8,
            queue: 4096,
            fetch: 1024,
            snapshot_every: None,
            snapshot_tail: 1024,
            statement_timeout: Duration::from_secs(1),
            connect_timeout: Duration::from_secs(5),
            propose_timeout: Duration::from_secs(30),
        }
    }
}

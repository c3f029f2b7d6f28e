//! Models how an Aedile node appends, following `host/log/src/appender.rs`.

use super::database::Row;
use super::tailer::Tailer;

/// The client's next step in resolving a pending append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Settling {
    /// Wait for the reply.
    Waiting,
    /// Send the row again, and let the database choose its index.
    Resend,
}

/// An append whose outcome the client does not know yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    /// The row that was sent.
    pub row: Row,
    /// The epoch that fences the append.
    pub epoch: u8,
    /// The index that the last attempt was above. It is fixed once a reply is lost.
    pub after: usize,
    /// Whether a reply was lost.
    pub lost: bool,
    /// The client's next step.
    pub settling: Settling,
}

/// An Aedile node's log client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The epoch and acquisition number of the node's latest term.
    pub term: Option<(u8, u8)>,
    /// The highest epoch that the node has seen.
    pub known: u8,
    /// The node's view of the log.
    pub tailer: Tailer,
    /// The append in progress.
    pub pending: Option<Pending>,
    /// The index of the node's last row, or 0.
    pub last: usize,
    /// The number of rows that the node has created.
    pub made: u8,
    /// The numbers of the rows known to be committed.
    pub acknowledged: Vec<u8>,
    /// Whether a row with a lost reply was later found in the log or resent successfully.
    pub settled: bool,
    /// Whether a failover has occurred since the node last polled the log.
    pub blind: bool,
}

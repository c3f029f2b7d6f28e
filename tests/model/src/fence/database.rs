//! The modelled database and the stages of an append.
//!
//! Under READ COMMITTED, PostgreSQL runs the steps of an append in sequence, and other
//! transactions can commit between them. The model does the same. SQLite runs them as one
//! statement under the write lock, which is one of the modelled interleavings.

use std::collections::BTreeMap;

/// A node index. The two Aedile nodes are 0 and 1.
pub type Node = usize;
/// The PicoMQ node's index, as a lease holder and as a writer.
pub const NATIVE: Node = 2;

/// The lease row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lease {
    /// The holder, or `None` before the first acquisition.
    pub holder: Option<Node>,
    /// The epoch in the row.
    pub epoch: u8,
    /// The acquisition's global sequence number. It exists only in the model, to
    /// distinguish terms that share an epoch after a failover.
    pub term: u8,
}

/// A row of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Row {
    /// The node that wrote the row.
    pub writer: Node,
    /// The writer's sequence number, which models the nonce that makes each row unique.
    pub number: u8,
    /// The acquisition number of the term in which the row was sent, or 0 if it is
    /// unfenced.
    pub term: u8,
}

/// The committed state, all of which a failover can roll back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Database {
    /// The lease row.
    pub lease: Lease,
    /// The log.
    pub rows: BTreeMap<usize, Row>,
    /// The stored snapshot, represented by the rows that it covers.
    pub snapshot: Option<Vec<Row>>,
    /// Whether the log has yet to be truncated to the snapshot.
    pub truncating: bool,
    /// The contiguous log, including truncated rows: the sequence that a reader who misses
    /// nothing would apply.
    pub history: Vec<Row>,
}

/// The progress of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    /// The database has yet to choose the index.
    Sent,
    /// The index is decided, but the row is not inserted.
    Placed,
    /// The row is inserted but not committed.
    Inserted,
    /// The preconditions have passed and the lease row is locked.
    Checked,
}

/// The conditions under which the database may choose an index, following
/// `host/log/src/store/position.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bounds {
    /// The row must land above this index, and the snapshot must not be above it.
    pub after: usize,
    /// The client's applied index.
    pub applied: usize,
    /// The row at that index, unless the view came from a snapshot.
    pub anchor: Option<Row>,
    /// The newest snapshot that the client has seen.
    pub seen: usize,
    /// Whether the view was read from the current server.
    pub same_server: bool,
}

/// An append in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Append {
    /// The sender.
    pub node: Node,
    /// The target log index.
    pub index: usize,
    /// Present if the database chooses the index.
    pub bounds: Option<Bounds>,
    /// The row to append.
    pub row: Row,
    /// The epoch that fences the append.
    pub epoch: u8,
    /// The append's progress.
    pub stage: Stage,
    /// Whether the client has stopped waiting for the reply.
    pub abandoned: bool,
    /// The lease and the snapshot index at the start of the transaction. Only variants with
    /// an injected bug read this.
    pub opened: Option<(Lease, usize)>,
}

/// The reason why an append was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The index is taken, is covered by the snapshot or has no predecessor.
    NoPlace,
    /// The log does not continue the client's history.
    Stale,
    /// A snapshot may contain an earlier attempt.
    Covered,
    /// An earlier attempt committed at this index.
    Duplicate(usize),
    /// The term that fences the append has ended.
    FencedOut,
}

impl Database {
    /// The index of the stored snapshot; 0 without one.
    pub fn covered(&self) -> usize {
        self.snapshot.as_ref().map_or(0, Vec::len)
    }

    /// The last index in use.
    pub fn tip(&self) -> usize {
        let last = self.rows.last_key_value();
        last.map_or(0, |(index, _)| *index).max(self.covered())
    }

    /// Whether the row before `index` is in the log or is the snapshot's last row.
    pub fn has_predecessor(&self, index: usize) -> bool {
        self.rows.contains_key(&(index - 1)) || self.covered() == index - 1
    }

    /// Whether the log continues the client's history up to `index`, without a gap.
    pub fn continues(&self, bounds: Bounds, index: usize) -> bool {
        let has_anchor = bounds
            .anchor
            .is_some_and(|row| self.rows.get(&bounds.applied) == Some(&row));
        index > bounds.after.max(bounds.applied)
            && self.covered() >= bounds.seen
            && (bounds.applied + 1..index).all(|at| self.rows.contains_key(&at))
            && (has_anchor || (self.covered() == bounds.applied && bounds.same_server))
    }

    /// Commits a row and returns its position relative to the history.
    pub fn commit(&mut self, index: usize, row: Row) -> Position {
        self.rows.insert(index, row);
        if index <= self.history.len() {
            Position::Below
        } else if index == self.history.len() + 1 {
            // Filling a gap also adds the rows after it to the history.
            while let Some(next) = self.rows.get(&(self.history.len() + 1)) {
                self.history.push(*next);
            }
            Position::Next
        } else {
            Position::Beyond
        }
    }
}

/// The position of a committed row relative to the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// Directly after the last row.
    Next,
    /// At an index that already belongs to another row, according to the snapshot.
    Below,
    /// After a gap.
    Beyond,
}

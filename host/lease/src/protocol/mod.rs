//! The lease protocol as a state machine without I/O.
//!
//! [`State::step`] is a pure function of a state, an event and the time. The keeper thread
//! only executes the resulting actions, so tests and simulations run the same decisions as
//! production.
//!
//! ```text
//!                 eligible, and the row may be taken
//!   contending ────────────────────────────────────────▶ holding
//!     ▲   ▲                                              │     │
//!     │   └── refused, missing, or out of time ──────────┘     │ the owner's
//!     │                                                        │ ticks ended
//!     └──────── released, or the release timed out ───── releasing
//! ```
//!
//! A holder that becomes ineligible stops renewing. Its term ends when the owner reports
//! that its ticks have ended, or when its authority expires.

mod observed;
mod schedule;
mod state;

#[cfg(test)]
mod tests;

use std::time::Duration;

use aedile_clock::BootInstant;

use crate::Seen;

pub use state::State;

/// The protocol's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    /// The holder name to write to the row. It must be unique to this process.
    pub holder: String,
    /// How long a lease lasts without a renewal.
    pub ttl: Duration,
    /// Time between attempts.
    pub interval: Duration,
    /// Authority ends this long before the lease expires.
    pub margin: Duration,
    /// The timeout of one request, including connecting.
    pub timeout: Duration,
    /// Whether to take the lease from a live PicoMQ node.
    pub take_over: bool,
    /// The longest TTL of the other contenders that is known beforehand.
    pub others_ttl: Duration,
    /// The jitter seed. `None` disables jitter, for model checkers that explore every order
    /// of events.
    pub seed: Option<u64>,
}

/// The lease row and the database time, read in one statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Row {
    /// The current or most recent holder.
    pub holder: String,
    /// The fencing epoch, which increases with every acquisition.
    pub epoch: u64,
    /// The expiry, in Unix milliseconds on the database clock.
    pub expires_at_ms: i64,
    /// The database's clock, in Unix milliseconds.
    pub now_ms: i64,
}

/// The grounds for acquiring a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Claim {
    /// The lease has expired on the database clock.
    Lapsed,
    /// The row already names this holder, from an ended term or an acquisition whose reply
    /// was lost.
    Own,
    /// The row has been unchanged for longer than any TTL, so its expiry was written by a
    /// clock that ran ahead.
    Unchanged,
    /// A forced takeover: from a PicoMQ node, of a reservation, or by an operator's freeze.
    Native,
}

/// A database request. Every update is conditional on an epoch, so a delayed one cannot
/// affect a later term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// Read the row and the clock. Writes nothing.
    Read,
    /// Acquire the lease at the next epoch if the row still matches `seen`.
    Acquire {
        /// The row as it was read.
        seen: Row,
        /// The grounds for acquiring it.
        claim: Claim,
        /// An exclusive lower bound for the new epoch.
        floor: u64,
        /// The deadline, in Unix milliseconds on the database clock.
        not_after_ms: i64,
    },
    /// Extend the lease if it is ours, unexpired and at this epoch.
    Renew {
        /// The term's epoch.
        epoch: u64,
    },
    /// Release the lease if it is ours at this epoch, and notify the other nodes.
    Release {
        /// The term's epoch.
        epoch: u64,
    },
    /// Create the table and the row where they are missing, then read.
    Seed {
        /// The epoch of a row that has to be created.
        epoch: u64,
    },
}

/// The result of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The row that was read or updated.
    Row(Row),
    /// The condition did not hold; nothing was changed.
    Refused,
    /// There is no such row, or no such table.
    Missing,
    /// The request conflicted with another transaction; nothing was changed.
    Busy(String),
    /// The database is read-only.
    WrongRole(String),
    /// The request failed or timed out. It may have taken effect.
    Failed(String),
}

/// An input to [`State::step`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// The deadline from [`State::wake`] has been reached.
    Timer,
    /// Send the next request early, so that it shares a statement with this node's other
    /// leases.
    Along,
    /// A release notification arrived.
    Announced,
    /// The idle connection was lost.
    Disconnected,
    /// A request completed.
    Reply {
        /// The request's number.
        attempt: u64,
        /// The result.
        reply: Reply,
    },
    /// The term's authority was observed to have expired before a renewal could extend it.
    Ended {
        /// The term's epoch.
        epoch: u64,
    },
    /// The node became eligible to hold the lease, or ineligible for the given reason.
    Eligible(Result<(), String>),
    /// The ticks of this term have ended.
    OwnerDone {
        /// The term's epoch.
        epoch: u64,
        /// How long to stop contending. `None` means one interval if the node is still
        /// eligible, because the release is then voluntary.
        cool_down: Option<Duration>,
    },
    /// Shut down. All ticks must have ended.
    Stop,
}

/// An output of [`State::step`]. The driver executes actions in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a request. No other request is in flight.
    Send {
        /// A unique request number.
        attempt: u64,
        /// The request to send.
        request: Request,
    },
    /// Cancel the request in flight and drop its connection.
    Cancel {
        /// The request's number.
        attempt: u64,
    },
    /// A term begins.
    Open {
        /// Its epoch.
        epoch: u64,
        /// The end of its authority.
        until: BootInstant,
    },
    /// The authority of the term was renewed.
    Extend {
        /// The term's epoch.
        epoch: u64,
        /// The new end.
        until: BootInstant,
    },
    /// The authority of the term is over.
    Close {
        /// The term's epoch.
        epoch: u64,
    },
    /// The term's lease was released, or the release was abandoned.
    Released {
        /// The term's epoch.
        epoch: u64,
    },
    /// Publish a changed status.
    Publish(Standing),
    /// Warn that this node is waiting for a PicoMQ node to give up the lease.
    WarnNative {
        /// The PicoMQ node's holder name.
        holder: String,
    },
    /// Shutdown is complete: no lease is held and no request is in flight.
    Stopped,
}

/// The node's election status: [`crate::Leadership`] without the authority.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// The node is not contending.
    Ineligible {
        /// Why the node is ineligible.
        reason: String,
    },
    /// The node is contending.
    Follower {
        /// The row as last seen.
        seen: Option<Seen>,
    },
    /// The node holds the lease.
    Holder {
        /// The term's epoch.
        epoch: u64,
    },
    /// The database is unreachable.
    Unreachable {
        /// When the first failure occurred.
        since: BootInstant,
        /// The last error.
        error: String,
    },
    /// The database is read-only.
    WrongRole {
        /// Why it rejects writes.
        detail: String,
    },
}

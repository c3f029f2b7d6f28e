//! The election status that a keeper publishes.

use std::time::Duration;

use aedile_clock::BootInstant;

use crate::{Authority, LeaseName, frozen_by};

/// An uninterrupted period of holding a lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Term {
    /// The lease that is held.
    pub lease: LeaseName,
    /// The fencing token: greater than that of every earlier term.
    pub epoch: u64,
    /// The holder's name in the row.
    pub holder: String,
}

/// The lease's row as it was last seen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Seen {
    /// The holder's name; empty if there never was one.
    pub holder: String,
    /// The epoch in the row.
    pub epoch: u64,
    /// The time remaining on the database clock when the row was read, or zero if the lease
    /// was expired or released.
    pub expires_in: Duration,
    /// Whether the holder is one of PicoMQ's own nodes.
    pub native: bool,
}

impl Seen {
    /// Who froze the lease, if it is frozen.
    pub fn frozen(&self) -> Option<&str> {
        if self.expires_in.is_zero() {
            return None;
        }
        frozen_by(&self.holder)
    }
}

/// A node's election status.
#[derive(Clone, Debug)]
pub enum Leadership {
    /// The node is not contending. The owner must end any current term, whose authority may
    /// remain valid while work finishes.
    Ineligible {
        /// Why the node is ineligible.
        reason: String,
    },
    /// The node is contending. The lease is free or held by another node.
    Follower {
        /// The row as last read. `None` before the first read and just after losing a term.
        seen: Option<Seen>,
    },
    /// The node holds the lease.
    Holder {
        /// The term.
        term: Term,
        /// The permission to act, renewed as long as the term lasts.
        authority: Authority,
    },
    /// The database is unreachable or returns errors.
    Unreachable {
        /// When the first failure occurred.
        since: BootInstant,
        /// The last error.
        error: String,
    },
    /// The database is reachable but read-only, for example a standby.
    WrongRole {
        /// Why it rejects writes.
        detail: String,
    },
}

/// The final error published when the keeper thread exits unexpectedly.
pub(crate) const THREAD_DIED: &str = "the lease's thread has died";

impl Leadership {
    /// Returns `false` if the keeper thread has died, after which the status never changes.
    pub fn is_kept(&self) -> bool {
        !matches!(self, Self::Unreachable { error, .. } if error == THREAD_DIED)
    }

    /// The term and its authority, if this node holds the lease.
    pub fn holding(&self) -> Option<(&Term, &Authority)> {
        match self {
            Self::Holder { term, authority } => Some((term, authority)),
            _ => None,
        }
    }
}

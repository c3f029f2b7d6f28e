//! What the leases and heartbeats say about the nodes that use a database.

use std::time::Duration;

use aedile_control::model::elapsed;
use aedile_control::model::heartbeat::PresenceReport;
use aedile_control::model::status::{is_gone, lease_statuses};
use aedile_control::{ArchiveHealth, Heartbeat, LeaseStatus, Role};
use aedile_log::{LogError, NodeRecord, Reader};
use async_trait::async_trait;

use crate::catalog::{Catalog, Tailed};

/// How late the heartbeat of a running node can be.
const LATENESS: Duration = Duration::from_secs(5);

/// A catalog, with the tables beside its log.
#[async_trait]
pub trait Database: Catalog {
    /// The names under which it is reached.
    fn addresses(&self) -> Vec<String>;

    /// Its lease rows.
    async fn leases(&self) -> Result<Vec<LeaseStatus>, LogError>;

    /// The nodes that have a heartbeat in it.
    async fn peers(&self) -> Result<Vec<Peer>, LogError>;
}

#[async_trait]
impl Database for Tailed {
    fn addresses(&self) -> Vec<String> {
        self.0.addresses()
    }

    async fn leases(&self) -> Result<Vec<LeaseStatus>, LogError> {
        optional(lease_statuses(&self.0).await)
    }

    async fn peers(&self) -> Result<Vec<Peer>, LogError> {
        let nodes = optional(self.0.records().nodes().await)?;
        let now = self.0.database_now().await?.0;
        Ok(nodes.iter().map(|record| Peer::of(record, now)).collect())
    }
}

#[async_trait]
impl Database for Reader {
    fn addresses(&self) -> Vec<String> {
        self.addresses()
    }

    async fn leases(&self) -> Result<Vec<LeaseStatus>, LogError> {
        let now = self.database_now().await?.0;
        let rows = optional(self.lease_rows().await)?.into_iter();
        Ok(rows.map(|row| LeaseStatus::new(row, now)).collect())
    }

    async fn peers(&self) -> Result<Vec<Peer>, LogError> {
        let nodes = optional(self.nodes().await)?;
        let now = self.database_now().await?.0;
        Ok(nodes.iter().map(|record| Peer::of(record, now)).collect())
    }
}

/// A table that is missing, or that this role may not read, counts as empty.
fn optional<T>(rows: Result<Vec<T>, LogError>) -> Result<Vec<T>, LogError> {
    match rows {
        Err(error @ (LogError::MissingTable { .. } | LogError::Database { .. })) => {
            tracing::debug!(%error, "cannot tell which nodes use the database");
            Ok(Vec::new())
        }
        rows => rows,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Liveness {
    OnTime,
    /// It has stopped, or missed a heartbeat, a short time ago.
    Recent,
    Gone,
}

/// A node, by its last heartbeat.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The node's name.
    pub name: String,
    /// When it started, in Unix milliseconds.
    pub started: i64,
    /// When it last reported, by the database clock.
    pub seen: i64,
    /// The role that it reported.
    pub role: Role,
    pub(crate) liveness: Liveness,
    /// Its last write of the presence file.
    pub presence: Option<PresenceReport>,
    pub(crate) are_backups_failing: bool,
}

impl Peer {
    /// Reads a heartbeat at database time `now`.
    pub fn of(record: &NodeRecord, now: i64) -> Self {
        let Heartbeat {
            status,
            presence,
            archive,
            ..
        } = Heartbeat::of(record);
        let is_late =
            elapsed(record.seen.0, now) > Duration::from_millis(status.heartbeat_ms) + LATENESS;
        let liveness = if is_gone(record, now) {
            Liveness::Gone
        } else if is_late || status.role == Role::Stopped {
            Liveness::Recent
        } else {
            Liveness::OnTime
        };
        Self {
            name: record.node.clone(),
            started: record.started.0,
            seen: record.seen.0,
            role: status.role,
            liveness,
            presence,
            are_backups_failing: archive.is_some_and(|health| {
                let is_stale = health.age(record.seen.0) > Some(ArchiveHealth::STALE);
                match health.problem {
                    // Any other node has only failed to read the archive.
                    Some(_) => status.role == Role::Holder && !health.diverged,
                    None => health.absent_since.is_some() || is_stale,
                }
            }),
        }
    }

    /// Whether it leads or is ready to.
    pub fn is_contending(&self) -> bool {
        self.liveness == Liveness::OnTime && matches!(self.role, Role::Holder | Role::Follower)
    }
}

/// Whether other nodes work on a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Occupancy {
    /// No node uses it.
    #[default]
    Idle,
    /// Its rows say so, as do those of a recent copy or after a recent crash.
    Apparent,
    /// They have been seen to write.
    Proven,
}

/// The latest signs of life in a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pulse {
    lease: Option<i64>,
    heartbeat: Option<i64>,
}

impl Pulse {
    /// `author` is when the node that wrote the presence file started.
    pub(super) fn of<'a>(
        leases: &[LeaseStatus],
        peers: impl Iterator<Item = &'a Peer>,
        author: Option<i64>,
    ) -> Self {
        let held = leases.iter().filter(|lease| lease.holder.is_some());
        let counted = peers.filter(|peer| has_pulse(peer, author));
        Self {
            lease: held.map(|lease| lease.expires).max(),
            heartbeat: counted.map(|peer| peer.seen).max(),
        }
    }

    pub(super) fn since(self, first: Self) -> Occupancy {
        if self == Self::default() {
            Occupancy::Idle
        } else if self.lease > first.lease || self.heartbeat > first.heartbeat {
            Occupancy::Proven
        } else {
            Occupancy::Apparent
        }
    }
}

/// Whether a peer's heartbeat shows that the database is in use.
fn has_pulse(peer: &Peer, author: Option<i64>) -> bool {
    if peer.liveness != Liveness::OnTime {
        return false;
    }
    match peer.role {
        // Its lease says more.
        Role::Holder => false,
        Role::Follower => true,
        _ => Some(peer.started) == author,
    }
}

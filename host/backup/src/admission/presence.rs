//! The file in which running nodes say which database they use. It is the only thing that a copy of the
//! database shares with its original.

use std::time::Duration;

use aedile_control::LeaseStatus;
use aedile_control::model::elapsed;
use aedile_control::model::heartbeat::PresenceReport;
use aedile_storage::{PRESENCE_KEY, StorageError, Store, read_cluster_file, write_cluster_file};
use serde::{Deserialize, Serialize};

use super::id::StoreId;

/// How often a running node reads the file.
pub const POLL: Duration = Duration::from_secs(15);
/// The age at which it is refreshed: at every second poll.
pub const REFRESH: Duration = Duration::from_secs(25);
/// The age at which one refresh has been missed.
pub(super) const OVERDUE: Duration = Duration::from_secs(45);
/// The age at which two have been missed.
pub const EXPIRY: Duration = Duration::from_secs(90);
/// How long a waiting node leaves a released store to its nodes, which may only be restarting.
pub(super) const RESTART: Duration = Duration::from_secs(30);

/// What the presence file says about its author's cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The last node has stopped.
    Released,
    /// The nodes run, but their database does not answer.
    Disconnected,
    /// The nodes run.
    #[default]
    #[serde(other)]
    Running,
}

/// How far a database's leases have come. They advance even while its log is idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseProgress {
    /// The sum of their epochs.
    pub terms: u64,
    /// The latest expiry of one that was not released or frozen, by the database's clock.
    until: Option<i64>,
}

impl LeaseProgress {
    pub(super) fn of(leases: &[LeaseStatus]) -> Self {
        let taken = leases
            .iter()
            .filter(|lease| lease.frozen.is_none() && lease.expires > 0);
        Self {
            terms: leases
                .iter()
                .map(|lease| lease.epoch)
                .fold(0, u64::saturating_add),
            until: taken.map(|lease| lease.expires).max(),
        }
    }

    /// A database without any lease, such as a restore, is not behind.
    pub(super) fn is_behind(self, other: Self, tolerance: Duration) -> bool {
        let lag = self
            .until
            .zip(other.until)
            .map(|(own, other)| elapsed(own, other));
        (1..other.terms).contains(&self.terms) || lag > Some(tolerance)
    }
}

/// Times are Unix milliseconds, by the author's clock unless stated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    /// The state of the author's cluster.
    pub phase: Phase,
    /// The id under which it was written, and the number of writes since.
    #[serde(flatten)]
    pub report: PresenceReport,
    /// When it was written, in Unix milliseconds.
    pub at: i64,
    /// The names of the author's database.
    pub database: Vec<String>,
    /// How far the leases of the author's database had got.
    pub leases: LeaseProgress,
    /// When the author started, which identifies its heartbeat.
    pub started: i64,
    /// When the author was first allowed to lead.
    pub admitted: i64,
}

impl Presence {
    /// A file that is damaged, or was written under another id, counts as absent.
    pub async fn read(store: &Store, id: &StoreId) -> Result<Option<Self>, StorageError> {
        let bytes = read_cluster_file(store, PRESENCE_KEY).await?;
        let presence = bytes.and_then(|bytes| serde_json::from_slice::<Self>(&bytes).ok());
        Ok(presence.filter(|presence| presence.report.token == id.token))
    }

    /// Replaces the store's presence file.
    pub async fn write(&self, store: &Store) -> Result<(), StorageError> {
        // Strings and numbers always serialize.
        let bytes = serde_json::to_vec(self).unwrap_or_default();
        write_cluster_file(store, PRESENCE_KEY, bytes.into()).await
    }

    /// Whether the author's database has one of these names.
    pub fn is_at(&self, addresses: &[String]) -> bool {
        self.database.iter().any(|name| addresses.contains(name))
    }
}

/// The report of the write under `id` that follows these.
pub fn next_report<'a>(
    id: &StoreId,
    earlier: impl Iterator<Item = &'a PresenceReport>,
) -> PresenceReport {
    PresenceReport {
        token: id.token.clone(),
        sequence: latest_sequence(&id.token, earlier).saturating_add(1),
    }
}

pub(super) fn latest_sequence<'a>(
    token: &str,
    reports: impl Iterator<Item = &'a PresenceReport>,
) -> u64 {
    let reports = reports.filter(|report| report.token == token);
    reports.map(|report| report.sequence).max().unwrap_or(0)
}

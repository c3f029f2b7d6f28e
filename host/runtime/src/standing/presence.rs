//! The file in which running nodes say which database they use. It is the only thing that a copy of the
//! database shares with its original.

use std::time::Duration;

use aedile_storage::internal::{PRESENCE_KEY, read_cluster_file, write_cluster_file};
use aedile_storage::{StorageError, Store};
use serde::{Deserialize, Serialize};

use super::id::StoreId;
use crate::model::heartbeat::PresenceReport;

/// How often a running node reads the file.
pub(crate) const POLL: Duration = Duration::from_secs(15);
/// The age at which it is refreshed: at every second poll.
pub(crate) const REFRESH: Duration = Duration::from_secs(25);
/// The age at which one refresh has been missed.
pub(super) const OVERDUE: Duration = Duration::from_secs(45);
/// The age at which two have been missed.
pub(crate) const EXPIRY: Duration = Duration::from_secs(90);
/// How long a waiting node leaves a released store to its nodes, which may only be restarting.
pub(super) const RESTART: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    /// The last node has stopped.
    Released,
    /// The nodes run, but their database does not answer.
    Disconnected,
    #[default]
    #[serde(other)]
    Running,
}

/// Times are Unix milliseconds, by the author's clock unless stated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Presence {
    pub(crate) phase: Phase,
    /// The id under which it was written, and the number of writes since.
    #[serde(flatten)]
    pub(crate) report: PresenceReport,
    pub(crate) at: i64,
    /// The names of the author's database.
    pub(crate) database: Vec<String>,
    /// The latest expiry of a lease there, by that database's clock.
    pub(crate) leased_until: Option<i64>,
    /// When the author started, which identifies its heartbeat.
    pub(crate) started: i64,
    /// When the author was first allowed to lead.
    pub(crate) admitted: i64,
}

impl Presence {
    /// A file that is damaged, or was written under another id, counts as absent.
    pub(crate) async fn read(store: &Store, id: &StoreId) -> Result<Option<Self>, StorageError> {
        let bytes = read_cluster_file(store, PRESENCE_KEY).await?;
        let presence = bytes.and_then(|bytes| serde_json::from_slice::<Self>(&bytes).ok());
        Ok(presence.filter(|it| it.report.token == id.token))
    }

    pub(crate) async fn write(&self, store: &Store) -> Result<(), StorageError> {
        // Strings and numbers always serialize.
        let bytes = serde_json::to_vec(self).unwrap_or_default();
        write_cluster_file(store, PRESENCE_KEY, bytes.into()).await
    }

    pub(crate) fn is_at(&self, addresses: &[String]) -> bool {
        self.database.iter().any(|name| addresses.contains(name))
    }
}

impl PresenceReport {
    /// The report of the write under `id` that follows these.
    pub(crate) fn after<'a>(id: &StoreId, earlier: impl Iterator<Item = &'a Self>) -> Self {
        Self {
            token: id.token.clone(),
            sequence: Self::latest(&id.token, earlier).saturating_add(1),
        }
    }

    pub(super) fn latest<'a>(token: &str, reports: impl Iterator<Item = &'a Self>) -> u64 {
        let reports = reports.filter(|it| it.token == token);
        reports.map(|it| it.sequence).max().unwrap_or(0)
    }
}

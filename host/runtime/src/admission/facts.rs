//! Everything that the decision about a database and a store depends on.

use std::time::Duration;

use aedile_log::FormerFile;

use super::contents::Contents;
use super::id::Pairing;
use super::judge::AdmissionVerdict;
use super::occupancy::{Liveness, Occupancy, Peer};
use super::presence::{LeaseProgress, Presence};
use crate::model::heartbeat::PresenceReport;
use crate::model::status::Role;
use crate::model::store_record::Recorded;

/// Who needs the decision.
#[derive(Clone, Debug, Default)]
pub(crate) enum Asker {
    #[default]
    Command,
    /// An operator's `store confirm`.
    Confirmation,
    Node(Box<NodeFacts>),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeFacts {
    pub(crate) name: String,
    pub(crate) started: i64,
    /// When it was first allowed to lead.
    pub(crate) admitted: Option<i64>,
    pub(crate) leads: bool,
    /// Its last write of the presence file.
    pub(crate) written: Option<PresenceReport>,
    /// The last heartbeat of the previous process with its name.
    pub(crate) predecessor: Option<Peer>,
    /// Whether it has seen the database count more backups than it does now.
    pub(crate) has_lost_backup: bool,
    /// Its verdict so far, unless the database has lost rows since.
    pub(crate) verdict: Option<AdmissionVerdict>,
    /// For how long its verdict has been open.
    pub(crate) open_for: Duration,
}

/// How the database relates to the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Continuity {
    /// The archive cannot be read.
    #[default]
    Unknown,
    Continues,
    Diverges(String),
}

/// The presence file, as one observer has followed it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sighting {
    pub(crate) presence: Presence,
    pub(crate) age: Duration,
    /// Whether it has been written since the observer first read it.
    pub(crate) has_changed: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    pub(crate) asker: Asker,
    /// Whether the database is a restore that has not been confirmed.
    pub(crate) is_pending: bool,
    /// The database's names.
    pub(crate) addresses: Vec<String>,
    pub(crate) leases: LeaseProgress,
    pub(crate) occupancy: Occupancy,
    /// The heartbeats. `None` in a routine look that has no need of them.
    pub(crate) peers: Option<Vec<Peer>>,
    /// Why the store has not answered, if that may pass.
    pub(crate) outage: Option<String>,
    pub(crate) pairing: Pairing,
    pub(crate) recorded: Recorded,
    pub(crate) sighting: Option<Sighting>,
    pub(crate) continuity: Continuity,
    /// Looked up only if the id and the address leave a doubt.
    pub(crate) contents: Option<Contents>,
    /// Whether another directory, at a recorded address, still has the same id.
    pub(crate) has_original: bool,
    /// What is where nodes have verified the database, if it is elsewhere now.
    pub(crate) former_file: FormerFile,
    /// Whether the store is known to accept files. Tried only if it lacks an id and a backup.
    pub(crate) is_writable: bool,
}

impl Facts {
    pub(super) fn node(&self) -> Option<&NodeFacts> {
        match &self.asker {
            Asker::Node(node) => Some(node),
            Asker::Command | Asker::Confirmation => None,
        }
    }

    pub(crate) fn leads(&self) -> bool {
        self.node().is_some_and(|node| node.leads)
    }

    /// The other nodes.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &Peer> {
        let own = self.node().map(|node| &node.name);
        self.peers
            .iter()
            .flatten()
            .filter(move |peer| Some(&peer.name) != own)
    }

    /// The writes of the presence file that any heartbeat reports.
    pub(crate) fn reports(&self) -> impl Iterator<Item = &PresenceReport> {
        self.peers
            .iter()
            .flatten()
            .filter_map(|peer| peer.presence.as_ref())
    }

    /// The newest heartbeat of another process that was able to lead.
    pub(super) fn last_worker(&self) -> Option<&Peer> {
        let predecessor = self.node().and_then(|node| node.predecessor.as_ref());
        let others = self.peers().chain(predecessor);
        others
            .filter(|peer| !matches!(peer.role, Role::Starting | Role::Ineligible))
            .max_by_key(|peer| peer.seen)
    }

    pub(super) fn is_elsewhere(&self) -> bool {
        matches!(self.recorded, Recorded::OtherStore(_))
    }

    /// Whether the database and the store are both copies of originals that are still in their places.
    pub(super) fn is_copied_directory(&self) -> bool {
        self.has_original && self.former_file != FormerFile::Gone
    }

    /// Whether the file's author has recently used this database.
    pub(crate) fn knows_author(&self, presence: &Presence) -> bool {
        let is_author =
            |peer: &Peer| peer.started == presence.started && peer.liveness != Liveness::Gone;
        self.node()
            .is_some_and(|node| node.started == presence.started)
            || self.peers().any(is_author)
    }
}

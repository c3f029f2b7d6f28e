//! Everything that the decision about a database and a store depends on.

use std::time::Duration;

use aedile_control::Role;
use aedile_control::model::heartbeat::PresenceReport;
use aedile_control::model::store_record::Recorded;
use aedile_log::FormerFile;

use super::contents::Contents;
use super::id::Pairing;
use super::judge::AdmissionVerdict;
use super::occupancy::{Liveness, Occupancy, Peer};
use super::presence::{LeaseProgress, Presence};

/// Who needs the decision.
#[derive(Clone, Debug, Default)]
pub enum Asker {
    /// Any other command.
    #[default]
    Command,
    /// An operator's `store confirm`.
    Confirmation,
    /// A running node.
    Node(Box<NodeFacts>),
}

/// What a node that asks knows about itself.
#[derive(Clone, Debug, Default)]
pub struct NodeFacts {
    /// Its name.
    pub name: String,
    /// When it started, in Unix milliseconds.
    pub started: i64,
    /// When it was first allowed to lead.
    pub admitted: Option<i64>,
    /// Whether it holds a lease.
    pub leads: bool,
    /// Its last write of the presence file.
    pub written: Option<PresenceReport>,
    /// The last heartbeat of the previous process with its name.
    pub predecessor: Option<Peer>,
    /// Whether it has seen the database count more backups than it does now.
    pub has_lost_backup: bool,
    /// Its verdict so far, unless the database has lost rows since.
    pub verdict: Option<AdmissionVerdict>,
    /// For how long its verdict has been open.
    pub open_for: Duration,
}

/// How the database relates to the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Continuity {
    /// The archive cannot be read.
    #[default]
    Unknown,
    /// The database has all that the archive has.
    Continues,
    /// It does not, for this reason.
    Diverges(String),
}

/// The presence file, as one observer has followed it.
#[derive(Clone, Debug, Default)]
pub struct Sighting {
    /// Its contents.
    pub presence: Presence,
    /// For how long they have not changed.
    pub age: Duration,
    /// Whether it has been written since the observer first read it.
    pub(crate) has_changed: bool,
}

/// All that an admission is decided from.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub(crate) asker: Asker,
    /// Whether the database is a restore that has not been confirmed.
    pub(crate) is_pending: bool,
    /// The database's names.
    pub addresses: Vec<String>,
    /// How far the database's leases have got.
    pub leases: LeaseProgress,
    /// Whether other nodes use the database.
    pub occupancy: Occupancy,
    /// The heartbeats. `None` in a routine look that has no need of them.
    pub(crate) peers: Option<Vec<Peer>>,
    /// Why the store has not answered, if that may pass.
    pub outage: Option<String>,
    /// How the ids of the database and the store compare.
    pub pairing: Pairing,
    pub(crate) recorded: Recorded,
    /// The store's presence file, if it has one.
    pub sighting: Option<Sighting>,
    /// Whether the database continues the archive.
    pub continuity: Continuity,
    /// Looked up only if the id and the address leave a doubt.
    pub contents: Option<Contents>,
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

    /// Whether the asker is a node that holds a lease.
    pub fn leads(&self) -> bool {
        self.node().is_some_and(|node| node.leads)
    }

    /// The other nodes.
    pub fn peers(&self) -> impl Iterator<Item = &Peer> {
        let own = self.node().map(|node| &node.name);
        self.peers
            .iter()
            .flatten()
            .filter(move |peer| Some(&peer.name) != own)
    }

    /// The writes of the presence file that any heartbeat reports.
    pub fn reports(&self) -> impl Iterator<Item = &PresenceReport> {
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
    pub fn knows_author(&self, presence: &Presence) -> bool {
        let is_author =
            |peer: &Peer| peer.started == presence.started && peer.liveness != Liveness::Gone;
        self.node()
            .is_some_and(|node| node.started == presence.started)
            || self.peers().any(is_author)
    }
}

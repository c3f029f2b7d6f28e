//! Keeps a standalone node from leading unless its database and its store are the cluster.

use std::sync::{Mutex, OnceLock};

use aedile_backup::admission::address::StoreKnowledge;
use aedile_backup::admission::judge::AdmissionVerdict;
use aedile_backup::admission::occupancy::Peer;
use aedile_clock::watch;
use aedile_control::model::heartbeat::PresenceReport;
use aedile_control::model::lock;
use aedile_control::model::refusal::{Refusal, RefusalKind};
use aedile_log::{Log, reloads};
use aedile_state::Mode;

use super::eligibility::Ineligible;

/// The latest decision about this node.
#[derive(Debug, Default)]
pub(crate) struct AdmissionState {
    /// The verdict, and how often the log had been reloaded before it.
    pub(super) decision: watch::Sender<Option<(AdmissionVerdict, u64)>>,
    /// When the node was first allowed to lead, in Unix milliseconds.
    pub(super) since: Mutex<Option<i64>>,
    /// Why the last attempt to decide has failed.
    pub(super) failure: Mutex<Option<String>>,
    /// What the verdict rests on.
    pub(super) knowledge: watch::Sender<StoreKnowledge>,
    /// The heartbeat that its first one has replaced.
    pub(super) predecessor: OnceLock<Option<Peer>>,
    /// Its last write of the presence file.
    pub(super) written: Mutex<Option<PresenceReport>>,
}

impl AdmissionState {
    pub(super) fn verdict(&self, log: &Log) -> Option<AdmissionVerdict> {
        if !Mode::of(&log.view().state).pairs_with_store() {
            return Some(AdmissionVerdict::Unverified);
        }
        let (verdict, reloaded) = self.decision.borrow().clone()?;
        (reloaded == reloads(log)).then_some(verdict)
    }

    /// The last write of the presence file under this node's name. It outlasts a restart, because it
    /// is the evidence against an earlier copy of the store.
    pub(super) fn report(&self) -> Option<PresenceReport> {
        let inherited = || self.predecessor.get()?.as_ref()?.presence.clone();
        lock(&self.written).clone().or_else(inherited)
    }

    pub(crate) fn refusal(&self, log: &Log) -> Option<Refusal> {
        match self.verdict(log)? {
            AdmissionVerdict::Doubtful(refusal) | AdmissionVerdict::Refused(refusal) => {
                Some(refusal)
            }
            _ => None,
        }
    }

    /// Whether the node holds back jobs with effects, because its database may be a copy.
    pub(super) fn may_have_copy(&self, log: &Log) -> bool {
        let knowledge = *self.knowledge.borrow();
        self.verdict(log) == Some(AdmissionVerdict::Unverified) && knowledge.suggests_copy(log)
    }

    /// Whether the node may hold a lease.
    pub(crate) fn eligibility(&self, log: &Log) -> Result<(), Ineligible> {
        match self.verdict(log) {
            Some(
                AdmissionVerdict::Active(_)
                | AdmissionVerdict::Unverified
                | AdmissionVerdict::Rehearsal,
            ) => Ok(()),
            Some(AdmissionVerdict::Doubtful(refusal) | AdmissionVerdict::Refused(refusal)) => {
                Err(Ineligible::Fault(refusal.reason))
            }
            Some(AdmissionVerdict::Plausible(_)) | None => {
                let failure = lock(&self.failure).clone();
                Err(failure.map_or(Ineligible::ComparingWithStore, Ineligible::Fault))
            }
        }
    }

    /// Whether the store's archive is known to be this database's concern.
    pub(super) fn owns_archive(&self, log: &Log) -> bool {
        let is_outdated = |refusal: Refusal| refusal.kind == RefusalKind::Outdated;
        self.eligibility(log).is_ok() || self.refusal(log).is_some_and(is_outdated)
    }
}

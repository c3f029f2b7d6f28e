//! The decision whether a store belongs to a database, as a pure function.

use std::collections::BTreeMap;

pub(super) use aedile_control::model::store_record::Recorded;
use aedile_state::{ObjectId, State};
use aedile_storage::object_key;

/// If this many of the oldest objects all differ, a second cluster that also
/// counts from 0 has overwritten them.
pub(super) const OLDEST: usize = 8;

/// Observations of a store, compared with the catalog.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) location: String,
    pub(super) recorded: Recorded,
    /// Stored objects, and whether each is as it was committed.
    pub(super) compared: BTreeMap<ObjectId, bool>,
    /// The number of sampled live objects that are in the store.
    pub(super) present: usize,
    /// Sampled objects that are absent, and still live in a view read afterwards.
    pub(super) missing: Vec<ObjectId>,
    /// Sampled live objects whose lookup failed.
    pub(super) unreadable: Vec<ObjectId>,
    /// A stored object whose id a view read afterwards has not issued.
    pub(super) unissued: Option<ObjectId>,
    /// Whether a marked object may be in the store. Marked objects are looked up
    /// only if no live one could be compared.
    pub(super) marked_present: bool,
    /// Marked objects that are absent.
    pub(super) marked_absent: Vec<ObjectId>,
    /// Whether the store was seen to hold a key of any kind.
    pub(super) has_keys: bool,
    /// Whether an operator confirmed the store, or this term verified it before.
    pub(super) attested: bool,
    /// Whether PicoMQ's own cleaner runs alongside Aedile's.
    pub(super) concurrent_cleaner: bool,
    /// Why the database does not continue the store's archive.
    pub(super) divergence: Option<String>,
    /// Why the ids of a standalone database and the store do not match.
    pub(super) mismatch: Option<String>,
    /// Why a restored database is not known to be in use.
    pub(super) pending: Option<&'static str>,
}

/// What the evidence shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Verified,
    /// Nothing identifies the store, but no delete would remove anything from it.
    NothingToDelete,
    /// Nothing identifies the store.
    Unproven,
    WrongSizes,
    UnissuedId(ObjectId),
    MostlyMissing,
    OtherLocation,
    Mismatch,
    Diverged,
    Pending,
}

/// Decide whose store it is. Contrary evidence comes first: a clone of the
/// database inherits the record and any confirmation.
pub(super) fn judge_store(evidence: &Evidence) -> Finding {
    if evidence.mismatch.is_some() {
        return Finding::Mismatch;
    }
    if evidence.divergence.is_some() {
        return Finding::Diverged;
    }
    if sizes_contradict(&evidence.compared) {
        return Finding::WrongSizes;
    }
    if let Some(id) = evidence.unissued {
        return Finding::UnissuedId(id);
    }
    if evidence.missing.len() > evidence.present {
        return Finding::MostlyMissing;
    }
    if evidence.pending.is_some() {
        return Finding::Pending;
    }
    let recorded = match evidence.recorded {
        Recorded::OtherStore(_) => return Finding::OtherLocation,
        // An unmounted directory has the recorded path too.
        Recorded::ThisStore => evidence.has_keys,
        Recorded::Nothing => false,
    };
    if !evidence.compared.is_empty() || recorded || evidence.attested {
        return Finding::Verified;
    }
    let absence_explained = evidence.marked_absent.is_empty() || evidence.concurrent_cleaner;
    if !evidence.marked_present && absence_explained {
        return Finding::NothingToDelete;
    }
    Finding::Unproven
}

/// Whether more objects differ than damage explains: over a third, or all of the
/// [`OLDEST`].
pub(super) fn sizes_contradict(compared: &BTreeMap<ObjectId, bool>) -> bool {
    let differing = compared.values().filter(|same| !**same).count();
    let oldest = compared.values().take_while(|same| !**same).count();
    differing * 3 > compared.len() || oldest >= OLDEST
}

impl Evidence {
    /// Drops the discrepancies that a state read after the observations explains.
    pub(super) fn discount(&mut self, state: &State) {
        self.unissued.take_if(|id| *id < state.next_object_id());
        self.missing.retain(|&id| state.is_live(id));
        self.marked_absent.retain(|&id| state.mark(id).is_some());
    }

    /// Checks what a sweep needs beyond an accepted store: every sampled live object, or
    /// without any, the operator's confirmation.
    pub(super) fn allows_sweep(&self, confirmed: bool) -> Result<(), String> {
        if let Some(id) = self.missing.first().or(self.unreadable.first()) {
            return Err(format!(
                "the live object {id} ({}) is missing or unreadable; no orphan is deleted, and \
                 no upload or version removed, until it is back. Preview `aedile restore`, which \
                 may recover its records, before you accept the loss with \
                 `aedile store confirm`",
                object_key(id.0)
            ));
        }
        if confirmed || (self.present > 0 && judge_store(self) == Finding::Verified) {
            return Ok(());
        }
        Err(
            "the catalog has no live object to identify the store by; if it is the right one, \
             run `aedile store confirm`, or start once with --confirm-empty-store"
                .to_owned(),
        )
    }

    fn differing(&self) -> Vec<ObjectId> {
        let differing = self.compared.iter().filter(|(_, same)| !**same);
        differing.map(|(&id, _)| id).collect()
    }

    /// A description of the damaged objects that were seen, if any.
    pub(super) fn damage(&self) -> Option<String> {
        let kinds = [
            ("missing", &self.missing),
            ("of another size than committed", &self.differing()),
            ("unreadable", &self.unreadable),
        ];
        let found: Vec<String> = kinds
            .iter()
            .filter(|(_, ids)| !ids.is_empty())
            .map(|(kind, ids)| format!("{} {kind} ({})", ids.len(), examples(ids)))
            .collect();
        (!found.is_empty()).then(|| format!("sampled objects are damaged: {}", found.join("; ")))
    }
}

impl Finding {
    /// The evidence for this finding, and what the operator can do.
    pub(super) fn describe(self, evidence: &Evidence) -> String {
        let compared = evidence.compared.len();
        match self {
            Self::Verified if compared > 0 => {
                format!("it belongs to this database; objects compared: {compared}")
            }
            Self::Verified => "it was verified or confirmed for this database before".to_owned(),
            Self::NothingToDelete => {
                "the catalog has no live object to identify the store by".to_owned()
            }
            Self::Unproven => "the catalog has no live object to identify the store by, and the \
                 marked objects do not identify it either. If it is the wrong bucket or \
                 directory, correct --storage; otherwise run `aedile store confirm`, or start \
                 once with --confirm-empty-store"
                .to_owned(),
            Self::Mismatch => evidence.mismatch.clone().unwrap_or_default(),
            Self::Diverged => evidence.divergence.clone().unwrap_or_default(),
            Self::Pending => evidence.pending.unwrap_or_default().to_owned(),
            Self::WrongSizes => {
                let differing = evidence.differing();
                format!(
                    "{} of {compared} compared objects have another size than the catalog says \
                     ({}): this is the wrong bucket or directory, or another cluster writes to \
                     it too; correct --storage",
                    differing.len(),
                    examples(&differing)
                )
            }
            Self::UnissuedId(id) => format!(
                "the store holds object {id} ({}), an id that this database has not issued: this \
                 is the wrong bucket or directory, another cluster writes to it too, or the \
                 database is a clone or an older backup; correct --storage or --meta-url. If the \
                 database was lost or set back, stop PicoMQ and run `aedile restore`; to give up \
                 the newer objects instead, run `aedile store confirm`",
                object_key(id.0)
            ),
            Self::MostlyMissing => format!(
                "{} of {} sampled live objects are missing ({}): this is the wrong bucket or \
                 directory, it is not mounted, or the database is an older backup; correct \
                 --storage. `aedile restore` shows whether their records can be recovered; if they \
                 are lost, run `aedile store confirm`",
                evidence.missing.len(),
                evidence.missing.len() + evidence.present,
                examples(&evidence.missing)
            ),
            Self::OtherLocation => format!(
                "this database was last verified with {}, not {}. If this is the wrong bucket or \
                 directory, correct --storage. After a migration, run `aedile store confirm`; \
                 add --alias if both name the same store",
                match &evidence.recorded {
                    Recorded::OtherStore(locations) => locations,
                    _ => "another store",
                },
                evidence.location
            ),
        }
    }
}

fn examples(ids: &[ObjectId]) -> String {
    let keys: Vec<String> = ids.iter().take(3).map(|id| object_key(id.0)).collect();
    format!("such as {}", keys.join(", "))
}

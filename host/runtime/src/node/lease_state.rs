//! This node's role and current term for each lease.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use aedile_clock::watch;
use aedile_control::leases::lease_history::LeaseHistory;
use aedile_control::model::lock;
use aedile_control::{NamedLease, Role};
use aedile_guard::backend::Live;
use aedile_lease::{Keeper, Leadership};

use super::lost_freeze::SeenFreeze;
use crate::tasks::TermTasks;

/// Follows the name of a holder that is a PicoMQ node.
pub(crate) const PICOMQ_HOLDER_HINT: &str =
    " (a PicoMQ node, which renews indefinitely; only --take-over takes the lease from it)";

/// Per-lease state. Where a lease name is optional, `None` is the shared lease.
#[derive(Debug)]
pub(crate) struct LeaseState {
    /// The leadership of the shared lease.
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) history: LeaseHistory,
    pub(super) freeze: Mutex<Option<SeenFreeze>>,
    /// This node's holder name for the shared lease.
    holder: String,
    /// The holder name and leadership of each named lease.
    named: Mutex<BTreeMap<String, (String, watch::Receiver<Leadership>)>>,
    /// The tasks of the terms in progress.
    active: Mutex<BTreeMap<Option<String>, Arc<TermTasks<Live>>>>,
    term_count: AtomicU64,
}

impl LeaseState {
    pub(crate) fn new(keeper: &Keeper) -> Self {
        Self {
            leadership: keeper.leadership(),
            history: LeaseHistory::default(),
            freeze: Mutex::default(),
            holder: keeper.holder().to_owned(),
            named: Mutex::default(),
            active: Mutex::default(),
            term_count: AtomicU64::new(0),
        }
    }

    pub(crate) fn begin_term(&self, lease: Option<String>, tasks: Arc<TermTasks<Live>>) {
        self.term_count.fetch_add(1, Ordering::Relaxed);
        lock(&self.active).insert(lease, tasks);
    }

    pub(crate) fn end_term(&self, lease: &Option<String>) {
        lock(&self.active).remove(lease);
    }

    /// Declares that the terms in progress end because the node stops.
    pub(crate) fn begin_handovers(&self) {
        for tasks in lock(&self.active).values() {
            tasks.handover.begin();
        }
    }

    /// The number of terms that this process has begun.
    pub(crate) fn term_count(&self) -> u64 {
        self.term_count.load(Ordering::Relaxed)
    }

    /// The tasks of this lease's term, if the node holds it.
    pub(crate) fn term(&self, lease: &Option<String>) -> Option<Arc<TermTasks<Live>>> {
        lock(&self.active).get(lease).cloned()
    }

    /// The first result of `query` among the terms in progress, starting with the shared lease.
    pub(crate) fn find_in_terms<T>(
        &self,
        query: impl Fn(&TermTasks<Live>) -> Option<T>,
    ) -> Option<T> {
        lock(&self.active).values().find_map(|tasks| query(tasks))
    }

    pub(crate) fn add_named(&self, lease: &str, keeper: &Keeper) {
        let entry = (keeper.holder().to_owned(), keeper.leadership());
        lock(&self.named).insert(lease.to_owned(), entry);
    }

    pub(crate) fn remove_named(&self, lease: &str) {
        lock(&self.named).remove(lease);
    }

    pub(crate) fn shared_lease(&self) -> NamedLease {
        NamedLease {
            holder: self.holder.clone(),
            ..role_status(&self.leadership.borrow())
        }
    }

    pub(crate) fn named_leases(&self) -> Vec<NamedLease> {
        let named = lock(&self.named);
        let statuses = named.iter().map(|(name, (holder, leadership))| NamedLease {
            name: name.clone(),
            holder: holder.clone(),
            ..role_status(&leadership.borrow())
        });
        statuses.collect()
    }
}

/// The role fields of a lease's status. The names are left empty.
fn role_status(leadership: &Leadership) -> NamedLease {
    let mut status = NamedLease {
        detail: detail(leadership),
        ..NamedLease::default()
    };
    status.role = match leadership {
        Leadership::Ineligible { .. } => Role::Ineligible,
        Leadership::Follower { seen } => {
            status.epoch = seen.as_ref().map_or(0, |seen| seen.epoch);
            Role::Follower
        }
        Leadership::Holder { term, authority } => {
            status.epoch = term.epoch;
            let left = u64::try_from(authority.left().as_millis()).unwrap_or(u64::MAX);
            status.authority_ms = Some(left);
            Role::Holder
        }
        Leadership::Unreachable { .. } => Role::Unreachable,
        Leadership::WrongRole { .. } => Role::WrongRole,
    };
    status
}

/// The status text for a frozen lease.
pub(crate) fn frozen_message(by: &str) -> String {
    format!(
        "frozen by {by}: no node leads until the freeze expires or `aedile lease unfreeze` is run"
    )
}

/// One line that explains a role; empty for the leader.
fn detail(leadership: &Leadership) -> String {
    match leadership {
        Leadership::Ineligible { reason } => reason.clone(),
        Leadership::Follower { seen: Some(seen) } if seen.expires_in.is_zero() => {
            "nobody leads".to_owned()
        }
        Leadership::Follower { seen: Some(seen) } if seen.frozen().is_some() => {
            frozen_message(seen.frozen().unwrap_or_default())
        }
        Leadership::Follower { seen: Some(seen) } if seen.native => {
            format!("{} leads{PICOMQ_HOLDER_HINT}", seen.holder)
        }
        Leadership::Follower { seen: Some(seen) } => format!("{} leads", seen.holder),
        Leadership::Follower { seen: None } => "nobody leads".to_owned(),
        Leadership::Holder { .. } => String::new(),
        Leadership::Unreachable { error, .. } => {
            format!("the lease database is unreachable: {error}")
        }
        Leadership::WrongRole { detail } => detail.clone(),
    }
}

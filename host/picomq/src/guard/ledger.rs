//! Accounts for the storage that a term reclaims. Nothing here affects what is deleted.
//!
//! A marked object is counted when its mark is cleaned: the new total is written in the same
//! log row, and is computed from a view that still has the mark. So a delete that is repeated
//! after a crash, or by an overlapping leader, is counted once. Orphans, versions and uploads
//! have no mark, and are counted once the store confirms their removal.

use std::collections::HashMap;
use std::sync::Mutex;

use aedile_control::Reclaimed;
use aedile_control::keys::confirmed_write::is_confirmed;
use aedile_control::model::lock;
use aedile_guard::backend::{Backend, BackendError, DeleteCandidate};
use aedile_log::Answer;
use aedile_state::{Command, MarkSize, ObjectId, Operation, State};
use aedile_storage::DeleteOutcome;

use crate::{Gc, IdMap, IdSet, LinkState};

/// Uncounted deletes are pruned at twice their last pruned number plus this many.
const PRUNE_SLACK: usize = 100_000;

/// Confirmed deletes whose marks have not been cleaned yet.
#[derive(Debug, Default)]
struct Uncounted {
    marked: IdSet,
    /// The parts deleted with each composite, and their sizes.
    parts: IdMap<IdMap<Option<u64>>>,
    pruned_len: usize,
}

impl Uncounted {
    fn len(&self) -> usize {
        self.marked.len() + self.parts.len()
    }

    /// Drops the deletes whose marks someone else cleaned.
    fn prune(&mut self, state: &State) {
        if self.len() > 2 * self.pruned_len + PRUNE_SLACK {
            self.marked.retain(|&id| state.mark(id).is_some());
            self.parts.retain(|&id, _| state.mark(id).is_some());
            self.pruned_len = self.len();
        }
    }

    /// Removes the deletes of `ids`, and returns those that are still marked in `state`.
    fn take(&mut self, state: &State, ids: &[ObjectId]) -> Self {
        let mut taken = Self::default();
        taken.marked.reserve(ids.len());
        for id in ids {
            let own = self.marked.take(id);
            let parts = self.parts.remove_entry(id);
            if state.mark(*id).is_some() {
                taken.marked.extend(own);
                taken.parts.extend(parts);
            }
        }
        taken
    }
}

#[derive(Debug, Default)]
struct Account {
    /// The last total that this term computed. It repairs the stored total after a failed
    /// write, or after a former leader's late one.
    total: Reclaimed,
    /// Reclaimed since the plugin's last tick ended.
    tick: Reclaimed,
}

/// One term's accounts.
#[derive(Debug, Default)]
pub struct Ledger {
    uncounted: Mutex<Uncounted>,
    accounts: Mutex<HashMap<String, Account>>,
    unreported: Mutex<Reclaimed>,
}

impl Ledger {
    /// Takes what the plugin has reclaimed since the last call.
    pub fn take_tick(&self, plugin: &str) -> Reclaimed {
        let mut accounts = lock(&self.accounts);
        let tick = accounts.get_mut(plugin).map(|account| &mut account.tick);
        tick.map(std::mem::take).unwrap_or_default()
    }

    /// Takes what all plugins have reclaimed since the last call.
    pub fn take_report(&self) -> Reclaimed {
        std::mem::take(&mut lock(&self.unreported))
    }

    fn next_total(&self, state: &State, plugin: &str, more: Reclaimed) -> Reclaimed {
        let stored = Reclaimed::stored(state, plugin);
        let own = lock(&self.accounts)
            .get(plugin)
            .map(|account| account.total);
        let mut total = own
            .filter(|own| own.objects > stored.objects)
            .unwrap_or(stored);
        total += more;
        total
    }

    fn credit(&self, plugin: &str, more: Reclaimed, total: Reclaimed) {
        *lock(&self.unreported) += more;
        let mut accounts = lock(&self.accounts);
        let account = accounts.entry(plugin.to_owned()).or_default();
        account.total = total;
        account.tick += more;
    }
}

impl<B: Backend> Gc<B> {
    /// Notes the outcomes of deleting `candidates`. `absent` lists objects
    /// that were already gone, which S3 reports as deleted.
    pub(super) fn account_deletes(
        &self,
        candidates: &[DeleteCandidate],
        outcomes: &[(ObjectId, DeleteOutcome)],
    ) {
        // A dry run looks up each of these objects, so a plan uses their exact sizes.
        if self.guards.backend.is_dry_run() {
            return;
        }
        let state = &self.guards.backend.latest().state;
        let composite_of: HashMap<ObjectId, ObjectId> = candidates
            .iter()
            .filter_map(|candidate| Some((candidate.id, candidate.part_of?)))
            .collect();
        let mut uncounted = lock(&self.ledger.uncounted);
        uncounted.prune(state);
        for &(id, ref outcome) in outcomes {
            if *outcome != DeleteOutcome::Deleted {
                continue;
            }
            if let Some(&composite) = composite_of.get(&id)
                && !has_own_delete(state, id)
            {
                let parts = uncounted.parts.entry(composite).or_default();
                parts
                    .entry(id)
                    .or_insert_with(|| state.mark_size(id).stored());
            } else {
                uncounted.marked.insert(id);
            }
        }
    }

    /// Proposes `commands`, which clean the marks `ids`, together with the plugin's new total.
    pub(super) async fn propose_clean(
        &self,
        plugin: &str,
        ids: &[ObjectId],
        mut commands: Vec<Command>,
    ) -> Result<Vec<Answer>, BackendError> {
        let state = &self.guards.backend.latest().state;
        let taken = lock(&self.ledger.uncounted).take(state, ids);
        let more = self.freed_by(self.measure(state, ids, &taken)).await;
        if more.is_empty() {
            return self.guards.propose(plugin, commands).await;
        }
        let total = self.ledger.next_total(state, plugin, more);
        commands.push(total.store(plugin));
        let mut answers = self.guards.propose(plugin, commands).await;
        let last = answers.as_mut().ok().and_then(Vec::pop);
        if last.as_ref().is_some_and(is_confirmed) {
            self.ledger.credit(plugin, more, total);
        } else {
            // If the row was committed after all, its marks are gone and cannot count again.
            let mut uncounted = lock(&self.ledger.uncounted);
            uncounted.marked.extend(taken.marked);
            uncounted.parts.extend(taken.parts);
        }
        answers
    }

    /// The size of `deletes`, which were taken for the distinct marks `ids`.
    fn measure(&self, state: &State, ids: &[ObjectId], deletes: &Uncounted) -> Reclaimed {
        // Lookups in id order are several times faster than in the set's order.
        let sizes = ids
            .iter()
            .filter(|id| deletes.marked.contains(id))
            .map(|&id| state.mark_size(id).stored());
        let mut sum: Reclaimed = sizes.map(Reclaimed::object).sum();
        for (&composite, parts) in &deletes.parts {
            let mut of_parts: Reclaimed = parts.values().copied().map(Reclaimed::object).sum();
            // Parts left the catalog long ago, but together they hold at least the linked data.
            if of_parts.unknown_size_objects > 0
                && let MarkSize::Linked(linked) = state.mark_size(composite)
                && let Some(LinkState::Links(links)) = self.links.lock().known(composite)
                && links.iter().all(|part| parts.contains_key(part))
            {
                of_parts.bytes = of_parts.bytes.max(linked);
            }
            sum += of_parts;
        }
        sum
    }

    /// What deleting these current objects frees, given the bucket's versioning.
    pub async fn freed_by(&self, deleted: Reclaimed) -> Reclaimed {
        if deleted.is_empty() {
            return deleted;
        }
        match self
            .guards
            .until_term_ends(self.guards.backend.store().deletes_free_space())
            .await
        {
            Ok(true) => deleted,
            Ok(false) | Err(_) => deleted.versioned(),
        }
    }

    /// Counts removals that have no mark, and stores the plugin's new total.
    pub(crate) async fn account_unmarked(&self, plugin: &str, more: Reclaimed) {
        if more.is_empty() {
            return;
        }
        let total = self
            .ledger
            .next_total(&self.guards.backend.latest().state, plugin, more);
        self.ledger.credit(plugin, more, total);
        if !self.guards.backend.is_dry_run()
            && let Err(BackendError::Unavailable(reason)) =
                self.guards.propose(plugin, vec![total.store(plugin)]).await
        {
            tracing::warn!(plugin, %reason, "failed to store the total of reclaimed bytes");
        }
    }
}

fn has_own_delete(state: &State, id: ObjectId) -> bool {
    matches!(state.mark(id), Some((_, operation)) if operation != Operation::KeepData)
}

//! Removes marks from the destroyed queue once their objects are confirmed deleted.

use std::sync::atomic::Ordering;

use aedile_control::model::lock;
use aedile_guard::Item;
use aedile_guard::backend::{Backend, BackendError};
use aedile_log::Answer;
use aedile_state::{Changes, Command, ObjectId};

use super::sorted_unique;
use crate::{CHUNK, CleanVerdict, Gc, IdMap, judge_clean};

/// Size above which unmarked objects are pruned from the set of confirmed deletes.
const PRUNE_THRESHOLD: usize = 100_000;

impl<B: Backend> Gc<B> {
    /// Removes marks from the destroyed queue. Results are in input order.
    pub async fn clean(&self, plugin: &str, ids: &[ObjectId]) -> Result<Vec<Item>, BackendError> {
        let mut answers = IdMap::default();
        answers.reserve(ids.len());
        let mut allowed = Vec::with_capacity(ids.len());
        let view = self.guards.backend.latest();
        // If this is the wrong store, cleaning would leak the objects in the right one.
        if let Some(text) = self.guards.trust.refusal() {
            return Ok(vec![Item::Rejected(text); ids.len()]);
        }
        {
            let mut deleted = lock(&self.deletes.deleted);
            // Prune objects whose marks another leader cleaned.
            if deleted.len() > PRUNE_THRESHOLD {
                deleted.retain(|&id| view.state.mark(id).is_some());
            }
            for id in sorted_unique(ids) {
                match judge_clean(&view.state, deleted.contains(&id), id) {
                    CleanVerdict::Clean(_) => allowed.push(id),
                    // Nothing to propose: an idle cluster's log does not grow.
                    CleanVerdict::NotMarked => drop(answers.insert(id, Item::Redundant)),
                    CleanVerdict::Refused(text) => drop(answers.insert(id, Item::Rejected(text))),
                }
            }
        }
        let clean = |chunk: &[ObjectId]| Command::CleanDestroyedObjects {
            objects: chunk.to_vec(),
        };
        let mut commands: Vec<_> = allowed.chunks(CHUNK).map(clean).collect();
        // Use one log row, to minimise contention with other writers.
        let answers_of = match &commands[..] {
            [] => Vec::new(),
            _ => {
                commands.extend(
                    self.guards
                        .trust
                        .store_record(&self.guards.backend, &view.state),
                );
                self.propose_clean(plugin, &allowed, commands).await?
            }
        };
        let mut unmarked = Vec::with_capacity(allowed.len());
        let mut cleaned = 0;
        for (number, chunk) in allowed.chunks(CHUNK).enumerate() {
            for (at, &id) in chunk.iter().enumerate() {
                let item = match answers_of.get(number) {
                    Some(Answer::Applied(applied)) => match &applied.changes {
                        Changes::Items(items) if !items.get(at).copied().unwrap_or(false) => {
                            Item::Redundant
                        }
                        Changes::None => Item::Redundant,
                        _ => Item::Applied,
                    },
                    Some(Answer::Redundant(_)) => Item::Redundant,
                    Some(Answer::Rejected(rejection)) => Item::Rejected(rejection.to_string()),
                    Some(Answer::FencedOut(reason)) => Item::Rejected(reason.clone()),
                    _ => Item::Unknown,
                };
                cleaned += u64::from(item == Item::Applied);
                if matches!(item, Item::Applied | Item::Redundant) {
                    unmarked.push(id);
                }
                answers.insert(id, item);
            }
        }
        self.counters.cleaned.fetch_add(cleaned, Ordering::Relaxed);
        self.deferred.forget(unmarked.iter().map(|id| id.0));
        let mut deleted = lock(&self.deletes.deleted);
        for id in &unmarked {
            deleted.remove(id);
        }
        Ok(ids
            .iter()
            .map(|id| answers.get(id).cloned().unwrap_or(Item::Unknown))
            .collect())
    }
}

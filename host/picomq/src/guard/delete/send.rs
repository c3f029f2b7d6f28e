//! The one way to delete data objects: recheck each as it leaves, send it, and account for it.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;

use aedile_control::Reclaimed;
use aedile_control::model::orphan::Orphan;
use aedile_guard::Action;
use aedile_guard::backend::{Backend, BackendError, DeleteCandidate};
use aedile_state::{ObjectId, State};
use aedile_storage::DeleteOutcome;

use super::CallLimit;
use super::recheck::Recheck;
use crate::Gc;

/// The objects to delete.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Targets<'a> {
    /// Marked objects or their parts, and those that a HEAD request did not find. A bulk delete
    /// reports those as deleted.
    Marked(&'a [DeleteCandidate], &'a HashSet<ObjectId>),
    /// Leaked parts, and their sizes.
    LeakedParts(&'a [DeleteCandidate], &'a BTreeMap<ObjectId, u64>),
    Orphans(&'a [Orphan]),
}

/// What became of the requests.
#[derive(Debug)]
#[must_use]
pub(crate) struct Sent {
    /// For the objects that passed the final check.
    pub(crate) outcomes: Vec<(ObjectId, DeleteOutcome)>,
    /// The error that kept further requests from being sent, if any.
    pub(crate) end: Result<(), BackendError>,
}

/// The result of a call that has ended with `end`. Completed deletes must be reported, so that they
/// are recorded and cleaned. A lasting error fails the next call.
pub(crate) fn report_progress(
    plugin: &str,
    end: Result<(), BackendError>,
    has_progressed: bool,
) -> Result<(), BackendError> {
    match end {
        Err(error) if !has_progressed => return Err(error),
        Err(BackendError::Unavailable(reason)) => {
            tracing::warn!(plugin, %reason, "a delete call ended early");
        }
        Ok(()) | Err(BackendError::LeaseLost) => {}
    }
    Ok(())
}

impl<B: Backend> Gc<B> {
    /// Deletes those of `targets` that `judge` approves in the view just before each request. The
    /// caller must have a [permit](Self::permit) for them.
    pub(crate) async fn send_deletes(
        &self,
        plugin: &str,
        targets: Targets<'_>,
        limit: Option<&CallLimit>,
        mut judge: impl FnMut(&State, &[ObjectId]) -> Result<Vec<ObjectId>, BackendError> + Send,
    ) -> Sent {
        if let Err(error) = self.guards.authority() {
            return Sent {
                outcomes: Vec::new(),
                end: Err(error),
            };
        }
        let action = match targets {
            Targets::Marked(..) => Action::DeleteMarked,
            Targets::LeakedParts(..) | Targets::Orphans(_) => Action::DeleteUnmarked,
        };
        let mut check = Recheck::new(self, limit, |state: &State, ids: &[ObjectId]| {
            (action.check_dialect(state)).map_err(BackendError::Unavailable)?;
            judge(state, ids)
        });
        let mut outcomes = match targets {
            Targets::Marked(objects, _) | Targets::LeakedParts(objects, _) => {
                self.guards
                    .backend
                    .delete(plugin, objects, &mut check)
                    .await
            }
            Targets::Orphans(orphans) => {
                (self
                    .guards
                    .backend
                    .delete_orphans(plugin, orphans, &mut check))
                .await
            }
        };
        let mut end = check.finish();
        if let Targets::Marked(_, absent) = targets {
            for (id, outcome) in &mut outcomes {
                if *outcome == DeleteOutcome::Deleted && absent.contains(id) {
                    *outcome = DeleteOutcome::Absent;
                }
            }
        }
        self.account(plugin, targets, &outcomes).await;
        if outcomes
            .iter()
            .any(|(_, outcome)| *outcome == DeleteOutcome::NotSent)
        {
            // A slow store can reach the deadline even though the lease was renewed since.
            end = self.guards.authority().and(end);
        }
        Sent { outcomes, end }
    }

    /// Counts the deleted objects and their bytes. An absent object counts for nothing.
    async fn account(
        &self,
        plugin: &str,
        targets: Targets<'_>,
        outcomes: &[(ObjectId, DeleteOutcome)],
    ) {
        let deleted = deleted_ids(outcomes);
        let count = deleted.clone().count() as u64;
        let (parts, unmarked) = match targets {
            // Their bytes count when their marks are cleaned.
            Targets::Marked(objects, _) => {
                self.account_deletes(objects, outcomes);
                let parts = objects.iter().filter(|object| object.part_of.is_some());
                let parts: HashSet<ObjectId> = parts.map(|object| object.id).collect();
                let parts = deleted.filter(|id| parts.contains(id)).count();
                (parts as u64, Reclaimed::default())
            }
            // A plan adds up the sizes of parts itself.
            Targets::LeakedParts(..) if self.guards.backend.is_dry_run() => {
                (count, Reclaimed::default())
            }
            Targets::LeakedParts(_, sizes) => (count, reclaimed(deleted, sizes)),
            Targets::Orphans(orphans) => {
                let sizes = orphans.iter().map(|orphan| (orphan.id, orphan.size));
                (0, reclaimed(deleted, &sizes.collect()))
            }
        };
        self.counters.deleted.fetch_add(count, Ordering::Relaxed);
        self.counters.parts.fetch_add(parts, Ordering::Relaxed);
        let freed = self.freed_by(unmarked).await;
        self.account_unmarked(plugin, freed).await;
    }
}

fn deleted_ids(outcomes: &[(ObjectId, DeleteOutcome)]) -> impl Iterator<Item = ObjectId> + Clone {
    let deleted = outcomes
        .iter()
        .filter(|(_, outcome)| *outcome == DeleteOutcome::Deleted);
    deleted.map(|(id, _)| *id)
}

fn reclaimed(ids: impl Iterator<Item = ObjectId>, sizes: &BTreeMap<ObjectId, u64>) -> Reclaimed {
    ids.map(|id| Reclaimed::object(sizes.get(&id).copied()))
        .sum()
}

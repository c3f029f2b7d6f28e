//! Observes a store, read-only and with a bounded number of requests.

use std::collections::{BTreeMap, BTreeSet};

use aedile_backup::admission::id::{Pairing, StoreId};
use aedile_backup::catalog::{Catalog, stored_size};
use aedile_control::RuntimeError;
use aedile_control::model::lineage::{is_pending, why_pending};
use aedile_control::model::store_record::{Confirmation, Record};
use aedile_state::{Mode, ObjectId, Operation, State, is_composite};
use aedile_storage::{Composite, StorageError, Store, Stored, TRIAL_IDS};

use super::verdict::{Evidence, Finding, OLDEST, Recorded, judge_store};
use crate::READ_CONCURRENCY;

/// Objects sampled across the catalog, or across the destroyed queue.
const SAMPLE: usize = 16;
/// Keys listed. A key starts with the reversed digits of its id, so the first page
/// is spread evenly over all ids in the store.
const PAGE: usize = 256;
/// Listing a directory reads all its names. Above this many objects it is probed
/// more densely instead.
const LISTABLE: usize = 4096;
/// Distances above the next object id at which a bucket is probed.
const PROBES: [u64; 8] = [0, 1, 2, 3, 8, 32, 128, 1024];
/// Attempts when sampled objects are destroyed while they are looked up.
const ATTEMPTS: usize = 3;

/// Gathers the [`Evidence`] about one store.
pub(super) struct Inspector<'a> {
    pub(super) store: &'a Store,
    /// `None` in a plugin test. Its captured state may be older than the store, or
    /// be paired with a copy, so only sizes and missing objects count there.
    pub(super) catalog: Option<&'a dyn Catalog>,
    pub(super) attested: bool,
    /// Further ids to probe, which a full listing found to be unissued.
    pub(super) suspects: &'a [ObjectId],
    /// Marked objects that are about to be deleted.
    pub(super) candidates: &'a [ObjectId],
}

/// Results of HEAD requests.
#[derive(Default)]
struct Lookups {
    found: BTreeMap<ObjectId, Stored>,
    absent: Vec<ObjectId>,
    failed: Vec<(ObjectId, StorageError)>,
}

impl Lookups {
    /// Fail if the store, rather than a few of its objects, is unreadable.
    fn mostly_answered(self) -> Result<Self, RuntimeError> {
        match self.failed.first() {
            Some((_, error)) if self.failed.len() > self.found.len() + self.absent.len() => {
                Err(storage_error(error))
            }
            _ => Ok(self),
        }
    }
}

/// The runtime's error for a failure of the store.
pub fn storage_error(error: &StorageError) -> RuntimeError {
    RuntimeError::Storage(error.to_string())
}

impl Inspector<'_> {
    /// Compare the store with `state`, which may be out of date.
    pub(super) async fn gather(&self, state: &State) -> Result<Evidence, RuntimeError> {
        let (mut evidence, mut newer) = self.attempt(state).await?;
        for _ in 1..ATTEMPTS {
            match newer {
                Some(state) if judge_store(&evidence) != Finding::Verified => {
                    (evidence, newer) = self.attempt(&state).await?;
                }
                _ => break,
            }
        }
        Ok(evidence)
    }

    /// The evidence, and the newer state if that has dropped sampled objects.
    async fn attempt(&self, state: &State) -> Result<(Evidence, Option<State>), RuntimeError> {
        let location = self.store.identity().await;
        let location = location.map_err(|error| storage_error(&error))?;
        let (recorded, confirmation) = match self.catalog {
            Some(_) => Record::lookup(state, &location),
            None => (Recorded::Nothing, None),
        };
        let pairing = self.pairing(state).await?;
        let recorded = if pairing.matches() {
            Recorded::ThisStore
        } else {
            recorded
        };
        let attested = self.attested || confirmation.is_some();
        let confirmation = confirmation.unwrap_or_default();
        let (live, page, probed) = futures_util::join!(
            self.look_up(sample_live(state, &confirmation)),
            self.first_page(state),
            self.probe(state, &confirmation),
        );
        let live = live.mostly_answered()?;
        let mut stored = probed?;
        let mut evidence = Evidence {
            location,
            recorded,
            attested,
            mismatch: pairing.refusal().map(|refusal| refusal.reason),
            concurrent_cleaner: !state.dialect().is_prerelease(),
            pending: self.catalog.and(why_pending(state)),
            present: live.found.len(),
            missing: live.absent,
            unreadable: live.failed.iter().map(|(id, _)| *id).collect(),
            has_keys: pairing.matches() || !page.is_empty() || !live.found.is_empty(),
            ..Evidence::default()
        };
        let sampled: Vec<ObjectId> = live.found.keys().copied().collect();
        let listed = page.into_iter();
        stored.extend(listed.filter_map(|object| Some((ObjectId(object.id?), object))));
        stored.extend(live.found);
        evidence.compared = stored
            .iter()
            .filter_map(|(&id, object)| Some((id, stored_size(state, id)? == object.size)))
            .collect();
        if evidence.compared.is_empty() {
            evidence.compared = self.compare_composites(state, sampled).await;
        }
        if evidence.compared.is_empty() {
            self.compare_marked(state, &mut evidence).await?;
        }
        evidence.unissued = stored
            .range(state.next_object_id()..)
            .rfind(|(id, object)| !TRIAL_IDS.contains(&id.0) && !confirmation.covers(**id, object))
            .map(|(&id, _)| id);
        let newer = self.discount_races(&mut evidence).await?;
        Ok((evidence, newer))
    }

    /// A standalone database knows its store by an id, unless it is a restore that awaits one.
    async fn pairing(&self, state: &State) -> Result<Pairing, RuntimeError> {
        if self.catalog.is_none() || !Mode::of(state).pairs_with_store() || is_pending(state) {
            return Ok(Pairing::Unknown);
        }
        match StoreId::read(self.store).await {
            Ok(id) => Ok(Pairing::of(state, id.as_ref())),
            Err(error) if error.is_temporary() => Err(storage_error(&error)),
            Err(_) => Ok(Pairing::Unknown),
        }
    }

    /// Drop what a view read after the requests explains: objects that were
    /// uploaded, or destroyed and deleted, in the meantime.
    async fn discount_races(&self, evidence: &mut Evidence) -> Result<Option<State>, RuntimeError> {
        let Some(catalog) = self.catalog else {
            evidence.unissued = None;
            return Ok(None);
        };
        let absent = |evidence: &Evidence| evidence.missing.len() + evidence.marked_absent.len();
        let before = absent(evidence);
        if before == 0 && evidence.unissued.is_none() {
            return Ok(None);
        }
        let view = catalog.current().await.map_err(RuntimeError::Log)?;
        let state = &view.state;
        evidence.discount(state);
        Ok((absent(evidence) < before).then(|| state.clone()))
    }

    async fn look_up(&self, ids: BTreeSet<ObjectId>) -> Lookups {
        let ids: Vec<u64> = ids.into_iter().map(|id| id.0).collect();
        let mut lookups = Lookups::default();
        for (id, result) in self.store.head_many(&ids, READ_CONCURRENCY).await {
            match result {
                Ok(Some(object)) => drop(lookups.found.insert(ObjectId(id), object)),
                Ok(None) => lookups.absent.push(ObjectId(id)),
                Err(error) => lookups.failed.push((ObjectId(id), error)),
            }
        }
        lookups
    }

    fn is_large_directory(&self, state: &State) -> bool {
        let counts = state.counts();
        self.store.uri().directory().is_some() && counts.live_objects() + counts.marks > LISTABLE
    }

    /// Empty if the store cannot be listed: the cleaner must work without that.
    async fn first_page(&self, state: &State) -> Vec<Stored> {
        if self.is_large_directory(state) {
            return Vec::new();
        }
        let page = self.store.sample(PAGE).await;
        page.inspect_err(|error| tracing::debug!(%error, "verifying the store without a listing"))
            .unwrap_or_default()
    }

    /// Stored objects with ids that `state` has not issued.
    async fn probe(
        &self,
        state: &State,
        confirmation: &Confirmation,
    ) -> Result<BTreeMap<ObjectId, Stored>, RuntimeError> {
        let mut distances = PROBES.to_vec();
        if self.is_large_directory(state) {
            distances.extend((0..32).flat_map(|step| [step, step * step * step]));
        }
        let next = state.next_object_id().0;
        let mut ids: BTreeSet<ObjectId> = self.suspects.iter().copied().collect();
        for start in [next, next.max(confirmation.unissued_below)] {
            ids.extend(
                distances
                    .iter()
                    .map(|by| ObjectId(start.saturating_add(*by))),
            );
        }
        let lookups = self.look_up(ids).await;
        // Without permission to list, S3 answers 403 for a key that does not exist.
        let mut errors = lookups.failed.iter().map(|(_, error)| error);
        match errors.find(|error| !matches!(error, StorageError::Denied { .. })) {
            Some(error) => Err(storage_error(error)),
            None => Ok(lookups.found),
        }
    }

    /// A composite has no size to compare, but it must be a composite in the store.
    async fn compare_composites(
        &self,
        state: &State,
        sampled: Vec<ObjectId>,
    ) -> BTreeMap<ObjectId, bool> {
        let ids: Vec<u64> = sampled
            .into_iter()
            .filter_map(|id| is_composite(state.object(id)?.attributes).then_some(id.0))
            .collect();
        let read = self
            .store
            .links_many(&ids, READ_CONCURRENCY)
            .await
            .into_iter();
        read.filter_map(|(id, result)| match result {
            Ok(Composite::Links(_)) => Some((ObjectId(id), true)),
            Ok(Composite::Plain) => Some((ObjectId(id), false)),
            _ => None,
        })
        .collect()
    }

    /// Compare marked objects with the sizes in the log. That they exist proves
    /// nothing, since any other cluster has used the same ids.
    async fn compare_marked(
        &self,
        state: &State,
        evidence: &mut Evidence,
    ) -> Result<(), RuntimeError> {
        let mut ids = sample_marked(state);
        ids.extend(self.candidates);
        let marked = self.look_up(ids).await.mostly_answered()?;
        evidence.marked_present = !marked.found.is_empty() || !marked.failed.is_empty();
        evidence.marked_absent = marked.absent;
        if marked.found.is_empty() {
            return Ok(());
        }
        evidence.has_keys = true;
        let Some(catalog) = self.catalog else {
            // A captured state has no log, and a plugin test deletes nothing.
            evidence.attested = true;
            return Ok(());
        };
        // The newest objects are the most likely to be in the log still.
        let ids: Vec<ObjectId> = marked.found.keys().rev().take(SAMPLE).copied().collect();
        let sizes = catalog.former_sizes(&ids).await;
        evidence.compared = sizes
            .map_err(RuntimeError::Log)?
            .into_iter()
            .filter_map(|(id, size)| Some((id, marked.found.get(&id)?.size == size)))
            .collect();
        Ok(())
    }
}

fn sample_live(state: &State, confirmation: &Confirmation) -> BTreeSet<ObjectId> {
    let oldest = state.live_after(None).take(OLDEST);
    oldest
        .chain(state.sample_live(SAMPLE))
        .filter_map(|id| confirmation.skip_lost(state, id))
        .collect()
}

/// The marked objects whose bytes are to be deleted.
pub(super) fn deletable(state: &State) -> impl Iterator<Item = ObjectId> + '_ {
    let marks = state.marks_after(None);
    marks.filter_map(|(_, id, operation)| (operation != Operation::KeepData).then_some(id))
}

fn sample_marked(state: &State) -> BTreeSet<ObjectId> {
    let step = deletable(state).count().div_ceil(SAMPLE).max(1);
    // A cleaner that was interrupted leaves the end of the queue.
    let last = deletable(state).last();
    deletable(state).step_by(step).chain(last).collect()
}

//! Lists the store, and reads the objects that the base does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use aedile_runtime::internal::{self as archive, Chain};
use aedile_state::{ObjectId, Operation, State};
use aedile_storage::TRIAL_IDS;
use aedile_storage::internal::{ARCHIVE_PREFIX, Layout, Source, layout};
use aedile_storage::{
    KeyKind, LeftoverKind, Listing, StorageError, Store, Stored, key_kind, object_key,
};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, stream};

use crate::format;
use crate::recovery::{CONCURRENCY, Progress};

const PAGE: usize = 10_000;
/// S3 refuses requests beyond this difference between clocks.
const CLOCK_SKEW_MS: i64 = 15 * 60_000;

/// A stored data object.
#[derive(Clone, Copy, Debug)]
pub(super) struct Object {
    pub(super) id: ObjectId,
    pub(super) size: u64,
    pub(super) modified: i64,
}

/// The contents of a store.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// In the order of their ids.
    pub(super) objects: Vec<Object>,
    /// In the order of their keys.
    pub(super) wal: Vec<Stored>,
    pub(super) chains: Vec<Chain>,
    /// One more than the highest id of any object or version.
    pub(super) next_id: u64,
    pub(super) warnings: Vec<String>,
}

/// How the stored objects differ from a base.
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// Live objects that are gone or unusable.
    pub(super) missing: BTreeSet<ObjectId>,
    /// The other objects that may hold records.
    pub(super) unknown: BTreeMap<ObjectId, Layout>,
}

impl Survey {
    pub(super) async fn read(store: &Store, progress: &Progress) -> Result<Self, StorageError> {
        let count = AtomicU64::new(0);
        let list = async |mut listing: Listing| {
            let (mut objects, mut others) = (Vec::new(), Vec::new());
            while !listing.is_complete() {
                let page = listing.next(store, PAGE).await?.objects;
                let listed =
                    count.fetch_add(page.len() as u64, Ordering::Relaxed) + page.len() as u64;
                progress.set(format!("listed {}", format::count(listed, "object")));
                for stored in page {
                    match stored.id {
                        // An interrupted `aedile bench storage` leaves these.
                        Some(id) if TRIAL_IDS.contains(&id) => {}
                        Some(id) => objects.push(Object {
                            id: ObjectId(id),
                            size: stored.size,
                            modified: stored.modified.0,
                        }),
                        None if stored.key.starts_with(ARCHIVE_PREFIX)
                            || key_kind(&stored.key) == KeyKind::Wal =>
                        {
                            others.push(stored)
                        }
                        None => {}
                    }
                }
            }
            Ok::<_, StorageError>((objects, others))
        };
        let (mut survey, mut others) = (Self::default(), Vec::new());
        for part in try_join_all(Listing::default().split(store).into_iter().map(&list)).await? {
            survey.objects.extend(part.0);
            others.extend(part.1);
        }
        survey.objects.sort_unstable_by_key(|object| object.id);
        survey.chains = archive::group(&others);
        others.retain(|stored| !stored.key.starts_with(ARCHIVE_PREFIX));
        survey.wal = others;
        survey.next_id = survey
            .objects
            .last()
            .map_or(0, |object| object.id.0.saturating_add(1));
        if store.may_have_versions().await == Some(true) {
            progress.set("listing versions");
            if let Err(error) = survey.skip_versions(store).await {
                survey.warnings.push(format!(
                    "ids of noncurrent versions may be issued again: {error}"
                ));
            }
        }
        Ok(survey)
    }

    async fn skip_versions(&mut self, store: &Store) -> Result<(), StorageError> {
        let mut after = None;
        loop {
            let page = store
                .leftovers(LeftoverKind::Version, after.as_ref(), PAGE)
                .await?;
            for version in page.entries.iter().filter(|version| !version.delete_marker) {
                if let KeyKind::Data(id) = key_kind(&version.key)
                    && !TRIAL_IDS.contains(&id)
                {
                    self.next_id = self.next_id.max(id.saturating_add(1));
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    pub(super) fn get(&self, id: ObjectId) -> Option<&Object> {
        let at = self
            .objects
            .binary_search_by_key(&id, |object| object.id)
            .ok()?;
        Some(&self.objects[at])
    }

    /// Why this catalog cannot be the store's, if it cannot. Every cluster counts its ids from 0.
    /// `time` is when the catalog was current.
    pub(super) fn contradiction(&self, state: &State, time: i64) -> Option<String> {
        let live = self
            .objects
            .iter()
            .filter(|object| state.is_live(object.id));
        let (present, different) = live.fold((0, 0), |(present, different), object| {
            (
                present + 1,
                different + usize::from(state.has_other_size(object.id, object.size)),
            )
        });
        if different * 3 > present {
            return Some(format!(
                "{different} of its {present} stored objects have another size"
            ));
        }
        // A compaction of all of them would have left a newer object.
        let has_newer = self.objects.iter().any(|object| {
            is_newer(state, object.id) && object.modified >= time.saturating_sub(CLOCK_SKEW_MS)
        });
        let count = state.counts().live_objects();
        (count > 0 && present == 0 && !has_newer)
            .then(|| format!("the store has none of its {count} objects"))
    }

    pub(super) async fn compare(
        &self,
        store: &Store,
        base: &State,
        progress: &Progress,
    ) -> Result<Differences, StorageError> {
        let mut found = Differences::default();
        for id in base.live_after(None) {
            let Some(object) = self.get(id) else {
                found.missing.insert(id);
                continue;
            };
            if base.has_other_size(id, object.size) {
                found.missing.insert(id);
                found.unknown.insert(
                    id,
                    Layout::Invalid("it has another size than was committed".to_owned()),
                );
            }
        }
        let composites: Vec<_> = base.composites().filter_map(|id| self.get(id)).collect();
        let mut parts = BTreeSet::new();
        for (id, layout) in layouts(store, &composites, progress).await? {
            match layout {
                Layout::Links(links)
                    if links.iter().all(|&part| self.get(ObjectId(part)).is_some()) =>
                {
                    parts.extend(links)
                }
                _ => {
                    found.missing.insert(id);
                    found.unknown.insert(
                        id,
                        Layout::Invalid("it is a damaged or incomplete composite".to_owned()),
                    );
                }
            }
        }
        // Destroyed objects matter only if they can stand in for missing ones.
        let destroyed = |id| {
            found.missing.is_empty()
                && base
                    .mark(id)
                    .is_some_and(|(_, it)| it != Operation::KeepData)
        };
        let is_unknown =
            |it: &&Object| !base.is_live(it.id) && !parts.contains(&it.id.0) && !destroyed(it.id);
        let unknown: Vec<_> = self.objects.iter().filter(is_unknown).collect();
        found
            .unknown
            .extend(layouts(store, &unknown, progress).await?);
        Ok(found)
    }
}

/// Whether an object can have been committed after this state.
pub(super) fn is_newer(state: &State, id: ObjectId) -> bool {
    id >= state.next_object_id() || state.is_reserved(id)
}

async fn layouts(
    store: &Store,
    objects: &[&Object],
    progress: &Progress,
) -> Result<Vec<(ObjectId, Layout)>, StorageError> {
    let read = async |at: usize| {
        let Object { id, size, .. } = *objects[at];
        let source = Source {
            key: object_key(id.0),
            version: None,
            size,
        };
        layout(store, &source).await.map(|layout| (id, layout))
    };
    let mut reads = stream::iter(0..objects.len())
        .map(&read)
        .buffered(CONCURRENCY);
    let mut layouts = Vec::with_capacity(objects.len());
    while let Some(layout) = reads.next().await {
        layouts.push(layout?);
        progress.set(format!(
            "read {} of {} indexes",
            layouts.len(),
            objects.len()
        ));
    }
    Ok(layouts)
}

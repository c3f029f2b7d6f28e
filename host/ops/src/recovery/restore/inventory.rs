//! Lists the store, and reads the objects that the base does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use aedile_backup::archive;
use aedile_backup::archive::{Chain, Replay};
use aedile_state::{NodeId, ObjectId, Operation, State, StreamId};
use aedile_storage::source::{Layout, Source, layout};
use aedile_storage::{
    ARCHIVE_PREFIX, Batch, IndexEntry, KeyKind, Listing, StorageError, Store, TRIAL_IDS, key_kind,
    object_key, wal_prefix,
};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::boundary::{Boundary, Owner, Write};
use super::versions::{self, Version};
use super::wal::Wal;
use super::{logs, recorded, saved_log};
use crate::recovery::blocks::Block;
use crate::recovery::patch::Stores;
use crate::recovery::{CONCURRENCY, Progress};
use crate::{Error, format};

const PAGE: usize = 10_000;
/// S3 refuses requests beyond this difference between clocks.
pub(super) const CLOCK_SKEW_MS: i64 = 15 * 60_000;

/// A stored data object.
#[derive(Clone, Copy, Debug)]
pub(super) struct Object {
    pub(super) id: ObjectId,
    pub(super) size: u64,
    pub(super) modified: i64,
}

impl Object {
    /// This as an object that the base does not use.
    pub(super) fn write(&self) -> Write {
        Write::Object {
            id: self.id,
            written: self.modified,
        }
    }

    fn source(&self) -> Source {
        Source {
            key: object_key(self.id.0),
            version: None,
            size: self.size,
        }
    }
}

/// The contents of a store.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// In the order of their ids.
    pub(super) objects: Vec<Object>,
    /// The noncurrent versions of data objects, oldest first.
    pub(super) versions: BTreeMap<ObjectId, Vec<Version>>,
    /// The write-ahead log, with its noncurrent versions.
    pub(super) wal: Vec<Version>,
    pub(super) has_wal_versions: bool,
    /// The copies of log objects, until they are added to `wal`.
    saved_log: Vec<Version>,
    pub(super) chains: Vec<Chain>,
    /// The saved results of restores.
    restores: Vec<Chain>,
    /// When PicoMQ last wrote an object of any kind, before any were set aside.
    pub(super) last_write: Option<i64>,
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
    /// The parts of the base's intact composites.
    pub(super) parts: BTreeSet<u64>,
    /// Each stream's last batch in an object that is newer than the base.
    pub(super) last_batches: BTreeMap<StreamId, (Object, Batch)>,
}

impl Differences {
    /// An object as a write, given the base that was compared.
    pub(super) fn write(&self, base: &State, object: &Object) -> Write {
        let (id, written) = (object.id, object.modified);
        if base.is_live(id) || self.parts.contains(&id.0) {
            Write::Catalogued { id, written }
        } else {
            object.write()
        }
    }

    /// The epoch and the first offset of a stream's last batch in a new object.
    pub(super) fn last_upload(&self, stream: StreamId) -> Option<(i64, u64)> {
        let (_, batch) = self.last_batches.get(&stream)?;
        Some((batch.epoch, batch.offsets.start))
    }

    /// The blocks of the unknown objects, including fillers.
    pub(super) fn blocks<'a>(
        &'a self,
        inventory: &'a Inventory,
    ) -> impl Iterator<Item = (&'a Object, &'a IndexEntry)> {
        let objects = self
            .unknown
            .iter()
            .filter_map(|(&id, layout)| match layout {
                Layout::Blocks(entries) | Layout::Filler(entries) => {
                    Some((inventory.get(id)?, entries))
                }
                Layout::Links(_) | Layout::Invalid(_) => None,
            });
        objects.flat_map(|(object, entries)| entries.iter().map(move |entry| (object, entry)))
    }

    async fn read_last_batches(
        &mut self,
        store: &Store,
        inventory: &Inventory,
        base: &State,
    ) -> Result<(), StorageError> {
        let mut last: BTreeMap<u64, (Object, Block)> = BTreeMap::new();
        for (object, entry) in self
            .blocks(inventory)
            .filter(|(object, _)| is_newer(base, object.id))
        {
            if last
                .get(&entry.stream)
                .is_none_or(|(_, known)| known.entry.offsets.end <= entry.offsets.end)
            {
                last.insert(
                    entry.stream,
                    (
                        *object,
                        Block {
                            source: object.source(),
                            entry: entry.clone(),
                        },
                    ),
                );
            }
        }
        let last: Vec<_> = last.into_values().collect();
        let reads = stream::iter(0..last.len()).map(|at| last[at].1.last_batch(store));
        // A payload would keep its whole block in memory.
        let detach = |batch: Batch| Batch {
            payload: batch.payload.to_vec().into(),
            ..batch
        };
        let batches: Vec<_> = reads
            .buffered(CONCURRENCY)
            .map_ok(|batch| batch.map(detach))
            .try_collect()
            .await?;
        for ((object, _), batch) in last.into_iter().zip(batches) {
            self.last_batches
                .extend(batch.map(|batch| (StreamId(batch.stream), (object, batch))));
        }
        Ok(())
    }
}

impl Inventory {
    pub(super) async fn read(
        stores: Stores<'_>,
        progress: &Progress,
    ) -> Result<Self, StorageError> {
        let mut inventory = Self::list(stores.data, progress).await?;
        if !std::ptr::eq(stores.data, stores.wal) {
            let other = Self::list(stores.wal, progress).await?;
            inventory.wal = other.wal;
            inventory.has_wal_versions = other.has_wal_versions;
            inventory.warnings.extend(other.warnings);
        }
        inventory.wal.append(&mut inventory.saved_log);
        let uploads = inventory.uploads().map(|(_, written)| written);
        inventory.last_write = uploads
            .chain(inventory.wal.iter().map(|version| version.written))
            .max();
        Ok(inventory)
    }

    /// Adds the logs that the nodes of `state` keep outside `searched`, and notes their stores.
    pub(super) async fn add_registered_logs(
        &mut self,
        state: &State,
        searched: &Store,
        stores: &mut BTreeMap<NodeId, Store>,
        progress: &Progress,
    ) -> Result<(), Error> {
        let originals = self.wal.iter().filter(|version| version.copy_of.is_none());
        let found = Wal::new(&originals.cloned().collect::<Vec<_>>())?.processes();
        let is_found = |node, epoch| {
            found
                .keys()
                .any(|process| process.node == node && process.epoch >= epoch)
        };
        for log in logs::registered(state, searched, &is_found).await {
            let (store, mut other) = match &log.store {
                Ok(store) => (store, Self::list(store, progress).await?),
                Err(reason) => {
                    let warning = log.unread(reason);
                    if !self.warnings.contains(&warning) {
                        self.warnings.push(warning);
                    }
                    continue;
                }
            };
            let prefix = wal_prefix(log.node.0);
            other
                .wal
                .retain(|object| object.source.key.starts_with(&prefix));
            let Some(last_write) = other.wal.iter().map(|object| object.written).max() else {
                continue;
            };
            // Its earlier log was uploaded before the node moved to this store.
            self.wal
                .retain(|object| !object.source.key.starts_with(&prefix));
            self.has_wal_versions =
                other.has_wal_versions && (self.has_wal_versions || self.wal.is_empty());
            self.last_write = self.last_write.max(Some(last_write));
            self.wal.append(&mut other.wal);
            self.warnings.append(&mut other.warnings);
            stores.insert(log.node, store.clone());
        }
        Ok(())
    }

    /// Every upload of a data object that the store still has, with its time.
    pub(super) fn uploads(&self) -> impl Iterator<Item = (ObjectId, i64)> {
        let current = self
            .objects
            .iter()
            .map(|object| (object.id, object.modified));
        let versions = self.versions.iter();
        current.chain(
            versions.flat_map(|(&id, all)| all.iter().map(move |version| (id, version.written))),
        )
    }

    /// The number that the next chain gets.
    pub(super) fn next_chain(&self) -> u64 {
        let last = self.chains.last().map_or(0, |chain| chain.number);
        last.saturating_add(1)
    }

    /// The saved results of the restores since the newest chain began.
    pub(super) fn unarchived_restores(&self) -> impl Iterator<Item = &Chain> {
        (self.restores.iter()).filter(|chain| chain.number == self.next_chain())
    }

    pub(super) async fn list(store: &Store, progress: &Progress) -> Result<Self, StorageError> {
        let count = AtomicU64::new(0);
        let list = async |mut listing: Listing| {
            let mut objects = Vec::new();
            let mut others = Vec::new();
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
        let mut inventory = Self::default();
        let mut others = Vec::new();
        for part in try_join_all(Listing::default().split(store).into_iter().map(&list)).await? {
            inventory.objects.extend(part.0);
            others.extend(part.1);
        }
        inventory.objects.sort_unstable_by_key(|object| object.id);
        inventory.chains = archive::group_below(ARCHIVE_PREFIX, &others);
        let restored = format!("{ARCHIVE_PREFIX}{}", recorded::FOLDER);
        inventory.restores = archive::group_below(&restored, &others);
        inventory.saved_log = others.iter().filter_map(saved_log::version).collect();
        others.retain(|stored| !stored.key.starts_with(ARCHIVE_PREFIX));
        inventory.wal = others.iter().map(Version::from).collect();
        if store.may_have_versions().await != Some(false) {
            progress.set("listing versions");
            match versions::list(store).await {
                Ok(versions) => inventory.add_versions(versions),
                Err(
                    error @ (StorageError::Throttled { .. }
                    | StorageError::Unreachable { .. }
                    | StorageError::Unavailable { .. }),
                ) => return Err(error),
                Err(error) => inventory.warnings.push(format!(
                    "noncurrent versions cannot be used, and their ids may be issued again: {error}"
                )),
            }
        }
        let highest = inventory
            .objects
            .last()
            .map(|object| &object.id)
            .max(inventory.versions.keys().next_back());
        inventory.next_id = highest.map_or(0, |id| id.0.saturating_add(1));
        Ok(inventory)
    }

    fn add_versions(&mut self, versions: Vec<Version>) {
        for version in versions {
            match key_kind(&version.source.key) {
                KeyKind::Data(id) if TRIAL_IDS.contains(&id) => {}
                KeyKind::Data(id) => self.versions.entry(ObjectId(id)).or_default().push(version),
                _ => {
                    self.has_wal_versions = true;
                    self.wal.push(version);
                }
            }
        }
    }

    /// Forgets the data objects of the histories that have been given up.
    pub(super) fn remove_excluded(&mut self, boundary: &Boundary) {
        let is_kept = |write| boundary.classify(write) != Owner::Excluded;
        self.objects.retain(|object| is_kept(object.write()));
        self.versions.retain(|&id, versions| {
            versions.retain(|version| is_kept(version.write(id)));
            !versions.is_empty()
        });
    }

    /// Whether any id was uploaded twice.
    pub(super) fn has_overwrites(&self) -> bool {
        let mut keys = self.versions.iter();
        keys.any(|(&id, versions)| versions.len() > 1 || self.get(id).is_some())
    }

    /// An object's versions, starting with the last that was written by `time`, or else the first.
    pub(super) fn versions_since(&self, id: ObjectId, time: i64) -> Vec<Version> {
        let mut all = self.versions.get(&id).cloned().unwrap_or_default();
        all.extend(self.get(id).map(|version| Version {
            copy_of: None,
            source: version.source(),
            written: version.modified,
            replaced: i64::MAX,
        }));
        let first = all.iter().rposition(|version| version.written <= time);
        all.split_off(first.unwrap_or(0))
    }

    pub(super) fn get(&self, id: ObjectId) -> Option<&Object> {
        let at = self
            .objects
            .binary_search_by_key(&id, |object| object.id)
            .ok()?;
        Some(&self.objects[at])
    }

    /// Why this catalog cannot be the store's, if it cannot. Every cluster counts its ids from 0.
    /// `archived` is the end of its archive; what was overwritten after that is no evidence.
    pub(super) fn contradiction(&self, state: &State, archived: Option<&Replay>) -> Option<String> {
        let (time, written) = archived.map_or((0, i64::MAX), |archived| {
            (archived.header.time, archived.written)
        });
        let has_version = |id: ObjectId| {
            let mut versions = self.versions.get(&id).into_iter().flatten();
            state.is_live(id)
                && versions.any(|version| !state.has_other_size(id, version.source.size))
        };
        let mut present = 0;
        let mut different = 0;
        for object in self
            .objects
            .iter()
            .filter(|object| state.is_live(object.id))
        {
            present += 1;
            if state.has_other_size(object.id, object.size)
                && object.modified <= written
                && !has_version(object.id)
            {
                different += 1;
            }
        }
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
        (count > 0
            && present == 0
            && !has_newer
            && !self.versions.keys().any(|&id| has_version(id)))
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
                    .is_some_and(|(_, operation)| operation != Operation::KeepData)
        };
        let is_unknown = |object: &&Object| {
            !base.is_live(object.id) && !parts.contains(&object.id.0) && !destroyed(object.id)
        };
        let unknown: Vec<_> = self.objects.iter().filter(is_unknown).collect();
        found
            .unknown
            .extend(layouts(store, &unknown, progress).await?);
        found.parts = parts;
        found.read_last_batches(store, self, base).await?;
        Ok(found)
    }
}

/// Whether an object can have been committed after this state.
pub(super) fn is_newer(state: &State, id: ObjectId) -> bool {
    id >= state.next_object_id() || state.is_reserved(id)
}

pub(super) async fn layouts(
    store: &Store,
    objects: &[&Object],
    progress: &Progress,
) -> Result<Vec<(ObjectId, Layout)>, StorageError> {
    let read = async |at: usize| {
        layout(store, &objects[at].source())
            .await
            .map(|layout| (objects[at].id, layout))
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

//! Finds a deleted stream's blocks in the store.
//!
//! A composite is deleted long before its parts. The record of composites names them. Where it does
//! not, because it was damaged or could not be written, a listing of the store finds them.

use std::collections::{BTreeMap, HashSet};

use aedile_backup::archive::Lineage;
use aedile_picomq::{RecordedParts, recorded_parts};
use aedile_state::{ObjectId, ObjectRef, State, StreamId, is_composite};
use aedile_storage::source::{Layout, Source, layout};
use aedile_storage::{IndexEntry, LeftoverKind, Listing, StorageError, Store, object_key};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::recovery::blocks::Block;
use crate::recovery::history::{Deletion, Partition};
use crate::recovery::{CONCURRENCY, Progress, offsets};

const PAGE: usize = 1000;

/// Where the records of deleted streams may be.
pub(super) struct Sources<'a> {
    store: &'a Store,
    state: &'a State,
    progress: &'a Progress,
    recorded: RecordedParts,
    /// Deleted streams' blocks in objects that nothing refers to, once they have been listed.
    unreferenced: Option<Vec<(ObjectId, Block)>>,
}

impl<'a> Sources<'a> {
    /// Reads the record of composites. It adds a warning if that cannot be used.
    pub(super) async fn new(
        store: &'a Store,
        state: &'a State,
        progress: &'a Progress,
        warnings: &mut Vec<String>,
    ) -> Self {
        let read = recorded_parts(store, state).await;
        let read = read.map_err(|error| error.to_string()).flatten();
        let recorded = read.unwrap_or_else(|reason| {
            warnings.push(format!("the record of composites is unusable: {reason}"));
            RecordedParts::new()
        });
        Self {
            store,
            state,
            progress,
            recorded,
            unreferenced: None,
        }
    }

    /// Each partition's blocks that still exist, in offset order and without overlaps.
    pub(super) async fn find(
        &mut self,
        deletion: &Deletion,
    ) -> Result<Vec<Vec<Block>>, StorageError> {
        let mut all = Vec::new();
        for partition in &deletion.partitions {
            all.push(self.find_partition(partition).await?);
        }
        Ok(all)
    }

    async fn find_partition(&mut self, partition: &Partition) -> Result<Vec<Block>, StorageError> {
        let stream = partition.stream;
        let is_readable = |object: &&ObjectRef| {
            let mut ranges = object.ranges.iter();
            ranges.any(|range| range.stream == stream.id && range.end_offset > stream.start_offset)
        };
        let objects = partition.objects.values().filter(is_readable);
        let objects: Vec<_> = objects
            .filter(|object| !self.recorded.contains_key(&object.id))
            .collect();
        // If the last composite was never recorded, an earlier one may have been.
        let composites = (self.recorded.iter())
            .filter(|(id, (of, _))| *of == Some(stream.id) || partition.objects.contains_key(id));
        let parts = composites.flat_map(|(_, (_, parts))| parts.iter());
        let mut wanted: BTreeMap<u64, Option<u64>> = parts.map(|part| (part.0, None)).collect();
        for object in &objects {
            // A composite's catalog size is that of its parts.
            let is_exact = object.size > 0 && !is_composite(object.attributes);
            wanted.insert(object.id.0, is_exact.then_some(object.size));
        }
        // Another history has overwritten these.
        let excluded = Lineage::of(self.state).excluded;
        wanted.retain(|id, _| !excluded.contains(ObjectId(*id)));
        let (mut blocks, opened) = read_blocks(self.store, wanted, stream.id).await?;

        let mut ranges: Vec<_> = blocks
            .iter()
            .map(|block| (block.entry.offsets.clone(), 0))
            .collect();
        let is_lost =
            |object: &&ObjectRef| is_composite(object.attributes) && !opened.contains(&object.id.0);
        for composite in objects.into_iter().filter(is_lost) {
            let whole = composite.ranges[0].start_offset..composite.ranges[0].end_offset;
            let known = offsets::cover(&ranges, whole.start).into_iter();
            let known = known.map(|at| ranges[at].0.clone());
            if offsets::gaps(whole.clone(), known).is_empty() {
                continue;
            }
            for (id, block) in self.unreferenced().await? {
                let IndexEntry { offsets, .. } = &block.entry;
                let is_within = offsets.end > whole.start && offsets.end <= whole.end;
                if block.entry.stream == stream.id.0 && *id < composite.id && is_within {
                    // An abandoned upload of the same offsets is older than the committed one.
                    ranges.push((offsets.clone(), composite.id.0 - id.0));
                    blocks.push(block.clone());
                }
            }
        }
        let chosen = offsets::cover(&ranges, stream.start_offset).into_iter();
        Ok(chosen.map(|at| blocks[at].clone()).collect())
    }

    async fn unreferenced(&mut self) -> Result<&[(ObjectId, Block)], StorageError> {
        if self.unreferenced.is_none() {
            self.unreferenced = Some(self.list_unreferenced().await?);
        }
        Ok(self.unreferenced.as_deref().unwrap_or_default())
    }

    async fn list_unreferenced(&self) -> Result<Vec<(ObjectId, Block)>, StorageError> {
        let store = self.store;
        let state = self.state;
        // The parts of a composite whose stream is unknown may belong to any stream.
        let attributed = self.recorded.values().filter(|(of, _)| of.is_some());
        let attributed = attributed.flat_map(|(_, parts)| parts.iter());
        let attributed: HashSet<ObjectId> = attributed.copied().collect();
        let excluded = Lineage::of(state).excluded;
        let mut listing = Listing::default();
        let mut listed = 0;
        let mut found = Vec::new();
        while !listing.is_complete() {
            let page = listing.next(store, PAGE).await?.objects;
            listed += page.len();
            self.progress
                .set(format!("looking for parts among {listed} objects"));
            let candidates: Vec<_> = page
                .iter()
                .filter_map(|stored| {
                    let id = ObjectId(stored.id?);
                    let is_known =
                        state.is_live(id) || attributed.contains(&id) || excluded.contains(id);
                    (!is_known).then(|| (id, Source::from(stored)))
                })
                .collect();
            let reads =
                stream::iter(0..candidates.len()).map(|at| layout(store, &candidates[at].1));
            let layouts: Vec<Layout> = reads.buffered(CONCURRENCY).try_collect().await?;
            for ((id, source), layout) in candidates.into_iter().zip(layouts) {
                let Layout::Blocks(mut entries) = layout else {
                    continue;
                };
                entries.retain(|entry| state.stream(StreamId(entry.stream)).is_none());
                found.extend(entries.into_iter().map(|entry| {
                    let source = source.clone();
                    (id, Block { source, entry })
                }));
            }
        }
        Ok(found)
    }
}

/// Reads a stream's blocks in these objects, of these sizes if they are known, and in their parts.
/// Also returns the composites that could be read.
async fn read_blocks(
    store: &Store,
    mut wanted: BTreeMap<u64, Option<u64>>,
    stream: StreamId,
) -> Result<(Vec<Block>, HashSet<u64>), StorageError> {
    let mut blocks = Vec::new();
    let mut composites = HashSet::new();
    // PicoMQ never links one composite from another.
    for _ in 0..2 {
        let objects = Vec::from_iter(std::mem::take(&mut wanted));
        let reads = stream::iter(objects.clone()).map(|(id, size)| open(store, id, size));
        let opened: Vec<_> = reads.buffered(CONCURRENCY).try_collect().await?;
        for ((id, _), opened) in objects.into_iter().zip(opened) {
            match opened {
                Some((_, Layout::Links(parts))) => {
                    composites.insert(id);
                    wanted.extend(parts.into_iter().map(|part| (part, None)));
                }
                Some((source, Layout::Blocks(mut entries))) => {
                    entries.retain(|entry| entry.stream == stream.0);
                    blocks.extend(entries.into_iter().map(|entry| Block {
                        source: source.clone(),
                        entry,
                    }));
                }
                Some((_, Layout::Invalid(_) | Layout::Filler(_))) | None => {}
            }
        }
    }
    Ok((blocks, composites))
}

/// Reads the index of an object, or else of its newest noncurrent version.
async fn open(
    store: &Store,
    id: u64,
    size: Option<u64>,
) -> Result<Option<(Source, Layout)>, StorageError> {
    let fits = |found: u64| size.is_none_or(|size| size == found);
    if let Some(stored) = store.head(id).await?.filter(|stored| fits(stored.size)) {
        let source = Source::from(&stored);
        match layout(store, &source).await? {
            // The cleaner may have deleted it just now.
            Layout::Invalid(_) => {}
            layout => return Ok(Some((source, layout))),
        }
    }
    let versions = match store.leftovers_of(LeftoverKind::Version, id).await {
        Ok(page) => page.entries,
        Err(StorageError::Unversioned { .. }) => return Ok(None),
        Err(_) if store.may_have_versions().await != Some(true) => return Ok(None),
        Err(error) => return Err(error),
    };
    let usable = versions
        .into_iter()
        .filter(|version| !version.delete_marker && fits(version.size));
    let Some(version) = usable.max_by_key(|version| version.created) else {
        return Ok(None);
    };
    let source = Source {
        key: object_key(id),
        version: Some(version.id),
        size: version.size,
    };
    Ok(Some((source.clone(), layout(store, &source).await?)))
}

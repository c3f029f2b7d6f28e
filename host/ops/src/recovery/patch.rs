//! Makes a stream readable from its start to its end, with copies of records and with fillers.

use std::collections::BTreeMap;
use std::ops::Range;

use aedile_state::{NodeId, Stream};
use aedile_storage::source::{Layout, Source, create_object, layout};
use aedile_storage::{KeyKind, Store, key_kind, wal_prefix};

use super::blocks::{self, Block};
use super::filler::Format;
use super::offsets::{self, Offsets};
use crate::Error;

/// What a stream needs beyond the objects that it has.
#[derive(Debug)]
pub(super) struct Patch {
    /// The offset at which readers start.
    pub(super) start: u64,
    /// The offsets whose records cannot be read afterwards.
    pub(super) gaps: Vec<Offsets>,
    /// In the order of their offsets.
    pub(super) objects: Vec<NewObject>,
    /// A gap that is too long to fill, so that the records before it are trimmed away.
    pub(super) unfillable: Option<Offsets>,
}

/// A data object that has yet to be written.
#[derive(Debug)]
pub(super) struct NewObject {
    pub(super) offsets: Range<u64>,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Copy(Vec<Block>),
    Filler(Format),
}

impl Patch {
    /// `blocks` are in offset order, and overlap neither each other nor the `stored` ranges.
    pub(super) fn new(
        whole: Range<u64>,
        stored: &[Range<u64>],
        blocks: &[Block],
        format: Format,
    ) -> Self {
        let copied = blocks.iter().map(|block| block.entry.offsets.clone());
        let mut gaps = offsets::gaps(whole.clone(), stored.iter().cloned().chain(copied));
        let is_trimmed =
            |gap: &&Offsets| gap.start == whole.start || gap.end - gap.start > format.longest();
        let trimmed = gaps.iter().rfind(is_trimmed).copied();
        let start = trimmed.map_or(whole.start, |gap| gap.end);
        gaps.retain(|gap| gap.end > start);

        let fillers = gaps.iter().map(|gap| NewObject {
            offsets: gap.start..gap.end,
            content: Content::Filler(format),
        });
        let readable = &blocks[blocks.partition_point(|block| block.entry.offsets.end <= start)..];
        let copies = blocks::group(readable).into_iter().map(|group| NewObject {
            offsets: group[0].entry.offsets.start..group[group.len() - 1].entry.offsets.end,
            content: Content::Copy(group.to_vec()),
        });
        let mut objects: Vec<_> = fillers.chain(copies).collect();
        objects.sort_by_key(|object| object.offsets.start);
        if trimmed.is_some() {
            gaps.insert(0, (whole.start..start).into());
        }
        Self {
            start,
            gaps,
            objects,
            unfillable: trimmed.filter(|gap| gap.start > whole.start),
        }
    }
}

/// Says why a stream needs `--trim-gaps`.
pub(super) fn too_long(stream: u64, gap: Offsets) -> String {
    format!(
        "stream {stream} lacks the offsets {gap}, which are too many to fill for this version of \
         PicoMQ; --trim-gaps trims it past them"
    )
}

/// The object that ends where a new one begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Predecessor {
    pub(super) id: u64,
    /// Stands in for the time of its last record if that cannot be read.
    pub(super) committed_ms: i64,
}

/// The stores of the data objects and of the write-ahead log, which are usually the same.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stores<'a> {
    pub(super) data: &'a Store,
    pub(super) wal: &'a Store,
    /// The nodes whose logs are in stores of their own.
    pub(super) node_wals: &'a BTreeMap<NodeId, Store>,
}

impl<'a> Stores<'a> {
    /// One store for everything.
    pub(super) fn single(store: &'a Store) -> Self {
        static NONE: BTreeMap<NodeId, Store> = BTreeMap::new();
        Self {
            data: store,
            wal: store,
            node_wals: &NONE,
        }
    }

    /// The store that has a key.
    pub(super) fn of(self, key: &str) -> &'a Store {
        if key_kind(key) != KeyKind::Wal {
            return self.data;
        }
        let mut own = self.node_wals.iter();
        let own = own.find(|(node, _)| key.starts_with(&wal_prefix(node.0)));
        own.map_or(self.wal, |(_, store)| store)
    }
}

impl NewObject {
    /// Uploads it under an unused id, and returns its size.
    pub(super) async fn upload(
        &self,
        stores: Stores<'_>,
        id: u64,
        stream: &Stream,
        predecessor: Option<Predecessor>,
    ) -> Result<u64, Error> {
        let store_of = |source: &Source| stores.of(&source.key);
        let bytes = match &self.content {
            Content::Copy(blocks) => blocks::copy(&store_of, blocks, stream.id).await?,
            Content::Filler(format) => {
                // PicoMQ searches by time, so timestamps must stay in order.
                let mut timestamp = 0;
                if let Some(Predecessor { id, committed_ms }) = predecessor {
                    let batch = self.batch_before(stores.data, id, stream).await?;
                    timestamp = batch
                        .and_then(|batch| format.timestamp(&batch))
                        .unwrap_or(committed_ms);
                }
                format.object(stream, self.offsets.clone(), timestamp)
            }
        };
        let size = bytes.len() as u64;
        create_object(stores.data, id, bytes).await?;
        Ok(size)
    }

    async fn batch_before(
        &self,
        store: &Store,
        id: u64,
        stream: &Stream,
    ) -> Result<Option<aedile_storage::Batch>, Error> {
        let Some(source) = store.head(id).await?.as_ref().map(Source::from) else {
            return Ok(None);
        };
        let (Layout::Blocks(entries) | Layout::Filler(entries)) = layout(store, &source).await?
        else {
            return Ok(None);
        };
        let mut entries = entries.into_iter();
        match entries
            .find(|entry| entry.stream == stream.id.0 && entry.offsets.end == self.offsets.start)
        {
            Some(entry) => Ok(Block { source, entry }.last_batch(store).await?),
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(patch: &Patch) -> Vec<Range<u64>> {
        patch
            .objects
            .iter()
            .map(|object| object.offsets.clone())
            .collect()
    }

    #[test]
    fn leading_gap_is_trimmed_and_the_others_are_filled() {
        let patch = Patch::new(5..50, &[10..20, 30..40], &[], Format::Envelope);
        assert_eq!((patch.start, patch.unfillable), (10, None));
        assert_eq!(filled(&patch), [20..30, 40..50]);
        assert_eq!(patch.gaps, [5..10, 20..30, 40..50].map(Offsets::from));
    }

    #[test]
    fn gap_that_cannot_be_filled_takes_the_records_before_it() {
        let stored = [0..10, 100_011..100_020];
        for format in [Format::Envelope, Format::Internal] {
            let patch = Patch::new(0..100_020, &stored, &[], format);
            assert_eq!(patch.unfillable, Some((10..100_011).into()));
            assert_eq!((patch.start, filled(&patch)), (100_011, Vec::new()));
            assert_eq!(patch.gaps, [Offsets::from(0..100_011)]);
        }
        assert_eq!(Patch::new(0..100_020, &stored, &[], Format::Kafka).start, 0);
    }
}

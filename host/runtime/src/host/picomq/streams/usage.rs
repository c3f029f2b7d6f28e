//! Implements `streams.usage`, `streams.readable` and `streams.extents`.

use std::collections::BTreeMap;

use aedile_control::model::ranges::range_sizes;
use aedile_engine::Host as _;
use aedile_engine::wit::{Extent, Level, ReadableStream, StreamUsage};
use aedile_guard::backend::Backend;
use aedile_state::{ObjectKind, ObjectRef, Range, State, StreamId};

use crate::host::PluginHost;

/// An extent and the commit time of its object.
type Committed = (Extent, i64);

/// Each stream's extents in multi-stream objects, which the state does not index by stream.
#[derive(Debug)]
pub(crate) struct Shares(BTreeMap<StreamId, Vec<Committed>>);

impl Shares {
    fn of(state: &State) -> Self {
        let mut shares: BTreeMap<_, Vec<Committed>> = BTreeMap::new();
        for object in state
            .objects_after(None)
            .filter(|object| object.kind == ObjectKind::StreamSet)
        {
            let (sizes, estimated) =
                range_sizes(object.size, &object.ranges, state.range_sizes(object.id));
            for (range, bytes) in object.ranges.iter().zip(sizes) {
                let extents = shares.entry(range.stream).or_default();
                match extents.last_mut() {
                    // The object id is the cursor, so each object must appear once.
                    Some((last, _)) if last.id == object.id.0 => {
                        last.start_offset = last.start_offset.min(range.start_offset);
                        last.end_offset = last.end_offset.max(range.end_offset);
                        last.bytes = last.bytes.saturating_add(bytes);
                    }
                    _ => extents.push((
                        Extent {
                            bytes,
                            estimated,
                            ..whole(&object, range)
                        },
                        object.committed_ms,
                    )),
                }
            }
        }
        Self(shares)
    }
}

fn whole(object: &ObjectRef, range: &Range) -> Extent {
    Extent {
        id: object.id.0,
        start_offset: range.start_offset,
        end_offset: range.end_offset,
        bytes: object.size,
        shared: object.kind == ObjectKind::StreamSet,
        estimated: false,
    }
}

/// The bytes of an extent at or after `start`, assuming records of equal size.
fn bytes_from(extent: &Extent, start: u64) -> u64 {
    let length = extent.end_offset.saturating_sub(extent.start_offset).max(1);
    let left = extent.end_offset.saturating_sub(start).min(length);
    (u128::from(extent.bytes) * u128::from(left) / u128::from(length)) as u64
}

impl<B: Backend + std::fmt::Debug> PluginHost<B> {
    pub(crate) fn usage(&mut self, after: Option<u64>, limit: usize) -> Vec<StreamUsage> {
        let page: Vec<_> = self
            .view
            .state
            .streams_after(after.map(StreamId))
            .filter(|stream| !self.is_planned_for_deletion(stream.id))
            .take(limit)
            .map(|stream| self.usage_of(stream.id))
            .collect();
        if let Some(problem) = self.stream_names().registry.problem()
            && page.iter().any(|usage| usage.name.is_none())
        {
            self.log(
                Level::Warn,
                &format!("stream names may be missing: {problem}"),
            );
        }
        page
    }

    pub(crate) fn readable(&mut self, after: Option<u64>, limit: usize) -> Vec<ReadableStream> {
        let page = self.usage(after, limit);
        let readable = |usage: StreamUsage| {
            let id = StreamId(usage.id);
            let start = self
                .view
                .state
                .stream(id)
                .map_or(0, |stream| stream.start_offset);
            let sizes = self
                .extents_of(id)
                .map(|(extent, _)| bytes_from(&extent, start));
            ReadableStream {
                readable_bytes: sizes.fold(0, u64::saturating_add),
                usage,
            }
        };
        page.into_iter().map(readable).collect()
    }

    pub(crate) fn extents(&self, id: u64, after: Option<u64>, limit: usize) -> Vec<Extent> {
        let all = self.extents_of(StreamId(id)).map(|(extent, _)| extent);
        let mut page: Vec<_> = all.filter(|extent| Some(extent.id) > after).collect();
        page.sort_by_key(|extent| extent.id);
        page.truncate(limit);
        page
    }

    fn usage_of(&self, id: StreamId) -> StreamUsage {
        let mut usage = StreamUsage {
            id: id.0,
            name: self.stream_names().registry.name(id).map(str::to_owned),
            bytes: 0,
            shared_bytes: 0,
            objects: 0,
            estimated: false,
            last_committed: None,
        };
        for (extent, committed) in self.extents_of(id) {
            usage.bytes = usage.bytes.saturating_add(extent.bytes);
            if extent.shared {
                usage.shared_bytes = usage.shared_bytes.saturating_add(extent.bytes);
            }
            usage.objects += 1;
            usage.estimated |= extent.estimated;
            usage.last_committed = usage.last_committed.max(Some(committed));
        }
        usage
    }

    fn extents_of(&self, id: StreamId) -> impl Iterator<Item = Committed> {
        let state = &self.view.state;
        let shares = self.shares.get_or_init(|| Shares::of(state));
        state
            .stream_objects_after(id, None)
            .filter_map(|object| {
                Some((whole(&object, object.ranges.first()?), object.committed_ms))
            })
            .chain(shares.0.get(&id).into_iter().flatten().copied())
    }
}

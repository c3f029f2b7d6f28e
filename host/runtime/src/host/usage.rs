//! Implements `streams.usage` and `streams.extents`.

use std::collections::BTreeMap;

use aedile_engine::Host as _;
use aedile_engine::wit::{Extent, Level, StreamUsage};
use aedile_state::{ObjectKind, ObjectRef, Range, State, StreamId};

use super::PluginHost;
use crate::backend::Backend;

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

/// The bytes of each range, and whether they are estimates. Without recorded sizes, the
/// object's size is divided in proportion to the number of offsets, with no remainder.
fn range_sizes(size: u64, ranges: &[Range], recorded: Option<&[u64]>) -> (Vec<u64>, bool) {
    if let Some(sizes) = recorded
        && sizes.len() == ranges.len()
        && sizes.iter().any(|&size| size > 0)
    {
        return (sizes.to_vec(), false);
    }
    let weight = |range: &Range| u128::from(range.end_offset.saturating_sub(range.start_offset));
    let (mut bytes_left, mut weight_left) = (size, ranges.iter().map(weight).sum::<u128>());
    let sizes = ranges.iter().map(|range| {
        let share = (u128::from(bytes_left) * weight(range)).checked_div(weight_left);
        let share = share.map_or(bytes_left, |share| share as u64);
        bytes_left -= share;
        weight_left -= weight(range);
        share
    });
    let several_streams = ranges
        .windows(2)
        .any(|pair| pair[0].stream != pair[1].stream);
    (sizes.collect(), several_streams)
}

impl<B: Backend + std::fmt::Debug> PluginHost<B> {
    pub(super) fn usage(&mut self, after: Option<u64>, limit: usize) -> Vec<StreamUsage> {
        let page: Vec<_> = self
            .view
            .state
            .streams_after(after.map(StreamId))
            .filter(|stream| {
                !self
                    .guards
                    .backend
                    .is_removed(&format!("stream {}", stream.id))
            })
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

    pub(super) fn extents(&self, id: u64, after: Option<u64>, limit: usize) -> Vec<Extent> {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(size: u64, lengths: &[u64], recorded: Option<&[u64]>) -> (Vec<u64>, bool) {
        let range = |(id, &end_offset)| Range {
            stream: StreamId(id),
            start_offset: 0,
            end_offset,
        };
        let ranges: Vec<_> = (0..).zip(lengths).map(range).collect();
        range_sizes(size, &ranges, recorded)
    }

    #[test]
    fn recorded_sizes_and_single_streams_are_exact() {
        assert_eq!(sizes(100, &[1, 1], Some(&[80, 5])), (vec![80, 5], false));
        assert_eq!(sizes(100, &[7], None), (vec![100], false));
    }

    #[test]
    fn estimates_are_proportional_and_add_up_to_the_object() {
        assert_eq!(sizes(100, &[1, 1, 1], None), (vec![33, 33, 34], true));
        assert_eq!(
            sizes(100, &[3, 0, 1], Some(&[0; 3])),
            (vec![75, 0, 25], true)
        );
        assert_eq!(sizes(100, &[0, 0], None).0, [100, 0]);
        assert_eq!(sizes(u64::MAX, &[u64::MAX; 3], None).0, [u64::MAX / 3; 3]);
    }
}

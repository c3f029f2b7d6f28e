//! Uploads and compactions: the objects that each stores, and the command that commits them.

use aedile_state::{
    Command, CommitRange, CommitRequest, CommitStreamObject, CompactRequest, NOOP, ObjectId,
    ObjectRef, Operation, Range, State, Stream, is_composite,
};

use super::{Batch, Content, Process};

/// The attribute bit of a composite.
const COMPOSITE: u32 = 1;
/// The size that the catalog records for a batch in a shared object.
const BATCH_BYTES: u64 = 20;

/// Objects to store under consecutive ids, and then to commit.
#[derive(Debug)]
pub struct Upload {
    pub(crate) contents: Vec<Content>,
    commit: Commit,
}

#[derive(Debug)]
enum Commit {
    /// Objects of one stream each, which replace these shared objects.
    StreamObjects(Vec<ObjectId>),
    /// One shared object, which replaces these.
    StreamSet(Vec<ObjectId>),
    /// At most one object, which replaces these objects of a stream.
    Compaction(Stream, Vec<(ObjectId, Operation)>),
}

impl Upload {
    /// An object for each list of one stream's consecutive batches.
    pub(crate) fn stream_objects(
        lists: impl IntoIterator<Item = Vec<Batch>>,
        replaced: Vec<ObjectId>,
    ) -> Self {
        Self {
            contents: lists.into_iter().map(Content::of).collect(),
            commit: Commit::StreamObjects(replaced),
        }
    }

    /// One object with the batches of any streams.
    pub fn stream_set(batches: Vec<Batch>, replaced: Vec<ObjectId>) -> Self {
        Self {
            contents: vec![Content::of(batches)],
            commit: Commit::StreamSet(replaced),
        }
    }

    /// Rewrites objects of a stream as one. A composite's parts are then deleted with it.
    pub(crate) fn merge(stream: Stream, sources: &[ObjectRef], batches: Vec<Batch>) -> Self {
        let sources = marks(sources, Operation::DeepDelete, Operation::Delete);
        Self {
            contents: vec![Content::of(batches)],
            commit: Commit::Compaction(stream, sources),
        }
    }

    /// Replaces objects of a stream with a composite, which takes over the parts of any others.
    pub(crate) fn link(stream: Stream, sources: &[ObjectRef], composite: Content) -> Self {
        let sources = marks(sources, Operation::Delete, Operation::KeepData);
        Self {
            contents: vec![composite],
            commit: Commit::Compaction(stream, sources),
        }
    }

    /// Replaces objects of a stream with nothing. A composite is marked with `of_composites`.
    pub(crate) fn removal(stream: Stream, sources: &[ObjectRef], of_composites: Operation) -> Self {
        Self {
            contents: Vec::new(),
            commit: Commit::Compaction(stream, marks(sources, of_composites, Operation::Delete)),
        }
    }

    /// The command that commits the objects, once they are stored from the id `first` on.
    pub fn commit(&self, process: Process, first: ObjectId, now_ms: i64) -> Command {
        let (node, node_epoch) = (process.node, process.epoch);
        let mut request = CommitRequest {
            object: NOOP,
            object_size: 0,
            attributes: 0,
            ranges: Vec::new(),
            stream_objects: Vec::new(),
            compacted: Vec::new(),
        };
        match &self.commit {
            Commit::Compaction(stream, sources) => {
                return Command::CompactStreamObject {
                    node,
                    node_epoch,
                    now_ms,
                    request: self.compaction(stream, sources, first),
                };
            }
            Commit::StreamObjects(replaced) => {
                request.compacted.clone_from(replaced);
                for (id, content) in (first.0..).zip(&self.contents) {
                    let range = range(&content.batches);
                    request.stream_objects.push(CommitStreamObject {
                        object: ObjectId(id),
                        object_size: content.size(),
                        stream: range.stream,
                        start_offset: range.start_offset,
                        end_offset: range.end_offset,
                        attributes: 0,
                    });
                }
            }
            Commit::StreamSet(replaced) => {
                let content = &self.contents[0];
                request.compacted.clone_from(replaced);
                request.ranges = content
                    .batches
                    .chunk_by(Batch::precedes)
                    .map(range)
                    .collect();
                request.object_size = content.size();
                if !content.batches.is_empty() {
                    request.object = first;
                }
            }
        }
        Command::CommitStreamSetObject {
            node,
            node_epoch,
            now_ms,
            request,
        }
    }

    fn compaction(
        &self,
        stream: &Stream,
        sources: &[(ObjectId, Operation)],
        id: ObjectId,
    ) -> CompactRequest {
        let content = self.contents.first();
        let range = content.map(|content| range(&content.batches));
        let (start, end) = range.map_or((0, 0), |range| (range.start_offset, range.end_offset));
        let is_composite = content.is_some_and(|content| !content.links.is_empty());
        CompactRequest {
            object: content.map_or(NOOP, |_| id),
            object_size: content.map_or(0, Content::size),
            stream: stream.id,
            stream_epoch: stream.epoch.cast_unsigned(),
            start_offset: start.max(stream.start_offset),
            end_offset: end.max(stream.start_offset),
            attributes: if is_composite { COMPOSITE } else { 0 },
            sources: sources.iter().map(|&(id, _)| id).collect(),
            operations: sources.iter().map(|&(_, operation)| operation).collect(),
        }
    }
}

impl Batch {
    /// Whether the other batch continues this one.
    pub(crate) fn precedes(&self, next: &Self) -> bool {
        (self.stream, self.offsets.end) == (next.stream, next.offsets.start)
    }
}

fn marks(
    sources: &[ObjectRef],
    of_composites: Operation,
    of_others: Operation,
) -> Vec<(ObjectId, Operation)> {
    let mark = |object: &ObjectRef| {
        let operation = if is_composite(object.attributes) {
            of_composites
        } else {
            of_others
        };
        (object.id, operation)
    };
    sources.iter().map(mark).collect()
}

/// The range of one stream's consecutive batches.
fn range(batches: &[Batch]) -> CommitRange {
    CommitRange {
        stream: batches[0].stream,
        epoch: batches[0].epoch.cast_unsigned(),
        start_offset: batches[0].offsets.start,
        end_offset: batches[batches.len() - 1].offsets.end,
        size: BATCH_BYTES * batches.len() as u64,
    }
}

/// The parts of the objects' ranges that have been neither trimmed nor deleted.
pub(crate) fn readable_ranges(state: &State, objects: &[ObjectRef]) -> Vec<Range> {
    let ranges = objects.iter().flat_map(|object| object.ranges.iter());
    let readable = ranges.filter_map(|range| {
        let start_offset = state
            .stream(range.stream)?
            .start_offset
            .max(range.start_offset);
        (start_offset < range.end_offset).then_some(Range {
            start_offset,
            ..*range
        })
    });
    readable.collect()
}

/// Up to four consecutive objects of a stream that have readable records. `pick` chooses the first,
/// given their number.
pub(crate) fn adjacent_objects(
    state: &State,
    stream: &Stream,
    pick: impl FnOnce(u64) -> u64,
) -> Vec<ObjectRef> {
    let objects = state.stream_objects_after(stream.id, None);
    let objects: Vec<_> = objects
        .filter(|object| object.ranges[0].end_offset > stream.start_offset)
        .collect();
    let first = pick(objects.len().max(1) as u64) as usize;
    let is_adjacent =
        |one: &ObjectRef, next: &ObjectRef| one.ranges[0].end_offset == next.ranges[0].start_offset;
    let run = objects[first..]
        .chunk_by(is_adjacent)
        .next()
        .unwrap_or_default();
    run.iter().take(4).cloned().collect()
}

//! Builds logs and catalogs for benchmarks by applying real log commands.

use aedile_state::{
    Command, CommitRange, CommitRequest, CommitStreamObject, Dialect, NOOP, NodeId, ObjectId,
    State, StreamId, Value, codec,
};

/// The node that every command comes from.
pub(crate) const NODE: NodeId = NodeId(1);
/// The epoch of [`NODE`].
pub(crate) const EPOCH: i64 = 7;
/// The time in every command, in Unix milliseconds.
pub(crate) const NOW: i64 = 1_800_000_000_000;

/// The number of commands per row, matching the log's batching.
const ROW: usize = 256;

/// A state and the commands that built it.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) state: State,
    commands: Vec<Command>,
    keep: bool,
}

impl World {
    /// An empty cluster with one node.
    pub(crate) fn new() -> Self {
        Self::in_dialect(Dialect::Base)
    }

    fn in_dialect(dialect: Dialect) -> Self {
        // As after the first row of a log, which rules out the other layouts.
        let mut state = State::new();
        state
            .narrow([dialect].into_iter().collect())
            .expect("no dialect is configured");
        let mut world = Self {
            state,
            commands: Vec::new(),
            keep: true,
        };
        world.apply(Command::RegisterNode {
            node: NODE,
            node_epoch: EPOCH,
            http_address: "http://127.0.0.1:4437".to_owned(),
            slots: 8,
        });
        world
    }

    /// Like [`World::new`], but does not record commands.
    pub(crate) fn of_state_only() -> Self {
        let mut world = Self::new();
        world.keep = false;
        world.commands.clear();
        world
    }

    /// Takes the commands recorded since the last call, encoded as rows.
    pub(crate) fn rows(&mut self) -> Vec<Vec<u8>> {
        let rows = self.commands.chunks(ROW).map(codec::encode_batch);
        let rows = rows.collect();
        self.commands.clear();
        rows
    }

    /// Takes the commands recorded since the last call.
    pub(crate) fn take_commands(&mut self) -> Vec<Command> {
        std::mem::take(&mut self.commands)
    }

    pub(crate) fn apply(&mut self, command: Command) -> Value {
        let outcome = self.state.apply(&command);
        if self.keep {
            self.commands.push(command);
        }
        outcome
            .expect("the commands of a benchmark are accepted")
            .value
    }

    /// Creates a stream and opens it.
    pub(crate) fn stream(&mut self) -> StreamId {
        let Value::Id(id) = self.apply(Command::CreateStream {
            node: NODE,
            node_epoch: EPOCH,
        }) else {
            unreachable!("the answer to a create is an id");
        };
        let stream = StreamId(id);
        self.apply(Command::OpenStream {
            node: NODE,
            node_epoch: EPOCH,
            stream,
            epoch: 1,
        });
        stream
    }

    /// Reserves ids.
    pub(crate) fn prepare(&mut self, count: u32) -> impl Iterator<Item = ObjectId> + use<> {
        let Value::Id(first) = self.apply(Command::PrepareObject {
            node: NODE,
            node_epoch: EPOCH,
            count,
            ttl_ms: 3_600_000,
            now_ms: NOW,
        }) else {
            unreachable!("the answer to a prepare is an id");
        };
        (first..first + u64::from(count)).map(ObjectId)
    }

    fn commit(&mut self, request: CommitRequest) {
        self.apply(Command::CommitStreamSetObject {
            node: NODE,
            node_epoch: EPOCH,
            now_ms: NOW,
            request,
        });
    }

    fn end(&self, stream: StreamId) -> u64 {
        self.state.stream(stream).map_or(0, |row| row.end_offset)
    }

    /// Reserves and commits one stream object for each of these streams.
    pub(crate) fn stream_objects(&mut self, streams: &[StreamId]) -> Vec<ObjectId> {
        let ids: Vec<_> = self.prepare(streams.len() as u32).collect();
        let mut ends = std::collections::HashMap::new();
        let stream_objects = ids
            .iter()
            .zip(streams)
            .map(|(&object, &stream)| {
                let end = ends.entry(stream).or_insert_with(|| self.end(stream));
                let start_offset = *end;
                *end += 10;
                CommitStreamObject {
                    object,
                    object_size: crate::stores::BYTES.len() as u64,
                    stream,
                    start_offset,
                    end_offset: *end,
                    attributes: 0,
                }
            })
            .collect();
        self.commit(CommitRequest {
            object: NOOP,
            object_size: 0,
            attributes: 0,
            ranges: Vec::new(),
            stream_objects,
            compacted: Vec::new(),
        });
        ids
    }

    /// Reserves and commits a stream-set object with a range of each of these
    /// streams, which must differ.
    fn stream_set(&mut self, streams: &[StreamId]) {
        let object = self.prepare(1).next().unwrap_or(NOOP);
        let ranges = streams
            .iter()
            .map(|&stream| {
                let start_offset = self.end(stream);
                CommitRange {
                    stream,
                    epoch: 1,
                    start_offset,
                    end_offset: start_offset + 10,
                    size: 1 << 20,
                }
            })
            .collect();
        self.commit(CommitRequest {
            object,
            object_size: 3 << 20,
            attributes: 0,
            ranges,
            stream_objects: Vec::new(),
            compacted: Vec::new(),
        });
    }
}

/// Builds a catalog of the given size. Half of the objects are stream objects and half are
/// stream-set objects with three ranges, assigned to streams round-robin.
pub(crate) fn catalog(dialect: Dialect, streams: usize, objects: usize) -> State {
    grow(World::in_dialect(dialect), streams, objects).0.state
}

/// Like [`catalog`], but returns the builder and its streams so that the caller can add more.
pub(crate) fn grown(streams: usize, objects: usize) -> (World, Vec<StreamId>) {
    grow(World::of_state_only(), streams, objects)
}

fn grow(mut world: World, streams: usize, objects: usize) -> (World, Vec<StreamId>) {
    world.keep = false;
    let streams: Vec<_> = (0..streams.max(4)).map(|_| world.stream()).collect();
    let mut turn = streams.iter().copied().cycle();
    let mut next = |count| -> Vec<StreamId> { turn.by_ref().take(count).collect() };
    for _ in 0..objects / 8 {
        world.stream_objects(&next(4));
        for _ in 0..4 {
            world.stream_set(&next(3));
        }
    }
    world.keep = true;
    (world, streams)
}

/// Builds a catalog that has issued at least `ids` ids. A few are live objects, and the rest
/// belong to uploads that were never committed.
pub(crate) fn abandoned(ids: usize) -> State {
    let mut world = World::of_state_only();
    let stream = world.stream();
    world.stream_objects(&[stream; 16]);
    while world.state.next_object_id().0 < ids as u64 {
        drop(world.prepare(100_000));
        world.apply(Command::ExpirePreparedObjects { now_ms: i64::MAX });
    }
    world.state
}

/// Builds a catalog of at least `objects` live objects, a thousand to a stream.
pub(crate) fn committed(objects: usize) -> State {
    let mut world = World::of_state_only();
    for _ in 0..objects.div_ceil(1000) {
        let stream = world.stream();
        world.stream_objects(&[stream; 1000]);
    }
    world.state
}

//! Two PicoMQ nodes with write-ahead logs. Like real ones, they believe whatever database they get.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_state::{
    Action, Command, Entry, NodeId, ObjectId, ObjectKind, ObjectRef, Operation, Registry, State,
    Stream, StreamId, StreamState, codec, names,
};
use aedile_storage::object_key;
use aedile_tests_s3::Versioned;
use aedile_tests_support::records;

use crate::leftovers;
use crate::picomq::{
    Batch, Content, Process, Upload, Wal, Write, adjacent_objects, readable_ranges,
};
use crate::random::Random;
use crate::script::Sim;
use crate::topics::{self, Purpose};

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];
/// Requests per thousand whose reply is lost.
const LOST_REPLIES: u64 = 40;

/// The nodes, and the simulation that they run in.
pub(super) struct Picomq {
    pub(super) sim: Sim,
    /// The state after the row `applied`.
    state: State,
    applied: u64,
    logs: BTreeMap<NodeId, Wal>,
    network: Random,
}

/// The database and the store.
impl Picomq {
    pub(super) fn new(sim: Sim, network: Random) -> Self {
        Self {
            state: State::in_dialect(sim.0.plan.dialect),
            sim,
            applied: 0,
            logs: NODES.map(|node| (node, Wal::default())).into(),
            network,
        }
    }

    pub(super) fn fired(&self, what: &'static str) {
        self.sim.0.shared.lock().fired(what);
    }

    pub(super) fn bucket<T>(&self, act: impl FnOnce(&mut Versioned) -> T) -> T {
        act(self
            .sim
            .0
            .shared
            .lock()
            .dated_bucket
            .as_mut()
            .expect("a bucket"))
    }

    /// Writes or deletes a key.
    pub(super) fn store(&mut self, key: &str, bytes: Option<Vec<u8>>) {
        self.sim.advance(Duration::from_millis(2));
        let time = leftovers::date(self.sim.0.shared.lock().now).to_rfc3339();
        self.bucket(|bucket| bucket.set(key, bytes.map(Into::into), &time));
        self.sim.advance(Duration::from_millis(2));
    }

    /// The same as a node does it, which sends a request again if it gets no reply.
    fn write(&mut self, (key, bytes): Write) {
        if self.network.in_thousand(LOST_REPLIES) {
            self.store(&key, bytes.clone());
            self.fired("PicoMQ repeated a write");
        }
        self.store(&key, bytes);
    }

    /// The state after the database's last row.
    pub(super) fn state(&mut self) -> State {
        let tables = self.sim.0.shared.lock().database.tables.clone();
        if let Some((index, snapshot)) = tables.snapshot.filter(|(index, _)| *index > self.applied)
        {
            self.state = self.state.restore(&snapshot).expect("a valid snapshot");
            self.applied = index;
        }
        for (index, row) in tables.rows.range(self.applied + 1..) {
            self.state.apply_row(row).expect("a valid row");
            self.applied = *index;
        }
        self.state.clone()
    }

    /// Must precede any use of a database that has been replaced.
    pub(super) fn forget_state(&mut self) {
        self.state = State::in_dialect(self.sim.0.plan.dialect);
        self.applied = 0;
    }

    fn row(&mut self, stream: StreamId) -> Stream {
        self.state().stream(stream).expect("a stream")
    }

    fn process(&mut self, node: NodeId) -> Process {
        Process::of(&self.state(), node)
    }

    /// The first or the second node, unless that is fenced.
    pub(super) fn live(&mut self, preferred: usize) -> NodeId {
        let is_live = self.state().live_node(NODES[preferred]).is_some();
        NODES[if is_live { preferred } else { 1 - preferred }]
    }

    /// Appends a row. It must be accepted.
    fn append_row(&mut self, entries: &[Entry]) {
        let row = codec::encode_row(self.state().dialect(), entries).expect("a valid row");
        let outcomes = self.state.apply_row(&row).expect("a valid row");
        assert!(
            outcomes.iter().all(Result::is_ok),
            "{entries:?}: {outcomes:?}"
        );
        self.applied += 1;
        let database = &mut self.sim.0.shared.lock().database;
        assert!(database.insert(self.applied, row.into()));
    }

    fn send(&mut self, process: Process, commands: impl IntoIterator<Item = Command>) {
        let entry = |command| Entry::new(command, Some(process.sender()));
        self.append_row(&commands.into_iter().map(entry).collect::<Vec<_>>());
    }

    /// Appends commands that any node may send.
    pub(super) fn propose(&mut self, commands: impl IntoIterator<Item = Command>) {
        let node = self.live(0);
        let process = self.process(node);
        self.send(process, commands);
    }

    /// Replaces the database's rows with a snapshot.
    pub(super) fn snapshot(&mut self) {
        let payload = self.state().encode_snapshot();
        {
            let database = &mut self.sim.0.shared.lock().database;
            database.store_snapshot(self.applied, payload.into());
            database.truncate(self.applied);
        }
        let now_ms = self.sim.now().0;
        self.propose([Command::ExpirePreparedObjects { now_ms }]);
    }

    /// Stores and commits an upload. Returns `false` if a lost reply has left it uncommitted.
    fn try_commit(&mut self, process: Process, upload: &Upload) -> bool {
        let first = self.state().next_object_id();
        let prepare = process.prepare(upload.contents.len(), 3_600_000, self.sim.now().0);
        self.send(process, [prepare]);
        for (id, content) in (first.0..).zip(&upload.contents) {
            self.write((object_key(id), Some(content.encode().into())));
        }
        if self.network.in_thousand(LOST_REPLIES) {
            self.fired("an upload was abandoned");
            return false;
        }
        self.send(process, [upload.commit(process, first, self.sim.now().0)]);
        true
    }

    /// Reads a whole stream. Panics at a gap, after which PicoMQ would accept no append either.
    pub(super) fn read(&mut self, stream: Stream) -> Vec<records::Batch> {
        let state = self.state();
        let get = |id| self.bucket(|bucket| Some(bucket.get(&object_key(id))?.to_vec()));
        records::read(&state, stream.id, stream.start_offset, &get)
    }
}

/// Starts, failovers and the write-ahead logs.
impl Picomq {
    fn log(&mut self, node: NodeId) -> &mut Wal {
        self.logs.entry(node).or_default()
    }

    fn uncommitted(&mut self, node: NodeId) -> Vec<Batch> {
        let state = self.state();
        self.log(node).uncommitted(&state, node)
    }

    /// Where each stream would end if the nodes started on the present database.
    pub(super) fn ends_after_start(&mut self) -> BTreeMap<StreamId, u64> {
        self.forget_state();
        let state = self.state();
        let mut ends = BTreeMap::from_iter(
            state
                .streams_after(None)
                .map(|row| (row.id, row.end_offset)),
        );
        for batch in NODES.into_iter().flat_map(|node| self.uncommitted(node)) {
            ends.insert(batch.stream, batch.offsets.end);
        }
        self.forget_state();
        ends
    }

    /// Starts both nodes on the present database.
    pub(super) fn start(&mut self) {
        self.forget_state();
        (0..NODES.len()).for_each(|at| self.restart(at));
    }

    /// A starting node uploads the records of the streams that are open on it, closes those, and
    /// discards the rest of its log.
    pub(super) fn restart(&mut self, at: usize) {
        self.sim.advance(Duration::from_millis(50));
        let process = Process {
            node: NODES[at],
            epoch: self.sim.now().0,
        };
        self.send(process, [process.register()]);
        let now_ms = process.epoch;
        self.send(process, [Command::ExpirePreparedObjects { now_ms }]);
        self.upload(process.node);
        self.close_streams(process, process.node);
    }

    /// Closes the streams that are open on `owner`, and returns them.
    fn close_streams(&mut self, process: Process, owner: NodeId) -> Vec<Stream> {
        let state = self.state();
        let open = state.opened_streams().filter(|(node, _)| *node == owner);
        let open: Vec<_> = open
            .filter_map(|(_, stream)| state.stream(stream))
            .collect();
        for stream in &open {
            self.send(process, [process.close(stream)]);
        }
        open
    }

    /// Commits a node's records as one object, and trims its log.
    pub(super) fn upload(&mut self, node: NodeId) {
        let process = self.process(node);
        self.upload_log(process, process);
    }

    fn upload_log(&mut self, uploader: Process, writer: Process) {
        let batches = self.uncommitted(writer.node);
        if !batches.is_empty() {
            let upload = Upload::stream_set(batches, Vec::new());
            while !self.try_commit(uploader, &upload) {}
        }
        for write in self.log(writer.node).trim(writer) {
            self.write(write);
        }
    }

    /// Lets the other node take over a stalled one, in the versions that can. `refused` may choose
    /// one of its streams, and the payload of an append that the stalled node then logs and refuses.
    pub(super) fn take_over(
        &mut self,
        at: usize,
        refused: impl FnOnce(&[Stream]) -> Option<(Stream, Vec<u8>)>,
    ) {
        let state = self.state();
        let [stalled, other] = [at, 1 - at].map(|at| Process::of(&state, NODES[at]));
        let has_streams = state.opened_streams().any(|(node, _)| node == stalled.node);
        if !state.dialect().has_senders() || state.live_nodes().count() < 2 || !has_streams {
            return;
        }
        let action: Action = stalled.fenced();
        let sender = Some(other.sender());
        self.append_row(&[Entry { sender, action }]);
        self.upload_log(other, stalled);
        let streams = self.close_streams(other, stalled.node);
        self.fired("a stalled node was taken over");
        if let Some((stream, payload)) = refused(&streams) {
            let batch = Batch {
                stream: stream.id,
                epoch: stream.epoch,
                offsets: stream.end_offset..stream.end_offset + 5,
                payload,
            };
            let write = self.log(stalled.node).append_after_takeover(stalled, batch);
            self.write(write);
            self.fired("a stalled node logged refused records");
        }
    }

    /// Makes a node's recovery end before the object that has this batch, and returns its key.
    pub(super) fn cut_log_at(&mut self, payload: &[u8]) -> String {
        let key = self.logs.values_mut().find_map(|log| log.cut_at(payload));
        key.expect("a logged batch")
    }
}

/// What clients ask for.
impl Picomq {
    /// Opens a stream on `node`, unless it is open. Returns it with its owner.
    fn open(&mut self, stream: StreamId, node: NodeId) -> (Stream, Process) {
        let row = self.row(stream);
        if row.state == StreamState::Closed {
            let process = self.process(node);
            self.send(process, [process.open(stream, row.epoch + 1)]);
        }
        let row = self.row(stream);
        (row, self.process(row.node))
    }

    /// Creates a stream named `/logs/<id>`.
    pub(super) fn create(&mut self, node: NodeId) -> StreamId {
        let (stream, process) = (self.state().next_stream_id(), self.process(node));
        self.send(process, [process.create()]);
        self.send(
            process,
            topics::register(self.state.dialect(), stream, Purpose::Logs),
        );
        stream
    }

    /// Appends and acknowledges a batch. A closed stream is opened on `node`.
    pub(super) fn append(
        &mut self,
        stream: StreamId,
        node: NodeId,
        count: u64,
        payload: Vec<u8>,
    ) -> records::Batch {
        let (row, owner) = self.open(stream, node);
        let last = self
            .uncommitted(row.node)
            .into_iter()
            .rfind(|batch| batch.stream == stream);
        let start = last.map_or(row.end_offset, |batch| batch.offsets.end);
        let offsets = start..start + count;
        let batch = Batch {
            stream,
            epoch: row.epoch,
            offsets: offsets.clone(),
            payload: payload.clone(),
        };
        let write = self.log(row.node).append(owner, batch);
        self.write(write);
        records::Batch { offsets, payload }
    }

    /// Trims a stream to its committed end, and returns that.
    pub(super) fn trim(&mut self, stream: StreamId, node: NodeId) -> u64 {
        let (row, owner) = self.open(stream, node);
        self.send(owner, [owner.trim(&row, row.end_offset)]);
        row.end_offset
    }

    pub(super) fn delete(&mut self, stream: StreamId, node: NodeId) {
        let (row, owner) = self.open(stream, node);
        let registry = Registry::of(&self.state);
        let records = names::records_of(&self.state, registry.name(stream).expect("a name"));
        let keys = records.into_iter().rev();
        self.send(owner, keys.map(|(key, _)| Command::DeleteKv { key }));
        self.upload(owner.node);
        self.send(owner, [owner.close(&row)]);
        self.send(owner, [owner.delete(&row)]);
    }
}

/// Compaction and cleaning.
impl Picomq {
    /// The readable batches of objects, with the parts that a composite of them would link. `None`
    /// if the store has other records under their ids, as it does for a fork.
    fn contents(&mut self, objects: &[ObjectRef]) -> Option<Content> {
        let state = self.state();
        let get = |id| self.bucket(|bucket| bucket.get(&object_key(id)).cloned());
        let mut all = Content::default();
        for object in objects {
            let Content { batches, links } = Content::read(object.id.0, &get)?;
            all.links.extend(if links.is_empty() {
                vec![object.id.0]
            } else {
                links
            });
            for range in readable_ranges(&state, std::slice::from_ref(object)) {
                let offsets = range.start_offset..range.end_offset;
                let is_inside = |batch: &&Batch| {
                    batch.stream == range.stream && offsets.contains(&batch.offsets.start)
                };
                let inside: Vec<_> = batches.iter().filter(is_inside).cloned().collect();
                let is_whole = inside.first()?.offsets.start == offsets.start
                    && inside.last()?.offsets.end == offsets.end
                    && inside.is_sorted_by(Batch::precedes);
                all.batches.extend(is_whole.then_some(inside)?);
            }
        }
        Some(all)
    }

    /// Splits the oldest shared object into one object for each stream.
    pub(super) fn split(&mut self, node: NodeId) {
        let state = self.state();
        let source = state
            .objects_after(None)
            .find(|object| object.kind == ObjectKind::StreamSet);
        let Some((id, content)) =
            source.and_then(|object| Some((object.id, self.contents(&[object])?)))
        else {
            return;
        };
        let lists = content
            .batches
            .chunk_by(Batch::precedes)
            .map(<[Batch]>::to_vec);
        let (upload, process) = (Upload::stream_objects(lists, vec![id]), self.process(node));
        if upload.contents.is_empty() {
            self.send(process, [upload.commit(process, id, self.sim.now().0)]);
        } else {
            self.try_commit(process, &upload);
        }
    }

    /// Replaces a stream's first objects with a composite, or with a copy if one is a composite.
    pub(super) fn compact(&mut self, stream: StreamId, node: NodeId) {
        let (row, process) = (self.row(stream), self.process(node));
        let sources = adjacent_objects(&self.state, &row, |_| 0);
        let Some(content) = self.contents(&sources).filter(|_| sources.len() > 1) else {
            return;
        };
        let (upload, event) = if content.links.len() > 3 {
            (
                Upload::merge(row, &sources, content.batches),
                "objects were merged",
            )
        } else {
            (Upload::link(row, &sources, content), "a composite was made")
        };
        if self.try_commit(process, &upload) {
            self.fired(event);
        }
    }

    /// Deletes the destroyed objects, but not the parts of composites.
    pub(super) fn clean(&mut self) {
        let marks = Vec::from_iter(self.state().marks_after(None));
        let mut objects: Vec<ObjectId> = Vec::new();
        for (_, id, operation) in marks {
            if operation != Operation::KeepData {
                self.write((object_key(id.0), None));
            }
            objects.push(id);
        }
        self.propose([Command::CleanDestroyedObjects { objects }]);
    }
}

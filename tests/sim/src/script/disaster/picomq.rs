//! Two PicoMQ nodes with write-ahead logs. Like real ones, they believe whatever database they get.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_state::internal::names;
use aedile_state::{
    Command, CommitRange, CommitRequest, CommitStreamObject, Entry, NodeId, ObjectId, ObjectKind,
    Registry, Sender, State, Stream, StreamId, StreamState, codec,
};
use aedile_storage::object_key;
use aedile_tests_s3::Versioned;
use aedile_tests_support::records;

use super::formats::{Batch, WalObject, data_object};
use crate::script::Sim;
use crate::topics::{self, Purpose};
use crate::{leftovers, work};

pub(super) const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

/// The nodes, and the simulation that they run in.
pub(super) struct Picomq {
    pub(super) sim: Sim,
    /// The state after the row `applied`.
    state: State,
    applied: u64,
    /// The stored objects of each node's log, oldest first.
    logs: BTreeMap<NodeId, Vec<WalObject>>,
    /// What was last uploaded under each id.
    uploads: BTreeMap<ObjectId, Vec<Batch>>,
}

impl Picomq {
    pub(super) fn new(sim: Sim) -> Self {
        Self {
            state: State::in_dialect(sim.0.plan.dialect),
            sim,
            applied: 0,
            logs: NODES.map(|node| (node, Vec::new())).into(),
            uploads: BTreeMap::new(),
        }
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

    fn row(&mut self, stream: StreamId) -> Stream {
        self.state().stream(stream).expect("a stream")
    }

    fn epoch(&mut self, node: NodeId) -> i64 {
        self.state().node(node).map_or(0, |it| it.epoch)
    }

    /// Appends the commands that `build` makes for a node's epoch. They must be accepted.
    pub(super) fn send(&mut self, node: NodeId, build: impl FnOnce(i64) -> Vec<Command>) {
        let epoch = self.epoch(node);
        let entries = Vec::from_iter(
            build(epoch)
                .into_iter()
                .map(|it| Entry::new(it, Some(Sender { node, epoch }))),
        );
        let row = codec::encode_row(self.state.dialect(), &entries).expect("a valid row");
        let outcomes = self.state.apply_row(&row).expect("a valid row");
        assert!(
            outcomes.iter().all(Result::is_ok),
            "{entries:?}: {outcomes:?}"
        );
        self.applied += 1;
        assert!(
            self.sim
                .0
                .shared
                .lock()
                .database
                .insert(self.applied, row.into())
        );
    }

    /// Replaces the database's rows with a snapshot.
    pub(super) fn snapshot(&mut self) {
        let payload = self.state().encode_snapshot();
        {
            let database = &mut self.sim.0.shared.lock().database;
            database.store_snapshot(self.applied, payload.into());
            database.truncate(self.applied);
        }
        self.expire(NODES[0]);
    }

    /// Appends the row that a running node appends every second.
    fn expire(&mut self, node: NodeId) {
        let now_ms = self.sim.now().0;
        self.send(node, |_| vec![Command::ExpirePreparedObjects { now_ms }]);
    }

    fn forget_state(&mut self) {
        self.state = State::in_dialect(self.sim.0.plan.dialect);
        self.applied = 0;
    }

    /// Where each stream would end if the nodes started on the present database.
    pub(super) fn ends_after_start(&mut self) -> BTreeMap<StreamId, u64> {
        self.forget_state();
        let state = self.state();
        let mut ends =
            BTreeMap::from_iter(state.streams_after(None).map(|it| (it.id, it.end_offset)));
        for batch in NODES.into_iter().flat_map(|node| self.uncommitted(node)) {
            ends.insert(StreamId(batch.stream), batch.offsets.end);
        }
        ends
    }

    /// Starts both nodes on the present database.
    pub(super) fn start(&mut self) {
        self.forget_state();
        NODES.into_iter().for_each(|node| self.restart(node));
    }

    /// A starting node uploads the records of the streams that are open on it, closes those, and
    /// discards the rest of its log.
    pub(super) fn restart(&mut self, node: NodeId) {
        self.sim.advance(Duration::from_millis(50));
        let node_epoch = self.sim.now().0;
        self.send(node, |_| {
            vec![Command::RegisterNode {
                node,
                node_epoch,
                http_address: String::new(),
                slots: 1,
            }]
        });
        self.expire(node);
        self.upload(node);
        for (_, stream) in self
            .state()
            .opened_streams()
            .filter(|(owner, _)| *owner == node)
        {
            self.close(stream);
        }
    }

    fn close(&mut self, stream: StreamId) {
        let Stream { node, epoch, .. } = self.row(stream);
        self.send(node, |node_epoch| {
            vec![Command::CloseStream {
                node,
                node_epoch,
                stream,
                epoch,
            }]
        });
    }

    /// Opens a stream on `node`, unless it is open.
    fn open(&mut self, stream: StreamId, node: NodeId) -> Stream {
        let row = self.row(stream);
        if row.state == StreamState::Closed {
            self.send(node, |node_epoch| {
                vec![Command::OpenStream {
                    node,
                    node_epoch,
                    stream,
                    epoch: row.epoch + 1,
                }]
            });
        }
        self.row(stream)
    }

    /// Creates a stream named `/logs/<id>`.
    pub(super) fn create(&mut self, node: NodeId) -> StreamId {
        let stream = self.state().next_stream_id();
        let name = topics::register(self.state.dialect(), stream, Purpose::Logs);
        self.send(node, |node_epoch| {
            vec![Command::CreateStream { node, node_epoch }]
        });
        self.send(node, |_| name);
        stream
    }

    fn log(&mut self, node: NodeId, trimmed: Option<i64>, batch: Batch) {
        let node_epoch = self.epoch(node);
        let log = self.logs.entry(node).or_default();
        let object = WalObject {
            node: node.0,
            node_epoch,
            position: log.last().map_or(0, WalObject::end),
            trimmed: trimmed
                .or(log.last().map(|last| last.trimmed))
                .unwrap_or(-1),
            batch,
        };
        log.push(object.clone());
        self.store(&object.key(), Some(object.encode()));
    }

    /// The batches in a node's log that continue the streams which are open on it, by stream.
    fn uncommitted(&mut self, node: NodeId) -> Vec<Batch> {
        let state = self.state();
        let log = &self.logs[&node];
        let trimmed = log.last().map_or(-1, |last| last.trimmed);
        let mut batches = Vec::new();
        for row in state
            .streams_after(None)
            .filter(|it| (it.node, it.state) == (node, StreamState::Opened))
        {
            let mut end = row.end_offset;
            for WalObject { batch, .. } in
                log.iter().filter(|it| it.position.cast_signed() > trimmed)
            {
                if (batch.stream, batch.offsets.start) == (row.id.0, end) {
                    end = batch.offsets.end;
                    batches.push(batch.clone());
                }
            }
        }
        batches
    }

    /// Makes a node's recovery end before the object that has this batch, and returns its key.
    pub(super) fn cut_log_at(&mut self, payload: &[u8]) -> String {
        let rest = self.logs.values_mut().find_map(|log| {
            let at = log.iter().position(|it| it.batch.payload == payload)?;
            Some(&mut log[at..])
        });
        let rest = rest.expect("a logged batch");
        for object in rest.iter_mut() {
            object.batch.stream = u64::MAX;
        }
        rest[0].key()
    }

    /// Appends and acknowledges a batch. A closed stream is opened on `node`.
    pub(super) fn append(
        &mut self,
        stream: StreamId,
        node: NodeId,
        count: u64,
        payload: Vec<u8>,
    ) -> records::Batch {
        let row = self.open(stream, node);
        let last = self
            .uncommitted(row.node)
            .into_iter()
            .rfind(|it| it.stream == stream.0);
        let start = last.map_or(row.end_offset, |it| it.offsets.end);
        let acknowledged = records::Batch {
            offsets: start..start + count,
            payload: payload.clone(),
        };
        self.log(
            row.node,
            None,
            Batch {
                stream: stream.0,
                epoch: row.epoch,
                offsets: start..start + count,
                payload,
            },
        );
        acknowledged
    }

    /// Reserves an id and uploads an object. Returns the id and the size.
    fn put(&mut self, node: NodeId, batches: &[Batch]) -> (ObjectId, u64) {
        let id = self.state().next_object_id();
        let now_ms = self.sim.now().0;
        self.send(node, |node_epoch| {
            vec![Command::PrepareObject {
                node,
                node_epoch,
                count: 1,
                ttl_ms: 3_600_000,
                now_ms,
            }]
        });
        let bytes = data_object(batches);
        let size = bytes.len() as u64;
        self.store(&object_key(id.0), Some(bytes));
        self.uploads.insert(id, batches.to_vec());
        (id, size)
    }

    fn commit(&mut self, node: NodeId, request: CommitRequest) {
        let now_ms = self.sim.now().0;
        self.send(node, |node_epoch| {
            vec![Command::CommitStreamSetObject {
                node,
                node_epoch,
                now_ms,
                request,
            }]
        });
    }

    /// Commits a node's records as one object, and trims its log.
    pub(super) fn upload(&mut self, node: NodeId) {
        let batches = self.uncommitted(node);
        if !batches.is_empty() {
            let (object, object_size) = self.put(node, &batches);
            let ranges = batches
                .chunk_by(|one, next| one.stream == next.stream)
                .map(range)
                .collect();
            self.commit(
                node,
                CommitRequest {
                    object,
                    object_size,
                    ranges,
                    ..work::nothing()
                },
            );
        }
        let Some(end) = self.logs[&node].last().map(WalObject::end) else {
            return;
        };
        let marker = Batch {
            stream: u64::MAX,
            epoch: -1,
            offsets: 0..0,
            payload: Vec::new(),
        };
        self.log(node, Some(end.cast_signed() - 1), marker);
        let log = self.logs.entry(node).or_default();
        for object in Vec::from_iter(log.drain(..log.len() - 2)) {
            self.store(&object.key(), None);
        }
    }

    /// Splits the oldest shared object into one object for each stream.
    pub(super) fn compact(&mut self) {
        let state = self.state();
        let Some(source) = state
            .objects_after(None)
            .find(|it| it.kind == ObjectKind::StreamSet)
        else {
            return;
        };
        let node = source.node.unwrap_or(NODES[0]);
        let mut batches = self.uploads[&source.id].clone();
        batches.retain(|batch| {
            let mut ranges = source
                .ranges
                .iter()
                .filter(|it| it.stream.0 == batch.stream);
            ranges.any(|it| (it.start_offset..it.end_offset).contains(&batch.offsets.start))
                && state
                    .stream(StreamId(batch.stream))
                    .is_some_and(|it| it.start_offset < batch.offsets.end)
        });
        let mut stream_objects = Vec::new();
        for batches in batches.chunk_by(|one, next| one.stream == next.stream) {
            let CommitRange {
                stream,
                start_offset,
                end_offset,
                ..
            } = range(batches);
            let (object, object_size) = self.put(node, batches);
            stream_objects.push(CommitStreamObject {
                object,
                object_size,
                stream,
                start_offset,
                end_offset,
                attributes: 0,
            });
        }
        self.commit(
            node,
            CommitRequest {
                stream_objects,
                compacted: vec![source.id],
                ..work::nothing()
            },
        );
    }

    /// Deletes the destroyed objects.
    pub(super) fn clean(&mut self) {
        let objects = Vec::from_iter(self.state().marks_after(None).map(|(_, id, _)| id));
        for id in &objects {
            self.store(&object_key(id.0), None);
        }
        self.send(NODES[0], |_| {
            vec![Command::CleanDestroyedObjects { objects }]
        });
    }

    /// Trims a stream to its committed end, and returns that.
    pub(super) fn trim(&mut self, stream: StreamId) -> u64 {
        let Stream {
            node,
            epoch,
            end_offset,
            ..
        } = self.open(stream, NODES[0]);
        self.send(node, |node_epoch| {
            vec![Command::TrimStream {
                node,
                node_epoch,
                stream,
                epoch,
                new_start_offset: end_offset,
            }]
        });
        end_offset
    }

    pub(super) fn delete(&mut self, stream: StreamId) {
        let Stream { node, epoch, .. } = self.open(stream, NODES[0]);
        let registry = Registry::of(&self.state);
        let records = names::records_of(&self.state, registry.name(stream).expect("a name"));
        self.send(node, |_| {
            records
                .into_iter()
                .rev()
                .map(|(key, _)| Command::DeleteKv { key })
                .collect()
        });
        self.upload(node);
        self.close(stream);
        self.send(node, |node_epoch| {
            vec![Command::DeleteStream {
                node,
                node_epoch,
                stream,
                epoch,
            }]
        });
    }

    /// Reads a whole stream. Panics at a gap, after which PicoMQ would accept no append either.
    pub(super) fn read(&mut self, stream: Stream) -> Vec<records::Batch> {
        let state = self.state();
        let get = |id| self.bucket(|bucket| Some(bucket.get(&object_key(id))?.to_vec()));
        records::read(&state, stream.id, stream.start_offset, &get)
    }
}

/// The range of one stream's consecutive batches.
fn range(batches: &[Batch]) -> CommitRange {
    CommitRange {
        stream: StreamId(batches[0].stream),
        epoch: batches[0].epoch.cast_unsigned(),
        start_offset: batches[0].offsets.start,
        end_offset: batches[batches.len() - 1].offsets.end,
        size: 1,
    }
}

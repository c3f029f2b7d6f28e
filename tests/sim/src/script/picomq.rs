//! PicoMQ's steps in a scripted scenario.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use aedile_state::{
    Command, CommitRequest, CommitStreamObject, CompactRequest, Entry, NOOP, ObjectId, Operation,
    Sender, StreamId, codec,
};

use super::Sim;
use crate::native::NODE;
use crate::objects::Content;
use crate::work;

/// What PicoMQ does. Each step takes no time.
impl Sim {
    /// Appends the commands that `build` makes for PicoMQ's current epoch. They must be accepted.
    #[track_caller]
    pub(super) fn append(&mut self, build: impl FnOnce(i64) -> Vec<Command>) {
        let mut state = self.state();
        let epoch = state.node(NODE).expect("PicoMQ has registered").epoch;
        let entry = |command| Entry::new(command, Some(Sender { node: NODE, epoch }));
        let entries: Vec<_> = build(epoch).into_iter().map(entry).collect();
        let row = codec::encode_row(state.dialect(), &entries).expect("a valid row");
        let outcomes = state.apply_row(&row).expect("a valid row");
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        let (mut world, row) = (self.0.shared.lock(), Arc::<[u8]>::from(row));
        let index = world.truth.index() + 1;
        assert!(world.database.insert(index, row.clone()));
        world.landed(index, &[row], false);
    }

    /// Stores a snapshot, and leaves the nodes time to compare it with their state.
    pub fn verify_dialect(&mut self) {
        {
            let mut world = self.0.shared.lock();
            let (index, payload) = (world.truth.index(), world.truth.state().snapshot());
            assert!(world.database.store_snapshot(index, payload.into()));
        }
        self.advance(Duration::from_secs(5));
    }

    /// Opens a stream, and commits objects of one offset each.
    #[track_caller]
    pub fn commit(&mut self, count: u32) -> (StreamId, Vec<ObjectId>) {
        let (state, now_ms) = (self.state(), self.now().0);
        let (stream, first) = (state.next_stream_id(), state.next_object_id().0);
        let upload = |offset: u64| {
            let content = Content::of(stream.0, offset..offset + 1);
            let object_size = content.size();
            self.0.shared.lock().upload(first + offset, content);
            CommitStreamObject {
                object: ObjectId(first + offset),
                object_size,
                stream,
                start_offset: offset,
                end_offset: offset + 1,
                attributes: 0,
            }
        };
        let stream_objects: Vec<_> = (0..count.into()).map(upload).collect();
        let ids = stream_objects.iter().map(|it| it.object).collect();
        let node = NODE;
        self.append(|node_epoch| {
            let request = CommitRequest {
                stream_objects,
                ..work::nothing()
            };
            vec![
                Command::CreateStream { node, node_epoch },
                Command::OpenStream {
                    node,
                    node_epoch,
                    stream,
                    epoch: 0,
                },
                Command::PrepareObject {
                    node,
                    node_epoch,
                    count,
                    ttl_ms: 1000,
                    now_ms,
                },
                Command::CommitStreamSetObject {
                    node,
                    node_epoch,
                    now_ms,
                    request,
                },
            ]
        });
        (stream, ids)
    }

    /// Moves a stream's start offset.
    #[track_caller]
    pub fn trim(&mut self, stream: StreamId, new_start_offset: u64) {
        self.append(|node_epoch| {
            vec![Command::TrimStream {
                node: NODE,
                node_epoch,
                stream,
                epoch: 0,
                new_start_offset,
            }]
        });
    }

    /// Closes and deletes a stream.
    #[track_caller]
    pub fn delete(&mut self, stream: StreamId) {
        let (node, epoch) = (NODE, 0);
        self.append(|node_epoch| {
            vec![
                Command::CloseStream {
                    node,
                    node_epoch,
                    stream,
                    epoch,
                },
                Command::DeleteStream {
                    node,
                    node_epoch,
                    stream,
                    epoch,
                },
            ]
        });
    }

    /// Marks objects of an untrimmed stream for deletion, with their parts.
    #[track_caller]
    pub fn destroy(&mut self, stream: StreamId, ids: &[ObjectId]) {
        let is_composite =
            |id: &ObjectId| self.0.shared.lock().truth.composites.contains_key(&id.0);
        let operations = ids.iter().map(|id| match is_composite(id) {
            true => Operation::DeepDelete,
            false => Operation::Delete,
        });
        let mut request = replacement(stream, ids);
        request.operations = operations.collect();
        self.compact(request);
    }

    /// Replaces all objects of a stream with a composite that links them.
    #[track_caller]
    pub fn link(&mut self, stream: StreamId, ids: &[ObjectId]) -> ObjectId {
        self.replace_with_composite(replacement(stream, ids), ids)
    }

    /// Replaces a composite with another that links these parts, as a merge does.
    #[track_caller]
    pub fn relink(
        &mut self,
        stream: StreamId,
        composite: ObjectId,
        parts: &[ObjectId],
    ) -> ObjectId {
        self.replace_with_composite(removal(stream, composite), parts)
    }

    /// Marks a composite as a trim does, whatever its offsets are.
    #[track_caller]
    pub fn destroy_without_parts(&mut self, stream: StreamId, composite: ObjectId) {
        self.compact(removal(stream, composite));
    }

    #[track_caller]
    fn replace_with_composite(&mut self, request: CompactRequest, ids: &[ObjectId]) -> ObjectId {
        let stream = request.stream;
        let (object, now_ms) = (self.state().next_object_id(), self.now().0);
        self.append(|node_epoch| {
            vec![Command::PrepareObject {
                node: NODE,
                node_epoch,
                count: 1,
                ttl_ms: 1000,
                now_ms,
            }]
        });
        let content = Content {
            links: ids.iter().map(|id| id.0).collect(),
            ..Content::of(stream.0, 0..ids.len() as u64)
        };
        let request = CompactRequest {
            object,
            object_size: content.size(),
            end_offset: ids.len() as u64,
            attributes: work::COMPOSITE,
            ..request
        };
        self.0.shared.lock().upload(object.0, content);
        self.compact(request);
        object
    }

    /// Reserves an id whose reservation lapses at once.
    #[track_caller]
    pub fn reserve(&mut self) -> ObjectId {
        let (id, now_ms) = (self.state().next_object_id(), self.now().0 - 2);
        self.append(|node_epoch| {
            vec![Command::PrepareObject {
                node: NODE,
                node_epoch,
                count: 1,
                ttl_ms: 1,
                now_ms,
            }]
        });
        id
    }

    /// Uploads these offsets of a stream without committing them, and expires the reservation.
    #[track_caller]
    pub fn abandon(&mut self, stream: StreamId, offsets: Range<u64>) -> ObjectId {
        let (id, now_ms) = (self.reserve(), self.now().0);
        self.0
            .shared
            .lock()
            .upload(id.0, Content::of(stream.0, offsets));
        self.append(|_| vec![Command::ExpirePreparedObjects { now_ms }]);
        id
    }

    /// Deletes marked objects and cleans their marks, as PicoMQ's cleaner does.
    #[track_caller]
    pub fn clean(&mut self, ids: &[ObjectId]) {
        ids.iter().for_each(|id| self.remove(*id));
        let objects = ids.to_vec();
        self.append(|_| vec![Command::CleanDestroyedObjects { objects }]);
    }

    /// Stores a snapshot of the last row that has one more key than the log.
    pub fn forge_snapshot(&mut self) {
        let (mut state, (key, value)) = (self.state(), ("/forged".to_owned(), vec![1]));
        state.apply(&Command::PutKv { key, value }).expect("a put");
        let mut world = self.0.shared.lock();
        let index = world.truth.index();
        assert!(
            world
                .database
                .store_snapshot(index, state.encode_snapshot().into())
        );
    }

    /// Stops PicoMQ after it has appended a row that nobody can decode.
    pub fn poison_log(&mut self) {
        self.crash(self.picomq());
        let mut world = self.0.shared.lock();
        let index = world.truth.index() + 1;
        assert!(world.database.insert(index, b"not a row"[..].into()));
    }

    /// Deletes a marked object as PicoMQ's cleaner does, without its parts, and leaves its mark.
    pub fn remove(&mut self, id: ObjectId) {
        assert!(self.0.shared.lock().native_delete(id.0));
    }

    #[track_caller]
    fn compact(&mut self, mut request: CompactRequest) {
        let now_ms = self.now().0;
        let start = self
            .state()
            .stream(request.stream)
            .map(|it| it.start_offset);
        request.start_offset = start.expect("a stream");
        request.end_offset = request.end_offset.max(request.start_offset);
        self.append(|node_epoch| {
            vec![Command::CompactStreamObject {
                node: NODE,
                node_epoch,
                now_ms,
                request,
            }]
        });
    }
}

/// A compaction that replaces objects with nothing and keeps their data.
fn replacement(stream: StreamId, sources: &[ObjectId]) -> CompactRequest {
    CompactRequest {
        object: NOOP,
        object_size: 0,
        stream,
        stream_epoch: 0,
        start_offset: 0,
        end_offset: 0,
        attributes: 0,
        sources: sources.to_vec(),
        operations: vec![Operation::KeepData; sources.len()],
    }
}

/// A compaction that marks a composite for a plain delete.
fn removal(stream: StreamId, composite: ObjectId) -> CompactRequest {
    CompactRequest {
        operations: vec![Operation::Delete],
        ..replacement(stream, &[composite])
    }
}

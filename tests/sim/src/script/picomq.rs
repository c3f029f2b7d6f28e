//! PicoMQ's steps in a scripted scenario.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use aedile_state::{Command, Entry, NOOP, ObjectId, ObjectRef, Operation, Stream, StreamId, codec};

use super::Sim;
use crate::native::NODE;
use crate::picomq::{Batch, Content, Process, Upload};

/// What PicoMQ does. Each step takes no time.
impl Sim {
    /// Appends the commands that `build` makes for PicoMQ's current process. They must be accepted.
    #[track_caller]
    pub(super) fn append(&mut self, build: impl FnOnce(Process) -> Vec<Command>) {
        let mut state = self.state();
        let process = Process::of(&state, NODE);
        let entry = |command| Entry::new(command, Some(process.sender()));
        let entries: Vec<_> = build(process).into_iter().map(entry).collect();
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
        let (stream, first) = (state.next_stream_id(), state.next_object_id());
        let lists = (0..count.into()).map(|offset| vec![Batch::of(stream, offset..offset + 1)]);
        let upload = Upload::stream_objects(lists, Vec::new());
        let ids: Vec<_> = (first.0..first.0 + u64::from(count))
            .map(ObjectId)
            .collect();
        for (id, content) in ids.iter().zip(&upload.contents) {
            self.0.shared.lock().upload(id.0, content.clone());
        }
        self.append(|process| {
            vec![
                process.create(),
                process.open(stream, 0),
                process.prepare(ids.len(), 1000, now_ms),
                upload.commit(process, first, now_ms),
            ]
        });
        (stream, ids)
    }

    #[track_caller]
    fn row(&self, stream: StreamId) -> Stream {
        self.state().stream(stream).expect("a stream")
    }

    #[track_caller]
    fn objects(&self, ids: &[ObjectId]) -> Vec<ObjectRef> {
        let state = self.state();
        ids.iter()
            .map(|&id| state.object(id).expect("a live object"))
            .collect::<Vec<_>>()
    }

    /// Moves a stream's start offset.
    #[track_caller]
    pub fn trim(&mut self, stream: StreamId, new_start_offset: u64) {
        let row = self.row(stream);
        self.append(|process| vec![process.trim(&row, new_start_offset)]);
    }

    /// Closes and deletes a stream.
    #[track_caller]
    pub fn delete(&mut self, stream: StreamId) {
        let row = self.row(stream);
        self.append(|process| vec![process.close(&row), process.delete(&row)]);
    }

    /// Marks objects of an untrimmed stream for deletion, with their parts.
    #[track_caller]
    pub fn destroy(&mut self, stream: StreamId, ids: &[ObjectId]) {
        self.mark(stream, ids, Operation::DeepDelete);
    }

    /// Marks a composite as a trim does, whatever its offsets are.
    #[track_caller]
    pub fn destroy_without_parts(&mut self, stream: StreamId, composite: ObjectId) {
        self.mark(stream, &[composite], Operation::Delete);
    }

    #[track_caller]
    fn mark(&mut self, stream: StreamId, ids: &[ObjectId], of_composites: Operation) {
        let removal = Upload::removal(self.row(stream), &self.objects(ids), of_composites);
        let now_ms = self.now().0;
        self.append(|process| vec![removal.commit(process, NOOP, now_ms)]);
    }

    /// Replaces all objects of a stream with a composite that links them.
    #[track_caller]
    pub fn link(&mut self, stream: StreamId, ids: &[ObjectId]) -> ObjectId {
        self.replace_with_composite(stream, ids, ids)
    }

    /// Replaces a composite with another that links these parts, as a merge does.
    #[track_caller]
    pub fn relink(
        &mut self,
        stream: StreamId,
        composite: ObjectId,
        parts: &[ObjectId],
    ) -> ObjectId {
        self.replace_with_composite(stream, &[composite], parts)
    }

    #[track_caller]
    fn replace_with_composite(
        &mut self,
        stream: StreamId,
        sources: &[ObjectId],
        parts: &[ObjectId],
    ) -> ObjectId {
        let (id, now_ms) = (self.state().next_object_id(), self.now().0);
        let content = Content {
            batches: vec![Batch::of(stream, 0..parts.len() as u64)],
            links: parts.iter().map(|part| part.0).collect(),
        };
        let upload = Upload::link(self.row(stream), &self.objects(sources), content.clone());
        self.append(|process| vec![process.prepare(1, 1000, now_ms)]);
        self.0.shared.lock().upload(id.0, content);
        self.append(|process| vec![upload.commit(process, id, now_ms)]);
        id
    }

    /// Reserves an id whose reservation lapses at once.
    #[track_caller]
    pub fn reserve(&mut self) -> ObjectId {
        let (id, now_ms) = (self.state().next_object_id(), self.now().0 - 2);
        self.append(|process| vec![process.prepare(1, 1, now_ms)]);
        id
    }

    /// Uploads these offsets of a stream without committing them, and expires the reservation.
    #[track_caller]
    pub fn abandon(&mut self, stream: StreamId, offsets: Range<u64>) -> ObjectId {
        let (id, now_ms) = (self.reserve(), self.now().0);
        self.0
            .shared
            .lock()
            .upload(id.0, Content::of(vec![Batch::of(stream, offsets)]));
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
}

//! The PicoMQ node's client workload. It grows and deletes streams, and uploads, commits,
//! merges and links objects.

use std::time::Duration;

use aedile_state::{
    Command, CommitRange, CommitRequest, CommitStreamObject, CompactRequest, NOOP, ObjectId,
    ObjectRef, Operation, State, Stream, StreamState, Value, is_composite,
};

use crate::bucket::{composite, plain};
use crate::native::{Broken, Native};
use crate::random::Random;

/// The number of stream offsets per object.
const LENGTH: u64 = 10;

/// The attribute bit of a composite.
const COMPOSITE: u32 = 1;

impl Native {
    /// Performs random operations until the simulation stops the workload.
    pub(crate) async fn work(&self, random: &mut Random) -> Result<(), Broken> {
        loop {
            let pause = random.between(Duration::from_millis(50), Duration::from_millis(900));
            self.clock.sleep(pause).await;
            if self.port.shared.lock().resting {
                continue;
            }
            let state = self.state().await;
            let open: Vec<Stream> = state
                .streams_after(None)
                .filter(|stream| stream.state == StreamState::Opened)
                .collect();
            let Some(stream) = random.pick(&open).filter(|_| open.len() > 1).cloned() else {
                self.open(&state).await?;
                continue;
            };
            match random.below(20) {
                0 => self.delete(&stream).await?,
                1..=3 => self.merge(&state, &stream, random).await?,
                4 => self.link(&state, &stream, random).await?,
                5 => self.compact_sets(&state, random).await?,
                6..=8 => self.commit_set(&open, random).await?,
                _ => self.commit(&stream, random).await?,
            }
        }
    }

    async fn one(&self, command: Command) -> Result<Option<Value>, Broken> {
        let outcomes = self.propose(&[command]).await?;
        let outcome = outcomes.and_then(|outcomes| outcomes.into_iter().next());
        Ok(outcome.and_then(Result::ok).map(|applied| applied.value))
    }

    /// Reopens a stream from before the node's restart, or opens a new one.
    async fn open(&self, state: &State) -> Result<(), Broken> {
        let (node, node_epoch) = (self.node, self.epoch);
        let left = state.streams_after(None).find(|stream| {
            stream.state != StreamState::Opened && stream.epoch >= 0 && stream.node == node
        });
        let (stream, epoch) = match left {
            Some(stream) => (stream.id, stream.epoch + 1),
            None => match self.one(Command::CreateStream { node, node_epoch }).await? {
                Some(Value::Id(id)) => (aedile_state::StreamId(id), 0),
                _ => return Ok(()),
            },
        };
        self.one(Command::OpenStream {
            node,
            node_epoch,
            stream,
            epoch,
        })
        .await?;
        Ok(())
    }

    async fn delete(&self, stream: &Stream) -> Result<(), Broken> {
        let (node, node_epoch) = (self.node, self.epoch);
        let (stream, epoch) = (stream.id, stream.epoch);
        self.one(Command::CloseStream {
            node,
            node_epoch,
            stream,
            epoch,
        })
        .await?;
        self.one(Command::DeleteStream {
            node,
            node_epoch,
            stream,
            epoch,
        })
        .await?;
        Ok(())
    }

    /// Reserves ids and uploads objects under them. Returns `None` if the upload is
    /// abandoned, which leaves any uploaded objects as orphans.
    async fn upload(
        &self,
        bytes: &[bytes::Bytes],
        random: &mut Random,
    ) -> Result<Option<Vec<ObjectId>>, Broken> {
        let ttl = random.between(Duration::from_secs(5), Duration::from_secs(40));
        let prepare = Command::PrepareObject {
            node: self.node,
            node_epoch: self.epoch,
            count: bytes.len() as u32,
            ttl_ms: ttl.as_millis() as i64,
            now_ms: self.clock.unix().0,
        };
        let Some(Value::Id(first)) = self.one(prepare).await? else {
            return Ok(None);
        };
        for (id, bytes) in (first..).zip(bytes) {
            self.port.upload(&self.clock, id, bytes.clone()).await;
        }
        if random.in_thousand(60) {
            self.port.shared.lock().fired("an upload was abandoned");
            return Ok(None);
        }
        let ids = (first..first + bytes.len() as u64).map(ObjectId);
        Ok(Some(ids.collect()))
    }

    async fn commit(&self, stream: &Stream, random: &mut Random) -> Result<(), Broken> {
        let count = 1 + random.below(4) as usize;
        let Some(ids) = self.upload(&vec![plain(); count], random).await? else {
            return Ok(());
        };
        let offsets = (stream.end_offset..).step_by(LENGTH as usize);
        let objects = ids
            .iter()
            .zip(offsets)
            .map(|(id, start)| CommitStreamObject {
                object: *id,
                object_size: 64,
                stream: stream.id,
                start_offset: start,
                end_offset: start + LENGTH,
                attributes: 0,
            });
        let request = CommitRequest {
            stream_objects: objects.collect(),
            ..nothing()
        };
        self.put(request).await
    }

    async fn put(&self, request: CommitRequest) -> Result<(), Broken> {
        self.one(Command::CommitStreamSetObject {
            node: self.node,
            node_epoch: self.epoch,
            now_ms: self.clock.unix().0,
            request,
        })
        .await?;
        Ok(())
    }

    /// Commits one stream-set object with ranges of several streams.
    async fn commit_set(&self, streams: &[Stream], random: &mut Random) -> Result<(), Broken> {
        let Some(ids) = self.upload(&[plain()], random).await? else {
            return Ok(());
        };
        let ranges = streams.iter().take(3).map(|stream| CommitRange {
            stream: stream.id,
            epoch: stream.epoch as u64,
            start_offset: stream.end_offset,
            end_offset: stream.end_offset + LENGTH,
            size: 20,
        });
        let request = CommitRequest {
            object: ids[0],
            object_size: 64,
            ranges: ranges.collect(),
            ..nothing()
        };
        self.put(request).await
    }

    /// Compacts several stream-set objects into one, removing them from the catalog.
    async fn compact_sets(&self, state: &State, random: &mut Random) -> Result<(), Broken> {
        let sets: Vec<ObjectRef> = state
            .objects_after(None)
            .filter(|object| object.node.is_some())
            .take(4)
            .collect();
        if sets.len() < 2 {
            return Ok(());
        }
        let Some(ids) = self.upload(&[plain()], random).await? else {
            return Ok(());
        };
        let ranges = sets.iter().flat_map(|object| object.ranges.iter());
        let ranges = ranges.filter(|range| state.stream(range.stream).is_some());
        let ranges: Vec<CommitRange> = ranges
            .map(|range| CommitRange {
                stream: range.stream,
                epoch: 0,
                start_offset: range.start_offset,
                end_offset: range.end_offset,
                size: 20,
            })
            .collect();
        let request = CommitRequest {
            object: if ranges.is_empty() { NOOP } else { ids[0] },
            object_size: 64,
            ranges,
            compacted: sets.iter().map(|object| object.id).collect(),
            ..nothing()
        };
        self.put(request).await
    }

    /// Picks a few consecutive objects of a stream.
    fn run(state: &State, stream: &Stream, random: &mut Random) -> Vec<ObjectRef> {
        let objects = state.stream_objects_after(stream.id, None);
        let objects: Vec<ObjectRef> = objects.collect();
        let skip = random.below(objects.len().max(1) as u64) as usize;
        objects.into_iter().skip(skip).take(4).collect()
    }

    /// Rewrites several objects of a stream as one.
    async fn merge(
        &self,
        state: &State,
        stream: &Stream,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let sources = Self::run(state, stream, random);
        if sources.len() < 2 {
            return Ok(());
        }
        let Some(ids) = self.upload(&[plain()], random).await? else {
            return Ok(());
        };
        // A composite's data is rewritten too, so its parts are deleted with it.
        let operations = sources.iter().map(|object| match linked(object) {
            true => Operation::DeepDelete,
            false => Operation::Delete,
        });
        let operations = operations.collect();
        self.replace(stream, ids[0], 0, &sources, operations).await
    }

    /// Replaces several objects of a stream with a composite that links them.
    async fn link(
        &self,
        state: &State,
        stream: &Stream,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let sources = Self::run(state, stream, random);
        if sources.len() < 2 {
            return Ok(());
        }
        let links: Vec<u64> = {
            let world = self.port.shared.lock();
            let parts = |object: &ObjectRef| match world.truth.composites.get(&object.id.0) {
                Some(parts) if linked(object) => parts.clone(),
                _ => vec![object.id.0],
            };
            sources.iter().flat_map(parts).collect()
        };
        let Some(ids) = self.upload(&[composite(&links)], random).await? else {
            return Ok(());
        };
        self.port.links(ids[0].0, links);
        let operations = sources.iter().map(|object| match linked(object) {
            true => Operation::Delete,
            false => Operation::KeepData,
        });
        let operations = operations.collect();
        self.replace(stream, ids[0], COMPOSITE, &sources, operations)
            .await
    }

    async fn replace(
        &self,
        stream: &Stream,
        object: ObjectId,
        attributes: u32,
        sources: &[ObjectRef],
        operations: Vec<Operation>,
    ) -> Result<(), Broken> {
        let ranges = sources.iter().flat_map(|object| object.ranges.iter());
        let ranges: Vec<_> = ranges.collect();
        let start_offset = ranges.iter().map(|range| range.start_offset).min();
        let end_offset = ranges.iter().map(|range| range.end_offset).max();
        self.one(Command::CompactStreamObject {
            node: self.node,
            node_epoch: self.epoch,
            now_ms: self.clock.unix().0,
            request: CompactRequest {
                object,
                object_size: 64,
                stream: stream.id,
                stream_epoch: stream.epoch as u64,
                start_offset: start_offset.unwrap_or(0),
                end_offset: end_offset.unwrap_or(0),
                attributes,
                sources: sources.iter().map(|object| object.id).collect(),
                operations,
            },
        })
        .await?;
        Ok(())
    }
}

fn linked(object: &ObjectRef) -> bool {
    is_composite(object.attributes)
}

fn nothing() -> CommitRequest {
    CommitRequest {
        object: NOOP,
        object_size: 0,
        attributes: 0,
        ranges: Vec::new(),
        stream_objects: Vec::new(),
        compacted: Vec::new(),
    }
}

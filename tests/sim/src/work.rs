//! The PicoMQ node's client workload. It names, grows, trims and deletes streams, and uploads,
//! commits, merges and links objects.

use std::time::Duration;

use aedile_state::{
    Command, CommitRange, CommitRequest, CommitStreamObject, CompactRequest, NOOP, ObjectId,
    ObjectRef, Operation, State, Stream, StreamState, Value, is_composite,
};

use crate::native::{Broken, NODE, Native};
use crate::objects::Content;
use crate::plan::ORPHAN_GRACE;
use crate::protections::SESSIONS;
use crate::random::Random;
use crate::topics::{self, Purpose};

/// The number of stream offsets per object.
const LENGTH: u64 = 10;

/// The attribute bit of a composite.
pub(crate) const COMPOSITE: u32 = 1;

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
                self.open(&state, random).await?;
                continue;
            };
            match random.below(22) {
                0 => self.delete(&stream).await?,
                1..=3 => self.merge(&state, &stream, random).await?,
                5 => self.compact_sets(&state, random).await?,
                6..=8 => self.commit_set(&open, random).await?,
                4 | 9 => self.link(&state, &stream, random).await?,
                10 => self.trim(&stream, random).await?,
                11 if self.plan.jobs => self.put_session(random).await?,
                _ => self.commit(&stream, random).await?,
            }
        }
    }

    async fn one(&self, command: Command) -> Result<Option<Value>, Broken> {
        let outcomes = self.propose(&[command]).await?;
        let outcome = outcomes.and_then(|outcomes| outcomes.into_iter().next());
        Ok(outcome.and_then(Result::ok).map(|applied| applied.value))
    }

    /// Writes a new key that `kv-ttl` must expire.
    async fn put_session(&self, random: &mut Random) -> Result<(), Broken> {
        let key = format!("{SESSIONS}{}", random.below(u64::MAX));
        let value = b"open".to_vec();
        self.one(Command::PutKv { key, value }).await.map(drop)
    }

    /// Reopens a stream from before the node's restart, or opens a new one.
    async fn open(&self, state: &State, random: &mut Random) -> Result<(), Broken> {
        let (node, node_epoch) = (NODE, self.epoch());
        let left = state.streams_after(None).find(|stream| {
            stream.state != StreamState::Opened && stream.epoch >= 0 && stream.node == node
        });
        let (stream, epoch) = match left {
            Some(stream) => (stream.id, stream.epoch + 1),
            None => match self.one(Command::CreateStream { node, node_epoch }).await? {
                Some(Value::Id(id)) => {
                    self.name(aedile_state::StreamId(id), random).await?;
                    (aedile_state::StreamId(id), 0)
                }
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

    async fn name(
        &self,
        stream: aedile_state::StreamId,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let purposes = [Purpose::Logs, Purpose::Logs, Purpose::Audit, Purpose::Group];
        let purpose = *random.pick(&purposes).unwrap_or(&Purpose::Logs);
        if purpose == Purpose::Logs {
            let mut world = self.port.shared.lock();
            world.truth.protections.expendable.insert(stream.0);
        }
        let commands = topics::register(self.plan.dialect, stream, purpose);
        self.propose(&commands).await.map(drop)
    }

    async fn trim(&self, stream: &Stream, random: &mut Random) -> Result<(), Broken> {
        let readable = stream.end_offset - stream.start_offset;
        self.one(Command::TrimStream {
            node: NODE,
            node_epoch: self.epoch(),
            stream: stream.id,
            epoch: stream.epoch,
            new_start_offset: stream.start_offset + random.below(readable + 1),
        })
        .await?;
        Ok(())
    }

    async fn delete(&self, stream: &Stream) -> Result<(), Broken> {
        self.propose(&topics::unregister(self.plan.dialect, stream.id))
            .await?;
        let (node, node_epoch) = (NODE, self.epoch());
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
        contents: &[Content],
        random: &mut Random,
    ) -> Result<Option<Vec<ObjectId>>, Broken> {
        let ttl = random.between(Duration::from_secs(5), Duration::from_secs(40));
        let prepare = Command::PrepareObject {
            node: NODE,
            node_epoch: self.epoch(),
            count: contents.len() as u32,
            ttl_ms: ttl.as_millis() as i64,
            now_ms: self.clock.unix().0,
        };
        let began = self.clock.boot();
        let Some(Value::Id(first)) = self.one(prepare).await? else {
            return Ok(None);
        };
        for (id, content) in (first..).zip(contents) {
            self.port.upload(&self.clock, id, content).await;
        }
        // The grace period of orphans must be longer than any stall.
        let stalled = self.clock.boot().since(began) > ORPHAN_GRACE / 2;
        if stalled || random.in_thousand(60) {
            self.port.shared.lock().fired("an upload was abandoned");
            return Ok(None);
        }
        let ids = (first..first + contents.len() as u64).map(ObjectId);
        Ok(Some(ids.collect()))
    }

    async fn commit(&self, stream: &Stream, random: &mut Random) -> Result<(), Broken> {
        let count = 1 + random.below(4) as usize;
        let offsets = (stream.end_offset..).step_by(LENGTH as usize).take(count);
        let content = |start| Content::of(stream.id.0, start..start + LENGTH);
        let contents: Vec<_> = offsets.clone().map(content).collect();
        let Some(ids) = self.upload(&contents, random).await? else {
            return Ok(());
        };
        let objects = ids
            .iter()
            .zip(offsets)
            .map(|(id, start)| CommitStreamObject {
                object: *id,
                object_size: content(start).size(),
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
            node: NODE,
            node_epoch: self.epoch(),
            now_ms: self.clock.unix().0,
            request,
        })
        .await?;
        Ok(())
    }

    /// Commits one stream-set object with ranges of several streams.
    async fn commit_set(&self, streams: &[Stream], random: &mut Random) -> Result<(), Broken> {
        let ranges = streams.iter().take(3).map(|stream| CommitRange {
            stream: stream.id,
            epoch: stream.epoch as u64,
            start_offset: stream.end_offset,
            end_offset: stream.end_offset + LENGTH,
            size: 20,
        });
        self.put_set(ranges.collect(), Vec::new(), random).await
    }

    async fn put_set(
        &self,
        ranges: Vec<CommitRange>,
        compacted: Vec<ObjectId>,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let offsets = |range: &CommitRange| (range.stream.0, range.start_offset..range.end_offset);
        let content = Content {
            ranges: ranges.iter().map(offsets).collect(),
            links: Vec::new(),
        };
        let object_size = content.size();
        let Some(ids) = self.upload(&[content], random).await? else {
            return Ok(());
        };
        self.put(CommitRequest {
            object: if ranges.is_empty() { NOOP } else { ids[0] },
            object_size,
            ranges,
            compacted,
            ..nothing()
        })
        .await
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
        let ranges = sets.iter().flat_map(|object| object.ranges.iter());
        let readable = ranges.filter_map(|range| {
            let start_offset = state
                .stream(range.stream)?
                .start_offset
                .max(range.start_offset);
            (start_offset < range.end_offset).then_some(CommitRange {
                stream: range.stream,
                epoch: 0,
                start_offset,
                end_offset: range.end_offset,
                size: 20,
            })
        });
        let compacted = sets.iter().map(|object| object.id).collect();
        self.put_set(readable.collect(), compacted, random).await
    }

    /// Picks a few consecutive objects of a stream that have readable records.
    fn run(state: &State, stream: &Stream, random: &mut Random) -> Vec<ObjectRef> {
        let objects = state.stream_objects_after(stream.id, None);
        let readable = |object: &ObjectRef| object.ranges[0].end_offset > stream.start_offset;
        let objects: Vec<ObjectRef> = objects.filter(readable).collect();
        let skip = random.below(objects.len().max(1) as u64) as usize;
        let adjacent = |one: &ObjectRef, next: &ObjectRef| {
            one.ranges[0].end_offset == next.ranges[0].start_offset
        };
        let run = objects[skip..]
            .chunk_by(adjacent)
            .next()
            .unwrap_or_default();
        run.iter().take(4).cloned().collect()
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
        // A composite's data is rewritten too, so its parts are deleted with it.
        let operations = sources.iter().map(|object| match linked(object) {
            true => Operation::DeepDelete,
            false => Operation::Delete,
        });
        let operations = operations.collect();
        self.replace(stream, Vec::new(), &sources, operations, random)
            .await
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
        let operations = sources.iter().map(|object| match linked(object) {
            true => Operation::Delete,
            false => Operation::KeepData,
        });
        let operations = operations.collect();
        self.replace(stream, links, &sources, operations, random)
            .await
    }

    /// Uploads the replacement of `sources`, which is a composite if it has links, and commits it.
    async fn replace(
        &self,
        stream: &Stream,
        links: Vec<u64>,
        sources: &[ObjectRef],
        operations: Vec<Operation>,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let ranges = sources.iter().flat_map(|object| object.ranges.iter());
        let ranges: Vec<_> = ranges.collect();
        let start_offset = ranges.iter().map(|range| range.start_offset).min();
        let end_offset = ranges
            .iter()
            .map(|range| range.end_offset)
            .max()
            .unwrap_or(0);
        let start_offset = start_offset.unwrap_or(0).max(stream.start_offset);
        let attributes = if links.is_empty() { 0 } else { COMPOSITE };
        let content = Content {
            links,
            ..Content::of(stream.id.0, start_offset..end_offset)
        };
        let object_size = content.size();
        let Some(ids) = self.upload(&[content], random).await? else {
            return Ok(());
        };
        self.one(Command::CompactStreamObject {
            node: NODE,
            node_epoch: self.epoch(),
            now_ms: self.clock.unix().0,
            request: CompactRequest {
                object: ids[0],
                object_size,
                stream: stream.id,
                stream_epoch: stream.epoch as u64,
                start_offset,
                end_offset,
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

/// A commit without objects.
pub(crate) fn nothing() -> CommitRequest {
    CommitRequest {
        object: NOOP,
        object_size: 0,
        attributes: 0,
        ranges: Vec::new(),
        stream_objects: Vec::new(),
        compacted: Vec::new(),
    }
}

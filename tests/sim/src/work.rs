//! The PicoMQ node's client workload. It names, grows, trims and deletes streams, and uploads,
//! commits, merges and links objects.

use std::time::Duration;

use aedile_state::{
    Command, ObjectId, ObjectRef, State, Stream, StreamId, StreamState, Value, is_composite,
};

use crate::native::{Broken, NODE, Native};
use crate::picomq::{Batch, Content, Upload, adjacent_objects, readable_ranges};
use crate::plan::ORPHAN_GRACE;
use crate::protections::SESSIONS;
use crate::random::Random;
use crate::topics::{self, Purpose};

/// The number of stream offsets per object.
const LENGTH: u64 = 10;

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
        let left = state.streams_after(None).find(|stream| {
            stream.state != StreamState::Opened && stream.epoch >= 0 && stream.node == NODE
        });
        let (stream, epoch) = match left {
            Some(stream) => (stream.id, stream.epoch + 1),
            None => match self.one(self.process().create()).await? {
                Some(Value::Id(id)) => {
                    self.name(StreamId(id), random).await?;
                    (StreamId(id), 0)
                }
                _ => return Ok(()),
            },
        };
        self.one(self.process().open(stream, epoch)).await.map(drop)
    }

    async fn name(&self, stream: StreamId, random: &mut Random) -> Result<(), Broken> {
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
        let start = stream.start_offset + random.below(readable + 1);
        self.one(self.process().trim(stream, start)).await.map(drop)
    }

    async fn delete(&self, stream: &Stream) -> Result<(), Broken> {
        self.propose(&topics::unregister(self.plan.dialect, stream.id))
            .await?;
        self.one(self.process().close(stream)).await?;
        self.one(self.process().delete(stream)).await.map(drop)
    }

    /// Reserves ids, stores an upload's objects and commits them. An upload that is abandoned leaves
    /// its objects as orphans.
    async fn upload(&self, upload: Upload, random: &mut Random) -> Result<(), Broken> {
        let ttl = random.between(Duration::from_secs(5), Duration::from_secs(40));
        let (count, now_ms) = (upload.contents.len(), self.clock.unix().0);
        let prepare = self
            .process()
            .prepare(count, ttl.as_millis() as i64, now_ms);
        let began = self.clock.boot();
        let Some(Value::Id(first)) = self.one(prepare).await? else {
            return Ok(());
        };
        for (id, content) in (first..).zip(&upload.contents) {
            self.port.upload(&self.clock, id, content).await;
        }
        // The grace period of orphans must be longer than any stall.
        let stalled = self.clock.boot().since(began) > ORPHAN_GRACE / 2;
        if stalled || random.in_thousand(60) {
            self.port.shared.lock().fired("an upload was abandoned");
            return Ok(());
        }
        let commit = upload.commit(self.process(), ObjectId(first), self.clock.unix().0);
        self.one(commit).await.map(drop)
    }

    async fn commit(&self, stream: &Stream, random: &mut Random) -> Result<(), Broken> {
        let count = 1 + random.below(4) as usize;
        let starts = (stream.end_offset..).step_by(LENGTH as usize).take(count);
        let lists = starts.map(|start| vec![Batch::of(stream.id, start..start + LENGTH)]);
        self.upload(Upload::stream_objects(lists, Vec::new()), random)
            .await
    }

    /// Commits one stream-set object with ranges of several streams.
    async fn commit_set(&self, streams: &[Stream], random: &mut Random) -> Result<(), Broken> {
        let batches = streams.iter().take(3).map(|stream| Batch {
            epoch: stream.epoch,
            ..Batch::of(stream.id, stream.end_offset..stream.end_offset + LENGTH)
        });
        self.upload(Upload::stream_set(batches.collect(), Vec::new()), random)
            .await
    }

    /// Compacts several stream-set objects into one, removing them from the catalog.
    async fn compact_sets(&self, state: &State, random: &mut Random) -> Result<(), Broken> {
        let sets = state
            .objects_after(None)
            .filter(|object| object.node.is_some());
        let sets: Vec<_> = sets.take(4).collect();
        if sets.len() < 2 {
            return Ok(());
        }
        let ranges = readable_ranges(state, &sets).into_iter();
        let batches =
            ranges.map(|range| Batch::of(range.stream, range.start_offset..range.end_offset));
        let replaced = sets.iter().map(|object| object.id).collect();
        self.upload(Upload::stream_set(batches.collect(), replaced), random)
            .await
    }

    /// Rewrites several objects of a stream as one.
    async fn merge(
        &self,
        state: &State,
        stream: &Stream,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let Some((sources, batches)) = compactable(state, stream, random) else {
            return Ok(());
        };
        self.upload(Upload::merge(*stream, &sources, batches), random)
            .await
    }

    /// Replaces several objects of a stream with a composite that links them.
    async fn link(
        &self,
        state: &State,
        stream: &Stream,
        random: &mut Random,
    ) -> Result<(), Broken> {
        let Some((sources, batches)) = compactable(state, stream, random) else {
            return Ok(());
        };
        let links = {
            let world = self.port.shared.lock();
            let parts = |object: &ObjectRef| match world.truth.composites.get(&object.id.0) {
                Some(parts) if is_composite(object.attributes) => parts.clone(),
                _ => vec![object.id.0],
            };
            sources.iter().flat_map(parts).collect()
        };
        self.upload(
            Upload::link(*stream, &sources, Content { batches, links }),
            random,
        )
        .await
    }
}

/// Two or more consecutive objects of a stream, and their readable records as one batch.
fn compactable(
    state: &State,
    stream: &Stream,
    random: &mut Random,
) -> Option<(Vec<ObjectRef>, Vec<Batch>)> {
    let sources = adjacent_objects(state, stream, |count| random.below(count));
    let [first, .., last] = &readable_ranges(state, &sources)[..] else {
        return None;
    };
    let batch = Batch::of(stream.id, first.start_offset..last.end_offset);
    Some((sources, vec![batch]))
}

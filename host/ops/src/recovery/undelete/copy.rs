//! Copies a deleted stream into a new one, in steps that can each be interrupted.
//!
//! 1. Create a stream, reserve its objects, and note both under a key for the deleted stream.
//! 2. Upload the objects.
//! 3. In one row, commit them and open, trim and close the stream.
//! 4. Claim it as the copy, or delete it if a concurrent command has been faster.
//!
//! A stream that has been opened is therefore complete. A later attempt discards any other.

use aedile_log::Log;
use aedile_state::{
    Command, CommitRequest, CommitStreamObject, CompactRequest, NOOP, NodeId, ObjectId, State,
    Stream, StreamId, Value,
};
use aedile_storage::Store;
use serde::{Deserialize, Serialize};

use super::claims;
use crate::Error;
use crate::recovery::blocks::Block;
use crate::recovery::filler::Format;
use crate::recovery::history::Partition;
use crate::recovery::online::propose;
use crate::recovery::patch::{Patch, Predecessor, Stores};
use crate::recovery::{Progress, names};

/// How long the uploads of one stream may take.
const RESERVATION_MS: i64 = 24 * 3_600_000;

/// The latest attempt to copy a deleted stream.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Attempt {
    stream: u64,
    first_object: u64,
    objects: u64,
}

fn key(deleted: StreamId) -> String {
    format!("aedile/undelete/{deleted}")
}

fn attempt(state: &State, deleted: StreamId) -> Option<Attempt> {
    serde_json::from_slice(state.kv_get(&key(deleted))?).ok()
}

/// The complete copy of a deleted stream, if one exists.
pub(super) fn completed(state: &State, deleted: StreamId) -> Option<StreamId> {
    if let Some(chosen) = claims::chosen_copy(state, deleted) {
        return Some(chosen);
    }
    let stream = state.stream(StreamId(attempt(state, deleted)?.stream))?;
    (stream.epoch >= 0).then_some(stream.id)
}

/// The live PicoMQ nodes, with their epochs.
pub(super) fn serving(state: &State) -> Vec<(NodeId, i64)> {
    let nodes = state
        .live_nodes()
        .filter(|(_, node)| node.slots > 0 || !node.http_address.is_empty());
    nodes.map(|(id, node)| (id, node.epoch)).collect()
}

/// A PicoMQ node in whose name commands can be sent, with its epoch.
pub(super) fn sender(state: &State) -> Result<(NodeId, i64), Error> {
    let first = serving(state).first().copied();
    first.ok_or_else(|| Error::Precondition("no PicoMQ node is live; start one".to_owned()))
}

/// The node that gets a partition's copy: its last owner, or else each node in turn. A closed stream
/// stays with the node that closed it.
fn owner(state: &State, partition: &Partition) -> Result<(NodeId, i64), Error> {
    let mut nodes = serving(state);
    nodes.retain(|(id, _)| state.node(*id).is_some_and(|node| node.slots > 0));
    let last = nodes.iter().find(|(id, _)| *id == partition.stream.node);
    match last.or(nodes.get(partition.index as usize % nodes.len().max(1))) {
        Some(node) => Ok(*node),
        None => sender(state),
    }
}

/// The objects of a partition's copy.
pub(super) fn patch(state: &State, partition: &Partition, blocks: &[Block]) -> Patch {
    let (key, record) = &partition.record;
    let format = Format::of(state.dialect(), key.starts_with('/').then_some(record));
    let whole = partition.stream.start_offset..partition.stream.end_offset;
    Patch::new(whole, &[], blocks, format)
}

/// One stream's copy.
pub(super) struct Copy<'a> {
    pub(super) log: &'a Log,
    pub(super) store: &'a Store,
    pub(super) partition: &'a Partition,
    pub(super) patch: Patch,
    /// The key that will lead to the new stream.
    pub(super) record_key: &'a str,
    pub(super) now_ms: i64,
}

impl Copy<'_> {
    /// Returns the new stream.
    pub(super) async fn run(&self, progress: &Progress) -> Result<StreamId, Error> {
        let deleted = self.partition.stream.id;
        if let Some(earlier) = attempt(&self.log.view().state, deleted) {
            self.discard(earlier).await?;
        }
        if let Some(stream) = completed(&self.log.view().state, deleted) {
            return claims::copy(self.log, deleted, stream).await;
        }
        let attempt = self.begin(self.patch.objects.len()).await?;
        if let Err(failure) = self.complete(attempt, progress).await {
            if let Err(error) = self.discard(attempt).await {
                tracing::warn!(%error, "the incomplete copy remains until the command is repeated");
            }
            return Err(failure);
        }
        let own = StreamId(attempt.stream);
        let chosen = claims::copy(self.log, deleted, own).await?;
        if chosen != own {
            self.delete(own).await?;
        }
        Ok(chosen)
    }

    /// Deletes a complete copy that no name can ever lead to.
    async fn delete(&self, stream: StreamId) -> Result<(), Error> {
        let (node, node_epoch) = sender(&self.log.view().state)?;
        let epoch = self.partition.stream.epoch.max(0);
        let key = names::index_key(stream);
        let delete = Command::DeleteStream {
            node,
            node_epoch,
            stream,
            epoch,
        };
        propose(self.log, vec![Command::DeleteKv { key }, delete])
            .await
            .map(drop)
    }

    async fn begin(&self, objects: usize) -> Result<Attempt, Error> {
        let (node, node_epoch) = sender(&self.log.view().state)?;
        let count = u32::try_from(objects.max(1)).unwrap_or(u32::MAX);
        let commands = vec![
            Command::CreateStream { node, node_epoch },
            Command::PrepareObject {
                node,
                node_epoch,
                count,
                ttl_ms: RESERVATION_MS,
                now_ms: self.now_ms,
            },
        ];
        let [Value::Id(stream), Value::Id(first_object)] = propose(self.log, commands).await?[..]
        else {
            return Err(Error::Precondition("the log issued no ids".to_owned()));
        };
        let attempt = Attempt {
            stream,
            first_object,
            objects: count.into(),
        };
        let value = serde_json::to_vec(&attempt).map_err(|error| Error::Backend(error.into()))?;
        propose(
            self.log,
            vec![Command::PutKv {
                key: key(self.partition.stream.id),
                value,
            }],
        )
        .await?;
        Ok(attempt)
    }

    async fn complete(&self, attempt: Attempt, progress: &Progress) -> Result<(), Error> {
        let stream = StreamId(attempt.stream);
        let deleted = self.partition.stream;
        let mut objects: Vec<CommitStreamObject> = Vec::new();
        let stores = Stores::single(self.store);
        let row = Stream {
            id: stream,
            ..deleted
        };
        for (object, id) in self.patch.objects.iter().zip(attempt.first_object..) {
            progress.set(format!(
                "copying object {} of {} of stream {}",
                objects.len() + 1,
                self.patch.objects.len(),
                deleted.id
            ));
            let predecessor = objects.last().map(|last| Predecessor {
                id: last.object.0,
                committed_ms: self.now_ms,
            });
            let size = object.upload(stores, id, &row, predecessor).await?;
            // A commit must begin at the stream's end, so an object also claims what precedes it.
            let offsets = objects.last().map_or(0, |last| last.end_offset)..object.offsets.end;
            objects.push(self.object(id, stream, offsets, size));
        }
        let start = self.patch.start;
        if self.patch.objects.is_empty() {
            // Only a commit moves the end offset. This object is never uploaded, and removed below.
            objects.push(self.object(attempt.first_object, stream, 0..start, 0));
        }

        let state = self.log.view().state.clone();
        let ((node, node_epoch), epoch, now_ms) = (
            owner(&state, self.partition)?,
            deleted.epoch.max(0),
            self.now_ms,
        );
        let mut commands = vec![
            self.commit(&state, objects)?,
            Command::OpenStream {
                node,
                node_epoch,
                stream,
                epoch,
            },
            Command::TrimStream {
                node,
                node_epoch,
                stream,
                epoch,
                new_start_offset: start,
            },
        ];
        if self.patch.objects.is_empty() {
            let request = CompactRequest {
                object: NOOP,
                object_size: 0,
                stream,
                stream_epoch: epoch.cast_unsigned(),
                start_offset: start,
                end_offset: start,
                attributes: 0,
                sources: vec![ObjectId(attempt.first_object)],
                operations: Vec::new(),
            };
            commands.push(Command::CompactStreamObject {
                node,
                node_epoch,
                now_ms,
                request,
            });
        }
        commands.push(Command::CloseStream {
            node,
            node_epoch,
            stream,
            epoch,
        });
        if state.dialect().has_protocols() {
            // Failover destroys a closed stream that lacks this key.
            commands.push(Command::PutKv {
                key: names::index_key(stream),
                value: self.record_key.into(),
            });
        }
        propose(self.log, commands).await.map(drop)
    }

    /// Deletes an incomplete copy, which leaves its objects to the cleaner.
    async fn discard(&self, attempt: Attempt) -> Result<(), Error> {
        let state = self.log.view().state.clone();
        let row = state.stream(StreamId(attempt.stream));
        if row.is_none_or(|stream| stream.epoch >= 0) {
            return Ok(());
        }
        // Both commands are rejected if a concurrent attempt has completed the stream meanwhile.
        let (stream, (node, node_epoch)) = (StreamId(attempt.stream), sender(&state)?);
        let ids = (attempt.first_object..).take(attempt.objects as usize);
        let commit = self.commit(
            &state,
            ids.map(|id| self.object(id, stream, 0..0, 0)).collect(),
        )?;
        let delete = Command::DeleteStream {
            node,
            node_epoch,
            stream,
            epoch: -1,
        };
        propose(self.log, vec![commit, delete]).await.map(drop)
    }

    fn object(
        &self,
        id: u64,
        stream: StreamId,
        offsets: std::ops::Range<u64>,
        object_size: u64,
    ) -> CommitStreamObject {
        let attributes = u32::from(self.store.uri().bucket().cast_unsigned()) << 2;
        CommitStreamObject {
            object: ObjectId(id),
            object_size,
            stream,
            start_offset: offsets.start,
            end_offset: offsets.end,
            attributes,
        }
    }

    fn commit(
        &self,
        state: &State,
        stream_objects: Vec<CommitStreamObject>,
    ) -> Result<Command, Error> {
        let (node, node_epoch) = sender(state)?;
        let request = CommitRequest {
            object: NOOP,
            object_size: 0,
            attributes: 0,
            ranges: Vec::new(),
            stream_objects,
            compacted: Vec::new(),
        };
        Ok(Command::CommitStreamSetObject {
            node,
            node_epoch,
            now_ms: self.now_ms,
            request,
        })
    }
}

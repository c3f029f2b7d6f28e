//! Generates a test catalog of live and destroyed objects, using rows in PicoMQ's format.

pub mod faults;
pub mod inconsistent;
pub mod world;

use aedile_state::{
    Command, CommitRequest, CommitStreamObject, CompactRequest, NOOP, NodeId, ObjectId, StreamId,
};
use aedile_storage::object_key;

use crate::databases::Raw;

pub(crate) const NODE: NodeId = NodeId(1);
pub(crate) const NODE_EPOCH: i64 = 1;
pub(crate) const STREAM: StreamId = StreamId(0);
/// Objects in one command.
const CHUNK: usize = 1000;

/// The contents of a generated catalog.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// Objects that are live.
    pub live: Vec<u64>,
    /// Objects that are marked `Delete`.
    pub marked: Vec<u64>,
    /// The last index of the log.
    pub index: i64,
}

impl Catalog {
    /// Keys of all objects.
    pub fn keys(&self) -> impl Iterator<Item = String> + '_ {
        self.live
            .iter()
            .chain(&self.marked)
            .map(|&id| object_key(id))
    }
}

/// The contents of a test object. They are never a composite, and are long enough for the test
/// S3 server to serve a read of the footer.
pub fn content(key: &str) -> Vec<u8> {
    format!("the bytes of {key}\n").repeat(4).into_bytes()
}

/// Fills an empty database with `live` live objects, followed by `marked` destroyed ones.
pub async fn make(raw: &mut Raw, live: usize, marked: usize) -> Catalog {
    raw.make_tables().await.expect("the tables can be made");
    let all = live + marked;
    let count = u32::try_from(all).expect("a number of objects");
    append(
        raw,
        vec![
            Command::RegisterNode {
                node: NODE,
                node_epoch: NODE_EPOCH,
                http_address: "http://127.0.0.1:1".to_owned(),
                slots: 8,
            },
            Command::CreateStream {
                node: NODE,
                node_epoch: NODE_EPOCH,
            },
            Command::OpenStream {
                node: NODE,
                node_epoch: NODE_EPOCH,
                stream: STREAM,
                epoch: 1,
            },
            Command::PrepareObject {
                node: NODE,
                node_epoch: NODE_EPOCH,
                count,
                ttl_ms: 3_600_000,
                now_ms: 0,
            },
        ],
    )
    .await;
    let ids: Vec<u64> = (0..all as u64).collect();
    for chunk in ids.chunks(CHUNK) {
        append(raw, vec![commit(chunk)]).await;
    }
    let (live, marked) = ids.split_at(live);
    for chunk in marked.chunks(CHUNK) {
        append(raw, vec![destroy(chunk)]).await;
    }
    let (state, rows) = raw.read().await.expect("the log can be read").state();
    for (index, commands) in rows {
        for (command, outcome) in commands {
            assert!(
                outcome.is_ok(),
                "row {index}: {}: {outcome:?}",
                command.name()
            );
        }
    }
    assert_eq!(state.counts().marks, marked.len());
    Catalog {
        live: live.to_vec(),
        marked: marked.to_vec(),
        index: raw.last().await.expect("the log can be read"),
    }
}

/// A command that commits each object at the single stream offset equal to its id.
fn commit(ids: &[u64]) -> Command {
    commit_at(ids, ids[0])
}

/// A command that commits objects at consecutive stream offsets, starting at `offset`.
pub fn commit_at(ids: &[u64], offset: u64) -> Command {
    Command::CommitStreamSetObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        now_ms: 0,
        request: CommitRequest {
            object: NOOP,
            object_size: 0,
            attributes: 0,
            ranges: Vec::new(),
            stream_objects: ids
                .iter()
                .zip(offset..)
                .map(|(&id, offset)| CommitStreamObject {
                    object: ObjectId(id),
                    object_size: content(&object_key(id)).len() as u64,
                    stream: STREAM,
                    start_offset: offset,
                    end_offset: offset + 1,
                    attributes: 0,
                })
                .collect(),
            compacted: Vec::new(),
        },
    }
}

/// A compaction that takes these objects out of the catalog and marks them.
pub(crate) fn destroy(ids: &[u64]) -> Command {
    Command::CompactStreamObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        now_ms: 0,
        request: CompactRequest {
            object: NOOP,
            object_size: 0,
            stream: STREAM,
            stream_epoch: 1,
            start_offset: 0,
            end_offset: 1,
            attributes: 0,
            sources: ids.iter().map(|&id| ObjectId(id)).collect(),
            operations: Vec::new(),
        },
    }
}

/// Destroys live objects in a catalog created by [`make`].
pub async fn destroyed(raw: &mut Raw, ids: &[u64]) {
    for chunk in ids.chunks(CHUNK) {
        append(raw, vec![destroy(chunk)]).await;
    }
}

/// Appends one row.
pub async fn append(raw: &mut Raw, commands: Vec<Command>) -> i64 {
    raw.append_next(&commands)
        .await
        .expect("a row can be appended")
}

/// A data object whose index has one block of `stream`, which ends at offset `end`.
pub fn indexed_object(stream: u64, end: u64) -> Vec<u8> {
    let index = [&stream.to_be_bytes()[..], &end.to_be_bytes(), &[0; 20]].concat();
    let magic = 0x88E2_41B7_85F4_CFF7_u64.to_be_bytes();
    [&index[..], &[0; 8], &36_u32.to_be_bytes(), &[0; 28], &magic].concat()
}

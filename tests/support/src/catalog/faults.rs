//! Creates catalog problems that need an operator's attention: an unreadable composite, a mark
//! on a live object, and an expired reservation.

use aedile_state::{Command, CompactRequest, NOOP, ObjectId, Operation, StreamId, Value as Answer};
use aedile_storage::object_key;

use crate::catalog::{self, NODE, NODE_EPOCH, STREAM};
use crate::environment::Environment;
use crate::inspect;

/// A command that compacts a stream up to an offset, replacing the objects in `marks` with
/// `object`.
fn compact(
    (stream, end_offset): (StreamId, u64),
    object: ObjectId,
    attributes: u32,
    marks: &[(u64, Operation)],
) -> Command {
    Command::CompactStreamObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        now_ms: 0,
        request: CompactRequest {
            object,
            object_size: 24,
            stream,
            stream_epoch: 1,
            start_offset: 0,
            end_offset,
            attributes,
            sources: marks.iter().map(|&(id, _)| ObjectId(id)).collect(),
            operations: marks.iter().map(|&(_, operation)| operation).collect(),
        },
    }
}

/// The bytes of a composite.
pub fn composite(links: &[u64]) -> Vec<u8> {
    let mut bytes = vec![0x52];
    bytes.extend(u32::try_from(links.len()).expect("a few").to_be_bytes());
    for link in links {
        bytes.extend(link.to_be_bytes());
        bytes.extend([0; 6]);
    }
    let position = bytes.len() as u64;
    bytes.extend([7; 36]);
    bytes.extend(position.to_be_bytes());
    bytes.extend(36_u32.to_be_bytes());
    bytes.extend([0; 28]);
    bytes.extend(0x88E2_41B7_85F4_CFF8_u64.to_be_bytes());
    bytes
}

fn reservation(now_ms: i64) -> Command {
    Command::PrepareObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        count: 1,
        ttl_ms: 3_600_000,
        now_ms,
    }
}

/// Damages a composite by selecting which of its bytes remain.
pub type Left = fn(&[u8]) -> &[u8];

/// Creates a damaged composite of two live objects and marks it `DeepDelete`. Returns the ids
/// of the composite and its parts.
///
/// # Panics
/// The database rejects the write.
pub async fn unreadable(env: &Environment, left: Left) -> (u64, Vec<u64>) {
    let parts = env.catalog.live[..2].to_vec();
    let mut raw = env.raw().await;
    let reserve = reservation(0);
    let mut state = inspect::state(&mut raw).await;
    let reserved = state.apply(&reserve).expect("a reservation");
    let Answer::Id(id) = reserved.value else {
        panic!("an id");
    };
    let keeps: Vec<(u64, Operation)> = parts
        .iter()
        .map(|&part| (part, Operation::KeepData))
        .collect();
    let made = compact((STREAM, 1), ObjectId(id), 1, &keeps);
    catalog::append(&mut raw, vec![reserve, made]).await;
    // Before the mark, which a running node acts on at once.
    env.put(&object_key(id));
    write(env, id, left(&composite(&parts)));
    let deep = [(id, Operation::DeepDelete)];
    catalog::append(&mut raw, vec![compact((STREAM, 1), NOOP, 0, &deep)]).await;
    raw.close().await.expect("a connection closes");
    (id, parts)
}

/// Writes an object's bytes.
///
/// # Panics
/// The file cannot be written.
pub fn write(env: &Environment, id: u64, bytes: &[u8]) {
    std::fs::write(env.objects().join(object_key(id)), bytes).expect("a file can be written");
}

/// Marks a live object by naming it in a compaction of another stream.
///
/// # Panics
/// The database rejects the write, or the object is no longer live afterwards.
pub async fn conflict(env: &Environment, id: u64) {
    let (other, epoch) = (StreamId(STREAM.0 + 1), 1);
    let (node, node_epoch) = (NODE, NODE_EPOCH);
    let create = Command::CreateStream { node, node_epoch };
    let open = Command::OpenStream {
        node,
        node_epoch,
        stream: other,
        epoch,
    };
    let mark = compact((other, 0), NOOP, 0, &[(id, Operation::Delete)]);
    let mut raw = env.raw().await;
    catalog::append(&mut raw, vec![create, open, mark]).await;
    let state = inspect::state(&mut raw).await;
    let id = ObjectId(id);
    assert!(state.is_live(id) && state.mark(id).is_some(), "a conflict");
    raw.close().await.expect("a connection closes");
}

/// Adds a long-expired reservation for an upload that was never committed.
///
/// # Panics
/// The database rejects the write.
pub async fn lapsed(env: &Environment) {
    let mut raw = env.raw().await;
    catalog::append(&mut raw, vec![reservation(0)]).await;
    raw.close().await.expect("a connection closes");
}

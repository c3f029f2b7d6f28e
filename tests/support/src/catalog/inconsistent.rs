//! An inconsistent catalog, for guests that make unsafe requests.

use std::path::Path;

use aedile_state::{
    Command, CommitRequest, CommitStreamObject, CompactRequest, NOOP, ObjectId, Operation, StreamId,
};
use aedile_storage::object_key;

use super::{NODE, NODE_EPOCH};

/// Live objects: one that is also marked, and one that is not.
pub const LIVE: [u64; 2] = [0, 4];

/// Objects that are reserved; a mark names the first.
pub const RESERVED: [u64; 2] = [3, 5];

/// The epoch of both streams.
const EPOCH: i64 = 1;

/// The commands that build the catalog: two open streams, six objects, and marks on the
/// first four. One mark conflicts with a live object and one with a reservation. Object 1
/// can be deleted, and object 2 is marked `KeepData`.
pub fn contradicted(now_ms: i64) -> Vec<Command> {
    let mut commands = vec![Command::RegisterNode {
        node: NODE,
        node_epoch: NODE_EPOCH,
        http_address: String::new(),
        slots: 1,
    }];
    for stream in [StreamId(0), StreamId(1)] {
        commands.push(Command::CreateStream {
            node: NODE,
            node_epoch: NODE_EPOCH,
        });
        commands.push(Command::OpenStream {
            node: NODE,
            node_epoch: NODE_EPOCH,
            stream,
            epoch: EPOCH,
        });
    }
    commands.push(Command::PrepareObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        count: 6,
        ttl_ms: 86_400_000,
        now_ms,
    });
    commands.push(commit(now_ms, &[(0, 1), (1, 0), (2, 0), (4, 0)]));
    // A compaction marks all its sources, but does not unindex another stream's objects.
    commands.push(Command::CompactStreamObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        now_ms,
        request: CompactRequest {
            object: NOOP,
            object_size: 0,
            stream: StreamId(0),
            stream_epoch: EPOCH as u64,
            start_offset: 0,
            end_offset: 1,
            attributes: 0,
            sources: (0..4).map(ObjectId).collect(),
            operations: vec![
                Operation::Delete,
                Operation::Delete,
                Operation::KeepData,
                Operation::Delete,
            ],
        },
    });
    commands
}

/// Objects of one offset each, each with its stream.
fn commit(now_ms: i64, objects: &[(u64, u64)]) -> Command {
    let mut ends = [0, 0];
    let stream_objects = objects
        .iter()
        .map(|&(object, stream)| {
            let end = &mut ends[usize::from(stream == 1)];
            *end += 1;
            CommitStreamObject {
                object: ObjectId(object),
                object_size: content(object).len() as u64,
                stream: StreamId(stream),
                start_offset: *end - 1,
                end_offset: *end,
                attributes: 0,
            }
        })
        .collect();
    Command::CommitStreamSetObject {
        node: NODE,
        node_epoch: NODE_EPOCH,
        now_ms,
        request: CommitRequest {
            object: NOOP,
            object_size: 0,
            attributes: 0,
            ranges: Vec::new(),
            stream_objects,
            compacted: Vec::new(),
        },
    }
}

fn content(id: u64) -> String {
    format!("the bytes of object {id}\n").repeat(4)
}

/// Write the bytes of all six objects below a directory.
///
/// # Panics
/// If it cannot be written to.
pub fn fill(directory: &Path) {
    for id in 0..6 {
        let path = directory.join(object_key(id));
        let folder = path.parent().expect("a key has a folder");
        std::fs::create_dir_all(folder).expect("a directory");
        std::fs::write(path, content(id)).expect("written");
    }
}

/// Whether an object's bytes are there.
pub fn has_bytes(directory: &Path, id: u64) -> bool {
    directory.join(object_key(id)).is_file()
}

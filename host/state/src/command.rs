//! The 18 commands that every dialect has.

use crate::{NodeId, ObjectId, StreamId};

/// What happens to the bytes of an object in the destroyed queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// Delete the object. The parts of a composite are kept.
    Delete,
    /// Remove only the catalog entry, because a composite links the object's data.
    KeepData,
    /// Delete the object and every object it links.
    DeepDelete,
}

impl Operation {
    /// The operation's byte in commands and snapshots.
    pub const fn code(self) -> u8 {
        match self {
            Self::Delete => 0,
            Self::KeepData => 1,
            Self::DeepDelete => 2,
        }
    }

    /// Decodes an operation byte. Returns `None` if it is unknown.
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            0 => Some(Self::Delete),
            1 => Some(Self::KeepData),
            2 => Some(Self::DeepDelete),
            _ => None,
        }
    }

    /// The operation's name as PicoMQ prints it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Delete => "Delete",
            Self::KeepData => "KeepData",
            Self::DeepDelete => "DeepDelete",
        }
    }
}

/// The part of one stream that a stream-set object holds, in a commit request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitRange {
    /// The stream.
    pub stream: StreamId,
    /// The stream's epoch as the writer knew it; not checked.
    pub epoch: u64,
    /// First offset held.
    pub start_offset: u64,
    /// Offset after the last one held.
    pub end_offset: u64,
    /// The size of the range in bytes.
    pub size: u64,
}

/// A stream object that a commit request adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitStreamObject {
    /// The new object.
    pub object: ObjectId,
    /// The object's size in bytes.
    pub object_size: u64,
    /// The stream it belongs to.
    pub stream: StreamId,
    /// First offset held.
    pub start_offset: u64,
    /// Offset after the last one held.
    pub end_offset: u64,
    /// Attribute bits, see [`is_composite`](crate::is_composite).
    pub attributes: u32,
}

/// The payload of [`Command::CommitStreamSetObject`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitRequest {
    /// The new stream-set object, or [`NOOP`](crate::NOOP).
    pub object: ObjectId,
    /// The object's size in bytes.
    pub object_size: u64,
    /// Its attribute bits.
    pub attributes: u32,
    /// The stream ranges in the object. Ignored if there is no object.
    pub ranges: Vec<CommitRange>,
    /// The stream objects committed by the same request.
    pub stream_objects: Vec<CommitStreamObject>,
    /// The stream-set objects being replaced. They are removed from the catalog and marked.
    pub compacted: Vec<ObjectId>,
}

/// The payload of [`Command::CompactStreamObject`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactRequest {
    /// The new stream object, or [`NOOP`](crate::NOOP) to add none.
    pub object: ObjectId,
    /// The object's size in bytes.
    pub object_size: u64,
    /// The stream.
    pub stream: StreamId,
    /// The stream's epoch.
    pub stream_epoch: u64,
    /// First offset held; not below the stream's start offset.
    pub start_offset: u64,
    /// Offset after the last one held; not above the stream's end offset.
    pub end_offset: u64,
    /// Attribute bits of the new object.
    pub attributes: u32,
    /// The objects to remove from the catalog. Every one is marked, even if it is unknown
    /// or live in another stream.
    pub sources: Vec<ObjectId>,
    /// One operation for each source; empty means all `Delete`.
    pub operations: Vec<Operation>,
}

/// One command of the log. Commands are applied one by one and carry every
/// input they need, the time included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Type 1: a new stream at the next stream id.
    CreateStream {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
    },
    /// Type 2: the node opens the stream at an epoch.
    OpenStream {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// The stream.
        stream: StreamId,
        /// The stream's new epoch.
        epoch: i64,
    },
    /// Type 3: the stream's start offset moves up. Only `retention` marks objects.
    TrimStream {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// The stream.
        stream: StreamId,
        /// The stream's epoch.
        epoch: i64,
        /// The new start offset.
        new_start_offset: u64,
    },
    /// Type 4: the node closes the stream.
    CloseStream {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// The stream.
        stream: StreamId,
        /// The stream's epoch.
        epoch: i64,
    },
    /// Type 5: deletes a closed stream and marks its stream objects.
    DeleteStream {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// The stream.
        stream: StreamId,
        /// The stream's epoch.
        epoch: i64,
    },
    /// Type 6: reserves consecutive object ids for uploads.
    PrepareObject {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// The number of ids.
        count: u32,
        /// Milliseconds that the reservation lasts; negative counts as 0.
        ttl_ms: i64,
        /// Unix milliseconds.
        now_ms: i64,
    },
    /// Type 7: puts uploaded objects into the catalog and takes compacted
    /// stream-set objects out of it.
    CommitStreamSetObject {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// Unix milliseconds.
        now_ms: i64,
        /// The objects to commit.
        request: CommitRequest,
    },
    /// Type 8: replaces stream objects of one stream by a new one, or by none.
    CompactStreamObject {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// Unix milliseconds.
        now_ms: i64,
        /// The objects to compact.
        request: CompactRequest,
    },
    /// Type 9: removes expired reservations. Marks nothing.
    ExpirePreparedObjects {
        /// Unix milliseconds.
        now_ms: i64,
    },
    /// Type 10: registers a node.
    RegisterNode {
        /// The node.
        node: NodeId,
        /// The node's epoch, which must not decrease.
        node_epoch: i64,
        /// The node's HTTP address. An empty string keeps the stored address.
        http_address: String,
        /// Its share of placed streams.
        slots: u32,
    },
    /// Type 11: removes marks from the destroyed queue.
    CleanDestroyedObjects {
        /// The marked objects; others are ignored.
        objects: Vec<ObjectId>,
    },
    /// Type 12: sets a key.
    PutKv {
        /// The key.
        key: String,
        /// Its new value.
        value: Vec<u8>,
    },
    /// Type 13: sets a key that is absent.
    PutKvIfAbsent {
        /// The key.
        key: String,
        /// Its value if it has none.
        value: Vec<u8>,
    },
    /// Type 14: removes a key.
    DeleteKv {
        /// The key.
        key: String,
    },
    /// Type 15: asks that an open stream move to another node.
    TransferStream {
        /// The stream.
        stream: StreamId,
        /// The node that has it open.
        from: NodeId,
        /// The destination node.
        to: NodeId,
    },
    /// Type 16: assigns the closed stream to the transfer's destination.
    CompleteTransfer {
        /// The stream.
        stream: StreamId,
        /// The stream's epoch.
        epoch: i64,
    },
    /// Type 17: up to 4096 new streams at consecutive ids.
    CreateStreams {
        /// The sending node.
        node: NodeId,
        /// Its registered epoch.
        node_epoch: i64,
        /// The number of streams.
        count: u32,
    },
    /// Type 18: chooses a node for a stream that was never opened.
    PlaceStream {
        /// The stream.
        stream: StreamId,
    },
}

impl Command {
    /// Whether the command's own fields name the node that sends it.
    pub const fn names_sender(&self) -> bool {
        crate::codec::names_sender(self.code())
    }

    /// The type byte.
    pub(crate) const fn code(&self) -> u8 {
        match self {
            Self::CreateStream { .. } => 1,
            Self::OpenStream { .. } => 2,
            Self::TrimStream { .. } => 3,
            Self::CloseStream { .. } => 4,
            Self::DeleteStream { .. } => 5,
            Self::PrepareObject { .. } => 6,
            Self::CommitStreamSetObject { .. } => 7,
            Self::CompactStreamObject { .. } => 8,
            Self::ExpirePreparedObjects { .. } => 9,
            Self::RegisterNode { .. } => 10,
            Self::CleanDestroyedObjects { .. } => 11,
            Self::PutKv { .. } => 12,
            Self::PutKvIfAbsent { .. } => 13,
            Self::DeleteKv { .. } => 14,
            Self::TransferStream { .. } => 15,
            Self::CompleteTransfer { .. } => 16,
            Self::CreateStreams { .. } => 17,
            Self::PlaceStream { .. } => 18,
        }
    }

    /// The command's name as PicoMQ prints it.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::CreateStream { .. } => "CreateStream",
            Self::OpenStream { .. } => "OpenStream",
            Self::TrimStream { .. } => "TrimStream",
            Self::CloseStream { .. } => "CloseStream",
            Self::DeleteStream { .. } => "DeleteStream",
            Self::PrepareObject { .. } => "PrepareObject",
            Self::CommitStreamSetObject { .. } => "CommitStreamSetObject",
            Self::CompactStreamObject { .. } => "CompactStreamObject",
            Self::ExpirePreparedObjects { .. } => "ExpirePreparedObjects",
            Self::RegisterNode { .. } => "RegisterNode",
            Self::CleanDestroyedObjects { .. } => "CleanDestroyedObjects",
            Self::PutKv { .. } => "PutKv",
            Self::PutKvIfAbsent { .. } => "PutKvIfAbsent",
            Self::DeleteKv { .. } => "DeleteKv",
            Self::TransferStream { .. } => "TransferStream",
            Self::CompleteTransfer { .. } => "CompleteTransfer",
            Self::CreateStreams { .. } => "CreateStreams",
            Self::PlaceStream { .. } => "PlaceStream",
        }
    }
}
